//! Forms start from the current value, keep what was typed, and return to where the user was.

use roadstead_tests::Response;
use roadstead_tests::form::Form;
use roadstead_tests::visitor::{Visitor, text};
use serde_json::json;

use super::fixture::{api, user};
use super::teams::{put, sign_in, start};

/// Follows a link on the page `from`, and reads the form there.
fn follow(visitor: &mut Visitor, from: &str, page: &str, button: &str) -> Form {
    let request = visitor.client.request("GET", page);
    let response = visitor.send(request.header("referer", &format!("http://localhost{from}")));
    Form::of(&response.expect(200), page, button)
}

#[track_caller]
fn assert_says(page: &Response, words: &str) {
    assert!(text(page).contains(words), "{words}: {}", text(page));
}

#[test]
fn a_success_returns_to_the_filter_and_the_order() {
    let registry = start();
    let repository = user(&registry, "admin").repository("shop/app");
    let image = repository.push_image("v1", 1);
    repository.push_image("v2", 2);
    let (mut admin, list) = (
        sign_in(&registry, "admin"),
        "/ui/r/shop/app?q=v&sort=name&order=asc",
    );
    let page = format!("/ui/delete/shop/app@{}", image.manifest.digest());
    let deleted = follow(&mut admin, list, &page, "Delete").send(&mut admin);
    let location = deleted.header("location");
    assert!(
        location.starts_with(&format!("{list}&deleted=")),
        "{location}"
    );
    let undone = Form::open(&mut admin, location, "Undo").send(&mut admin);
    assert_eq!(undone.header("location"), format!("{list}&done=restored"));

    // The image's own page is gone.
    let deleted = follow(&mut admin, "/ui/r/shop/app:v1", &page, "Delete").send(&mut admin);
    assert!(
        deleted
            .header("location")
            .starts_with("/ui/r/shop/app?deleted=")
    );
    let target = format!("shop/app@{}", image.manifest.digest());
    let purge = follow(
        &mut admin,
        "/ui/trash?q=shop",
        &format!("/ui/trash/purge/{target}"),
        "Purge",
    );
    let purged = purge.with(&[("confirm", &target)]).submit(&mut admin);
    assert_says(&purged, "Purged from shop/app");
    assert_says(&purged, "name=\"q\" value=\"shop\"");
}

#[test]
fn a_mistake_returns_to_its_form_with_what_was_typed() {
    let registry = start();
    let mut admin = sign_in(&registry, "admin");
    let typed = [
        ("description", "<laptop>"),
        ("repositories", "Sh*p!"),
        ("actions", "pull"),
        ("lifetime", "604800"),
    ];
    let form = Form::open(&mut admin, "/ui/tokens", "Create token").with(&typed);
    let refused = form.send(&mut admin).expect(400);
    assert_says(&refused, "role=\"alert\"");
    let again = Form::of(&refused, "/ui/tokens", "Create token");
    assert_eq!(typed.map(|(name, _)| (name, again.value(name))), typed);

    let robot = [("name", "ci"), ("repositories", "shop/**"), ("days", "7")];
    let create = Form::open(&mut admin, "/ui/admin/robots", "Create").with(&robot);
    create.send(&mut admin).expect(200);
    let page = "/ui/admin/robots/ci/renew";
    let renew = Form::open(&mut admin, page, "Renew");
    assert_eq!(renew.value("days"), "7");
    let refused = renew.with(&[("days", "0")]).send(&mut admin).expect(400);
    assert_says(&refused, "The lifetime must be");
    assert_eq!(Form::of(&refused, page, "Renew").value("days"), "0");
    let rotate = Form::open(&mut admin, "/ui/admin/robots/ci/rotate", "Rotate");
    assert_says(
        &rotate.with(&[("overlap", "500")]).send(&mut admin),
        "overlap was shortened",
    );

    let repository = user(&registry, "admin").repository("shop/app");
    repository.push_image("1", 1);
    let long = "x".repeat(2_000);
    for page in ["/ui/", "/ui/search", "/ui/trash", "/ui/vulnerabilities"] {
        let refused = admin.get(&format!("{page}?q={long}")).expect(400);
        assert_says(&refused, &format!("value=\"{long}\""));
        assert!(!text(&refused).contains("<h1>Bad Request"), "{page}");
    }
    let refused = Visitor::of(&registry).sign_in("admin", "wrong");
    assert_eq!(
        Form::of(&refused, "/ui/login", "Sign in").value("username"),
        "admin"
    );
}

#[test]
fn a_renewal_keeps_the_lifetime_of_a_token() {
    let registry = start();
    let mut admin = sign_in(&registry, "admin");
    admin.create_token("604800");
    let renewed = Form::open(&mut admin, "/ui/tokens", "Renew").submit(&mut admin);
    assert_says(&renewed, ">in 7 days<");
}

