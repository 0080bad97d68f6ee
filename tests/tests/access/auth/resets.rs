//! What an administrator's reset of a password does to personal tokens.

use roadstead_tests::Registry;
use roadstead_tests::visitor::{Visitor, attribute, exchange};
use serde_json::json;

use super::fixture::{PASSWORD, signed_in, user};
use crate::access::projects::fixture as projects;
use crate::access::projects::fixture::apply;

fn token(registry: &Registry, password: &str) -> String {
    let mut visitor = Visitor::of(registry);
    visitor.sign_in("olga", password).expect(303);
    visitor.create_token("3600")
}

fn status(registry: &Registry, token: &str) -> u16 {
    exchange(registry, "token", token).status
}

#[test]
fn the_form_ends_the_tokens_unless_it_is_told_to_keep_them() {
    let registry = projects::start();
    let (token, mut root) = (token(&registry, PASSWORD), signed_in(&registry, "root"));
    for (fields, expected) in [
        (&[("description", "Olga"), ("password", "")][..], 200),
        (&[("password", "second password"), ("tokens", "keep")], 200),
        (&[("password", "third password")], 401),
    ] {
        let path = "/ui/admin/users?edit=olga";
        let version = attribute(&root.get(path), "name=\"version\" value");
        root.submit(path, &[fields, &[("version", &version)]].concat())
            .expect(303);
        assert_eq!(status(&registry, &token), expected, "{fields:?}");
    }
}

#[test]
fn a_new_password_ends_the_tokens_but_a_file_that_is_applied_again_does_not() {
    let registry = projects::start();
    let first = token(&registry, PASSWORD);
    let salted_again = apply(&registry, &projects::user("olga", PASSWORD), "").expect_exit(0);
    assert!(salted_again.stderr.contains("user revoke olga"));
    let file = "kind: User\nname: olga\npassword: second password\n";
    let preview = apply(&registry, file, "--dry-run").expect_exit(0).stdout;
    assert!(preview.contains("personal tokens revoked: 1"), "{preview}");
    assert_eq!(status(&registry, &first), 200);
    apply(&registry, file, "").expect_exit(0);
    assert_eq!(status(&registry, &first), 401);

    let second = token(&registry, "second password");
    apply(&registry, file, "").expect_exit(0);
    let mut olga = Visitor::of(&registry);
    olga.sign_in("olga", "second password").expect(303);
    let fields = [
        ("current", "second password"),
        ("password", "her own password"),
        ("repeated", "her own password"),
    ];
    olga.submit("/ui/password", &fields).expect(303);
    apply(&registry, file, "");
    assert_eq!(status(&registry, &second), 200);

    let body = json!({ "passwordhash": bcrypt::hash("third password", 4).unwrap() });
    let request = user(&registry, "root").request("PUT", "/api/v1/users/olga");
    let request = request.header("content-type", "application/json");
    request.body(body.to_string()).send().expect(200);
    assert_eq!(status(&registry, &second), 401);
}
