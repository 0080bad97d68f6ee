//! The forms for caches and replication rules.

use roadstead_tests::receiver::Receiver;
use roadstead_tests::tls::Authority;
use roadstead_tests::visitor::{Visitor, attribute, text};
use roadstead_tests::{Registry, Response, Setup};
use serde_json::json;

use super::fixture::{api, basic, user, with_users};
use super::teams::{call, edit, put, sign_in, start, start_with_key};
use crate::access::projects::fixture::{admin, admin_json};
use crate::exchange::mirror::scenario::{eventually, pull, url};

const CACHES: &str = "/ui/admin/caches";
const HUB: &str = "/ui/admin/caches?name=hub";
const RULES: &str = "/ui/admin/replication";

fn edit_cache(visitor: &mut Visitor, fields: &[(&str, &str)]) -> Response {
    let version = attribute(&visitor.get(HUB), "name=\"project_version\" value");
    edit(
        visitor,
        HUB,
        &[fields, &[("project_version", &version)]].concat(),
    )
}

#[test]
fn a_cache_is_private_until_its_form_admits_someone() {
    let (upstream, (registry, _key)) = (with_users(Setup::default()), start_with_key());
    let image = user(&upstream, "reader")
        .repository("app")
        .push_image("1", 1);
    let robot = admin_json(&registry, "robot create ci --grant other/**:pull");
    let robot = basic(&registry, "robot+ci", robot["secret"].as_str().unwrap());
    let (mut visitor, url) = (sign_in(&registry, "admin"), url(&upstream));
    let login = [("remoteurl", url.as_str()), ("username", "reader")];
    let new = [
        ("name", "hub"),
        ("password", "password"),
        ("exec.command", "true"),
        ("keepdeleted", "true"),
    ];
    let page = visitor
        .submit(CACHES, &[&login[..], &new].concat())
        .expect(200);
    for words in [
        "The test found no error",
        "the credentials are accepted",
        "hosts.toml",
    ] {
        assert!(text(&page).contains(words), "{words}: {}", text(&page));
    }
    let stored = json!({ "remoteurl": url, "username": "reader", "password": "(stored)", "keepdeleted": true });
    for (key, value) in stored.as_object().unwrap() {
        assert_eq!(&api(&user(&registry, "admin"), "upstreams/hub")[key], value);
    }
    let clients = [registry.client(), user(&registry, "reader"), robot];
    let served = || {
        clients
            .each_ref()
            .map(|it| it.repository("hub/app").get_manifest("1").status == 200)
    };
    assert_eq!(served(), [false; 3]);

    let limited = json!({ "user": "owner", "role": "guest", "repositories": ["hub/other"] });
    put(
        &user(&registry, "admin"),
        "projects/hub",
        &json!({ "members": [limited] }),
    )
    .expect(200);
    for (visibility, users, expected) in [
        ("private", "robot+ci", [false, false, true]),
        ("internal", "", [false, true, false]),
        ("public", "", [true; 3]),
    ] {
        let access = [("visibility", visibility), ("users", users)];
        edit_cache(&mut visitor, &[&login[..], &access].concat()).expect(200);
        assert_eq!(served(), expected, "{visibility}");
    }
    pull(&registry.repository("hub/app"), &image);
    assert_eq!(
        api(&user(&registry, "admin"), "projects/hub")["members"],
        json!([limited])
    );
    let second = [("name", "second"), ("remoteurl", url.as_str())];
    visitor.submit(CACHES, &second).expect(200);
    user(&registry, "admin")
        .repository("own")
        .push_image("1", 2);
    let refused = visitor.submit(CACHES, &[("name", "own"), ("remoteurl", &url)]);
    assert!(text(&refused.expect(409)).contains("existing repository own"));

    let rule = [
        ("name", "out"),
        ("direction", "push"),
        ("url", &url),
        ("repositories", "hub/**"),
    ];
    assert!(text(&visitor.submit(RULES, &rule).expect(200)).contains("No tag matches"));

    let confirm = [("confirm", "hub")];
    visitor
        .submit(&format!("{CACHES}?delete=hub"), &confirm)
        .expect(303);
    let again = visitor.submit(CACHES, &[&login[..], &new].concat());
    assert!(text(&again.expect(409)).contains("members of the existing project"));
}

