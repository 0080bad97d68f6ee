//! Limits on personal tokens, and the last use of tokens and robot accounts.

use roadstead_tests::cli::run_cli_json;
use roadstead_tests::visitor::{Visitor, attribute, text};
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Client, Registry, Response};
use serde_json::{Value, json};

use super::fixture::{basic, bearer, client, robot, signed_in, user, with_rules, words};

fn request(visitor: &mut Visitor, repositories: &str, actions: &str) -> Response {
    let fields = [
        ("description", "ci"),
        ("lifetime", "3600"),
        ("repositories", repositories),
        ("actions", actions),
    ];
    visitor.submit("/ui/tokens", &fields)
}

fn limited(registry: &Registry, name: &str, repositories: &str, actions: &str) -> Client {
    let page = request(&mut signed_in(registry, name), repositories, actions).expect(200);
    client(registry, &basic("token", &attribute(&page, "data-copy")))
}

#[test]
fn a_limited_token_has_only_the_named_part_of_its_users_access() {
    let registry = with_rules();
    for name in ["team/app", "team/other", "public/base", "private/app"] {
        user(&registry, "root").repository(name).push_image("v1", 1);
    }
    let token = limited(&registry, "writer", "team/app, private/**", "pull");
    let scopes = ["team/app", "team/other", "public/base", "private/app"]
        .map(|name| format!("repository:{name}:pull,push"))
        .join("&scope=");
    let exchanged = client(&registry, &bearer(&token, &scopes));
    for client in [&token, &exchanged] {
        client.get("/v2/team/app/manifests/v1").expect(200);
        client.get("/v2/public/base/manifests/v1").expect(200);
        client.get("/v2/team/other/manifests/v1").expect(403);
        client.get("/v2/private/app/manifests/v1").expect(403);
        client
            .request("POST", "/v2/team/app/blobs/uploads/")
            .send()
            .expect(403);
    }
    let listed = token.get("/v2/_catalog").expect(200).json();
    assert_eq!(listed["repositories"], json!(["public/base", "team/app"]));

    let pusher = limited(&registry, "writer", "team/app", "");
    pusher.repository("team/app").push_image("v2", 2);
    pusher.get("/v2/team/other/manifests/v1").expect(403);
}

#[test]
fn a_limited_token_has_no_administrative_role() {
    let registry = with_rules();
    let path = "/api/v1/admin/robots";
    limited(&registry, "root", "", "").get(path).expect(200);
    limited(&registry, "root", "**", "").get(path).expect(403);
    limited(&registry, "root", "", "pull").get(path).expect(403);
}

#[test]
fn invalid_limits_create_no_token() {
    let registry = with_rules();
    let mut visitor = signed_in(&registry, "writer");
    let (many, long) = ("a,".repeat(9), "a".repeat(300));
    for (repositories, actions) in [("A B!", "pull"), ("a", "fly"), (&many, ""), (&long, "")] {
        request(&mut visitor, repositories, actions).expect(400);
    }
    assert_eq!(
        run_cli_json(&registry, &words("user show writer"))["tokens"],
        json!([])
    );
}

#[test]
fn the_last_use_is_recorded_only_for_valid_credentials() {
    let registry = with_rules();
    let last_use = |command: &str, list: &str| -> Value {
        run_cli_json(&registry, &words(command))[list][0]["last_used_unix_ms"].clone()
    };
    let ci = client(&registry, &robot(&registry, "create ci --grant a:pull"));
    let token = limited(&registry, "writer", "team/app", "pull");
    client(&registry, &basic("robot+ci", "wrong"))
        .get("/v2/")
        .expect(401);
    for (client, command, list) in [
        (token, "user show writer", "tokens"),
        (ci, "robot list", "robots"),
    ] {
        assert!(last_use(command, list).is_null());
        client.get("/v2/").expect(200);
        let first = until("the recorded use", LONG, || {
            last_use(command, list).as_u64()
        });
        client.get("/v2/").expect(200);
        assert_eq!(last_use(command, list), first);
    }
    let page = signed_in(&registry, "writer").get("/ui/tokens").expect(200);
    assert!(text(&page).contains("team/app:pull") && !text(&page).contains("Not recorded"));
}
