//! Owners and operators see why a webhook is stuck, and can test it and skip the event.

use roadstead_tests::receiver::Receiver;
use roadstead_tests::visitor::{Visitor, text};
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Registry, Setup, fixture};
use serde_json::json;

use super::fixture::{ACCESS, admin, admin_json, apply, documents, login};
use crate::access::auth::fixture as auth;
use crate::access::auth::fixture::signed_in;
use crate::registry::web::fixture::page;
use crate::storage::restore::scenario::{back_up, restore};

const PROJECT_PAGE: &str = "/ui/p/shop?tab=webhooks";
const ADMIN_PAGE: &str = "/ui/admin/delivery";
const ANSWER: &str = "400 Bad Request: I dislike this tag";

/// Returns a registry whose webhook `shop+ci` rejects the tags that contain `bad`.
fn start() -> (Registry, Receiver) {
    let receiver = Receiver::checking(|request| match request.json().to_string() {
        body if body.contains(":bad") => Err("I dislike this tag <script>".to_owned()),
        _ => Ok(()),
    });
    let roles = "roles: {operator: {users: [writer]}, viewer: {users: [reader]}}";
    let setup = Setup::default()
        .with("access", ACCESS)
        .with("access", roles);
    let registry = auth::start(setup.with("notifications", "allow: {networks: [127.0.0.1]}"));
    apply(&registry, &documents(), "").expect_exit(0);
    let url = receiver.url();
    let fields = [
        ("action", "create"),
        ("name", "ci"),
        ("url", &url),
        ("format", "harbor"),
    ];
    let created = signed_in(&registry, "olga").submit(PROJECT_PAGE, &fields);
    assert!(text(&created.expect(200)).contains("http.host"));
    (registry, receiver)
}

fn push(registry: &Registry, tag: &str) {
    let repository = auth::user(registry, "root").repository("shop/web");
    repository
        .put_manifest(tag, &fixture::index(&[]))
        .expect(201);
}

/// Waits until a page shows that a tag was rejected, and returns the position in its form.
fn rejected(visitor: &mut Visitor, page: &str, tag: &str) -> String {
    until("the page shows the rejection", LONG, || {
        let page = visitor.get(page).expect(200);
        let page = text(&page);
        let is_shown = page.contains(&format!("wait for push shop/web:{tag}."));
        assert!(!is_shown || page.contains(ANSWER) && !page.contains("tag <script>"));
        let (_, rest) = page.split_once(r#"name="position" value=""#)?;
        let position = rest.split('"').next()?;
        is_shown.then(|| position.to_owned())
    })
}

#[test]
fn an_owner_sees_the_answer_and_skips_only_the_rejected_event() {
    let (registry, receiver) = start();
    for tag in ["bad1", "bad2", "good"] {
        push(&registry, tag);
    }
    let mut olga = signed_in(&registry, "olga");
    let position = rejected(&mut olga, PROJECT_PAGE, "bad1");
    let listed = login(&registry, "olga").run("webhook deliveries shop+ci");
    assert!(listed.stdout.contains(ANSWER), "{listed:?}");
    let status = admin_json(&registry, "webhook status");
    assert_eq!(
        status["endpoints"][0]["last_error"],
        "endpoint returned 400 Bad Request"
    );

    // An accepted test does not hide the failure.
    let test = [("action", "test"), ("webhook", "ci")];
    olga.submit(PROJECT_PAGE, &test).expect(303);
    assert!(text(&olga.get(PROJECT_PAGE)).contains("Failing"));
    let skip = [
        ("action", "skip"),
        ("webhook", "ci"),
        ("position", &position),
    ];
    olga.submit(PROJECT_PAGE, &skip).expect(303);
    rejected(&mut olga, PROJECT_PAGE, "bad2");
    olga.submit(PROJECT_PAGE, &skip).expect(412);

    let skip = auth::user(&registry, "olga").request("POST", "/api/v1/webhooks/shop+ci/skip");
    let skipped = skip.header("content-type", "application/json").send();
    assert_eq!(skipped.expect(200).json(), json!({ "skipped": 1 }));
    until("the later event arrives", LONG, || {
        let last = receiver.deliveries().pop()?.json();
        (last["event_data"]["resources"][0]["tag"] == "good").then_some(())
    });
    let again = auth::user(&registry, "olga").request("POST", "/api/v1/webhooks/shop+ci/skip");
    let skipped = again.header("content-type", "application/json").send();
    assert_eq!(skipped.expect(200).json(), json!({ "skipped": 0 }));
    let audit = admin_json(&registry, "audit list --action skipevents --user olga");
    assert!(audit.to_string().contains(":bad2"), "{audit}");
    assert_eq!(audit.to_string().matches("shop+ci").count(), 2, "{audit}");
}

#[test]
fn every_interface_admits_owners_and_operators_only() {
    let (registry, _receiver) = start();
    let (mut olga, mut count) = (signed_in(&registry, "olga"), 0);
    let mut block = || {
        count += 1;
        push(&registry, &format!("bad{count}"));
        rejected(&mut olga, PROJECT_PAGE, &format!("bad{count}"))
    };
    let mut position = block();
    for (name, page, webhook, is_allowed) in [
        ("boris", PROJECT_PAGE, "ci", false),
        ("mia", PROJECT_PAGE, "ci", false),
        ("reader", ADMIN_PAGE, "shop+ci", false),
        ("olga", PROJECT_PAGE, "ci", true),
        ("writer", ADMIN_PAGE, "shop+ci", true),
    ] {
        let (cli, api) = (login(&registry, name), auth::user(&registry, name));
        let mut visitor = signed_in(&registry, name);
        let answers = [
            cli.run("webhook deliveries shop+ci").stdout,
            text(&api.get("/api/v1/webhooks/shop+ci/deliveries")).to_owned(),
            text(&visitor.get(page)).to_owned(),
        ];
        let sees = answers.map(|it| it.contains(ANSWER));
        assert_eq!(sees, [is_allowed; 3], "{name}");
        for action in ["test", "skip"] {
            for interface in ["CLI", "API", "UI"] {
                let is_done = match interface {
                    "CLI" => cli.run(&format!("webhook {action} shop+ci")).code == Some(0),
                    "API" => {
                        let path = format!("/api/v1/webhooks/shop+ci/{action}");
                        let request = api.request("POST", &path);
                        request
                            .header("content-type", "application/json")
                            .send()
                            .status
                            == 200
                    }
                    _ => {
                        let form = [
                            ("action", action),
                            ("webhook", webhook),
                            ("position", &position),
                        ];
                        visitor.submit(page, &form).status == 303
                    }
                };
                assert_eq!(is_done, is_allowed, "{name}: {action} in the {interface}");
                if is_done && action == "skip" {
                    position = block();
                }
            }
        }
    }
}

#[test]
fn an_owner_sees_that_a_restore_has_suspended_delivery() {
    let (mut registry, receiver) = start();
    push(&registry, "good");
    receiver.wait_for(1);
    back_up(&registry);
    restore(&mut registry, "backup", 0);
    let shown = || page(&auth::user(&registry, "olga"), PROJECT_PAGE);
    let warnings = |user, project| {
        let listed = login(&registry, user).run(&format!("get project {project}"));
        listed.expect_exit(0).stderr
    };
    assert!(shown().contains("Suspended") && !shown().contains("Working"));
    assert!(warnings("olga", "shop").contains("webhooks are suspended"));
    assert_eq!(warnings("boris", "bank"), "");

    admin(&registry, "verify").expect_exit(0);
    assert!(!shown().contains("Suspended"));
    assert_eq!(warnings("olga", "shop"), "");
}