#[test]
fn a_form_sends_no_stored_secret_elsewhere_and_shows_no_response_body() {
    let (registry, _key) = start_with_key();
    let refusing = Receiver::checking(|_| {
        Err(json!({ "errors": [{ "code": "DENIED", "message": "inside-text" }] }).to_string())
    });
    let other = Receiver::start(401);
    let [first, second] = [&refusing, &other].map(|it| it.url().replace("/events", ""));
    let mut visitor = sign_in(&registry, "admin");
    let rule = [
        ("direction", "pull"),
        ("repositories", "app"),
        ("username", "me"),
    ];
    let new = [
        ("name", "hub"),
        ("password", "stored-secret"),
        ("remoteurl", &first),
        ("url", &first),
    ];
    let moved = [("remoteurl", second.as_str()), ("url", &second)];
    for path in [CACHES, RULES] {
        let page = visitor
            .submit(path, &[&rule[..], &new].concat())
            .expect(200);
        assert!(text(&page).contains("400 Bad Request"), "{}", text(&page));
        let fields = [&rule[..], &moved].concat();
        let refused = match path {
            CACHES => edit_cache(&mut visitor, &fields),
            _ => edit(&mut visitor, &format!("{path}?name=hub"), &fields),
        };
        for page in [page, refused.expect(409)] {
            assert!(!text(&page).contains("inside-text") && !text(&page).contains("stored-secret"));
        }
    }
    eventually("the rule fails", || {
        let page = visitor.get(&format!("{RULES}?name=hub"));
        assert!(!text(&page).contains("inside-text"));
        text(&page).contains("Failing")
    });
    assert!(other.deliveries().is_empty());

    let site = Receiver::start(200);
    let url = site.url().replace("/events", "");
    let page = visitor.submit(CACHES, &[("name", "site"), ("remoteurl", &url)]);
    assert!(text(&page.expect(200)).contains("no image was tested"));

    for name in ["viewer", "operator", "owner"] {
        let mut visitor = sign_in(&registry, name);
        for path in [CACHES, RULES] {
            visitor.get(path).expect(403);
            for action in ["test", "run", ""] {
                visitor
                    .submit(&format!("{path}?name=hub"), &[("action", action)])
                    .expect(403);
            }
        }
    }
}

#[test]
fn a_new_rule_copies_and_deletes_nothing() {
    let (target, (registry, _key)) = (with_users(Setup::default()), start_with_key());
    let client = user(&registry, "admin");
    let image = client.repository("shop/app").push_image("1", 1);
    let (mut visitor, url) = (sign_in(&registry, "admin"), url(&target));
    let fields = [
        ("direction", "push"),
        ("url", &url),
        ("username", "owner"),
        ("repositories", "shop/**"),
    ];
    let new = [
        ("name", "west"),
        ("password", "password"),
        ("delete", "true"),
    ];
    visitor
        .submit(RULES, &[&fields[..], &new].concat())
        .expect(200);
    let mistaken = [
        ("name", "typo"),
        ("password", "password"),
        ("repositories", "shop"),
    ];
    let page = visitor.submit(RULES, &[&mistaken[..], &fields].concat());
    assert!(text(&page.expect(200)).contains("Matches no image"));
    let path = format!("{RULES}?name=west");
    eventually("the rule is up to date", || {
        text(&visitor.get(&path)).contains("Up to date")
    });
    let copy = user(&target, "owner").repository("shop/app");
    pull(&copy, &image);
    admin(&registry, "image delete shop/app:1 --yes").expect_exit(0);
    admin(&registry, "replication run west").expect_exit(0);
    copy.get_manifest("1").expect(200);

    let mut document = api(&client, "replication-rules/west");
    document["bandwidth"] = "1MiB".into();
    put(&client, "replication-rules/west", &document).expect(200);
    let page = edit(
        &mut visitor,
        &path,
        &[&fields[..], &[("tags", "v*")]].concat(),
    )
    .expect(200);
    assert!(text(&page).contains("the credentials are accepted"));
    assert!(text(&page).contains("No tag matches"));
    let saved = api(&client, "replication-rules/west");
    assert_eq!(
        (&saved["bandwidth"], &saved["tags"]),
        (&json!("1MiB"), &json!(["v*"]))
    );
    visitor.submit(&path, &[("action", "run")]).expect(303);
    visitor
        .submit(&format!("{RULES}?delete=west"), &[("confirm", "west")])
        .expect(303);
    call(&client, "GET", "replication-rules/west").expect(404);
}