#[test]
fn a_password_keeps_its_spaces_and_cannot_replace_itself() {
    let (registry, password) = (start(), " with spaces ");
    let mut admin = sign_in(&registry, "admin");
    let create = Form::open(&mut admin, "/ui/admin/users", "Create user");
    create
        .with(&[("name", "bob"), ("password", password)])
        .submit(&mut admin)
        .expect(200);
    let mut bob = Visitor::of(&registry);
    bob.sign_in("bob", password).expect(303);
    let same = ["current", "password", "repeated"].map(|name| (name, password));
    let change = Form::open(&mut bob, "/ui/password", "Change").with(&same);
    assert_says(
        &change.send(&mut bob).expect(400),
        "same as the current one",
    );
}

#[test]
fn a_rule_for_untagged_images_removes_no_tag() {
    let registry = start();
    let client = user(&registry, "admin");
    client.repository("shop/app").push_image("build-1", 1);
    let (mut admin, page) = (
        sign_in(&registry, "admin"),
        "/ui/admin/policy?rule=retention",
    );
    let form = Form::open(&mut admin, page, "Preview");
    assert_eq!(form.value("keep.last"), "");
    assert_says(&form.send(&mut admin).expect(400), "would remove every tag");
    let preview = form.with(&[("untagged", "7d")]).send(&mut admin);
    assert_says(&preview, "would remove nothing");
    let saved = Form::of(&preview, page, "Save rule").submit(&mut admin);
    assert_says(
        &saved,
        "<code>**</code>, remove untagged images after 7 days",
    );
}

#[test]
fn the_members_page_names_outer_members_and_keeps_an_owner_with_an_account() {
    let registry = start();
    let client = user(&registry, "owner");
    put(&client, "projects/shop", &json!({})).expect(201);
    let (mut owner, page) = (sign_in(&registry, "owner"), "/ui/p/shop?tab=members");
    let add = Form::open(&mut owner, page, "Add member");
    let added = add
        .with(&[("name", "typo"), ("role", "owner")])
        .submit(&mut owner);
    assert_says(&added, ">shop: there is no local user typo");
    let leave = Form::open(&mut owner, page, "Remove owner");
    assert_says(
        &leave.send(&mut owner).expect(409),
        "o other owner has an account",
    );
    assert_eq!(
        api(&client, "projects/shop")["members"]
            .as_array()
            .unwrap()
            .len(),
        2
    );

    put(&user(&registry, "admin"), "projects/shop/eu", &json!({})).expect(201);
    let nested = user(&registry, "admin")
        .get("/ui/p/shop/eu?tab=members")
        .expect(200);
    assert_says(&nested, "shop</a> also have access to these repositories");
    assert_says(&nested, "No members of its own");
}

#[test]
fn a_confirmation_holds_only_for_the_tags_that_it_showed() {
    let registry = start();
    let app = user(&registry, "admin").repository("shop/app");
    let image = app.push_image("rc1", 1).manifest;
    let mut admin = sign_in(&registry, "admin");
    let page = format!("/ui/delete/shop/app@{}", image.digest());
    let form = Form::open(&mut admin, &page, "Delete image");
    app.put_manifest("prod", &image).expect(201);
    let again = form.send(&mut admin).expect(400);
    assert_says(&again, "has changed since you opened");
    app.get_manifest("prod").expect(200);
    Form::of(&again, &page, "Delete image")
        .send(&mut admin)
        .expect(303);
    app.get_manifest("prod").expect(404);
}

#[test]
fn a_refused_form_asks_again_for_the_secrets_that_it_had() {
    let registry = start();
    put(&user(&registry, "admin"), "projects/shop", &json!({})).expect(201);
    let mut admin = sign_in(&registry, "admin");
    let url = "https://example.com";
    for (page, button, values) in [
        (
            "/ui/p/shop?tab=webhooks",
            "Create webhook",
            [
                ("name", "Not a name"),
                ("url", url),
                ("secret", "typed-secret"),
            ],
        ),
        (
            "/ui/admin/caches",
            "Create and test",
            [
                ("name", "Not a name"),
                ("remoteurl", url),
                ("password", "typed-secret"),
            ],
        ),
    ] {
        let form = Form::open(&mut admin, page, button).with(&values);
        let refused = form.send(&mut admin);
        let html = text(&refused);
        let asked = html.matches("required placeholder=\"Enter it again\"");
        assert!(
            asked.count() == 1 && !html.contains("typed-secret"),
            "{html}"
        );
    }
}