#[test]
fn a_pull_rule_that_loses_access_is_not_up_to_date() {
    let (source, (registry, _key)) = (start(), start_with_key());
    let client = user(&source, "admin");
    let share = |project: &str, visibility: &str| {
        let document = json!({ "visibility": visibility });
        assert!(put(&client, &format!("projects/{project}"), &document).status < 300);
    };
    for project in ["vendor", "extra"] {
        share(project, "private");
        client
            .repository(&format!("{project}/app"))
            .push_image("1", 1);
    }
    let (mut visitor, url) = (sign_in(&registry, "admin"), url(&source));
    let fields = [
        ("name", "in"),
        ("direction", "pull"),
        ("url", &url),
        ("username", "reader"),
        ("password", "password"),
        ("repositories", "vendor/**, extra/**, future/**"),
    ];
    user(&registry, "admin")
        .repository("vendor/own")
        .push_image("1", 2);
    visitor.submit(RULES, &fields).expect(200);
    eventually("the rule finds nothing", || {
        text(&visitor.get(RULES)).contains("Nothing copied")
    });
    let page = format!("{RULES}?name=in");
    assert!(text(&visitor.get(&page)).contains("No comparison"));
    admin(&registry, "replication run in --check").expect_exit(1);
    assert!(text(&visitor.get(&page)).contains("3 items could not be examined"));
    let expect_warning = |warning: &str| {
        for command in ["replication status", "doctor"] {
            eventually(command, || {
                admin(&registry, command).stdout.contains(warning)
            });
        }
    };
    let status = admin(&registry, "replication status").stdout;
    assert!(status.contains("`in` copies nothing"), "{status}");
    assert!(!admin(&registry, "doctor").stdout.contains("`in`"));
    share("extra", "internal");
    for (visibility, state) in [
        ("internal", "Up to date"),
        ("private", "Incomplete"),
        ("internal", "Up to date"),
    ] {
        share("vendor", visibility);
        admin(&registry, "replication run in").expect_exit(0);
        eventually(state, || text(&visitor.get(RULES)).contains(state));
        if visibility == "private" {
            expect_warning("no longer lists");
        }
    }
}

#[test]
fn a_cache_trusts_the_ca_in_its_form() {
    let authority = Authority::new();
    let upstream = Registry::start(Setup::default().with_tls(&authority, ""));
    let url = format!("https://{}", upstream.address());
    let (registry, _key) = start_with_key();
    let mut visitor = sign_in(&registry, "admin");
    let page = visitor.submit(CACHES, &[("name", "hub"), ("remoteurl", &url)]);
    assert!(text(&page.expect(200)).contains("The test failed"));
    let pem = std::fs::read_to_string(authority.path()).unwrap();
    let pasted = pem.replace('\n', "\r\n");
    let page = edit_cache(
        &mut visitor,
        &[
            ("remoteurl", &url),
            ("ca", &pasted),
            ("visibility", "private"),
        ],
    );
    assert!(text(&page.expect(200)).contains("the certificate is trusted"));
}
