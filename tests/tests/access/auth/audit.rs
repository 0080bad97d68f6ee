//! What the audit log records about credentials, and whose entries a full log keeps.

use roadstead_tests::cli::{run_cli, run_cli_json};
use roadstead_tests::fixture::index;
use roadstead_tests::receiver::Receiver;
use roadstead_tests::visitor::{Visitor, text};
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Client, Registry, Setup};
use serde_json::{Value, json};

use super::fixture::{
    RULES, basic, bearer, client, robot, robot_form, signed_in, start, user, with_rules, words,
    write,
};
use super::provider::Provider;

fn entries(registry: &Registry, command: &str) -> Vec<Value> {
    let page = run_cli_json(registry, &words(command));
    page["entries"].as_array().expect("a list").clone()
}

/// The user, credential, action and detail of the newest entry.
fn newest(registry: &Registry) -> String {
    // A node records its access settings some time after it has begun to serve.
    let entries = entries(registry, "audit list --limit 2");
    let entry = entries
        .iter()
        .find(|it| it["action"] != "admin.RecordAccess");
    let entry = entry.expect("another entry");
    let fields = ["user", "credential", "action", "detail"];
    fields
        .map(|name| entry[name].as_str().expect("text"))
        .join(" ")
}

/// Adds one entry for each of `count` tags.
fn push(client: &Client, repository: &str, count: usize) {
    let tags: Vec<_> = (0..count).map(|number| format!("tag=t{number}")).collect();
    let manifest = index(&[]);
    let reference = format!("{}?{}", manifest.digest(), tags.join("&"));
    client
        .repository(repository)
        .put_manifest(reference, &manifest)
        .expect(201);
}

#[test]
fn entries_name_the_credential_and_what_was_granted() {
    let registry = with_rules();
    let mut root = signed_in(&registry, "root");
    let sign_in = newest(&registry);
    let session = sign_in
        .strip_prefix("root password admin.SignIn user=root session=")
        .expect(&sign_in);
    let personal = client(&registry, &basic("token", &root.create_token("3600")));
    let shown = run_cli_json(&registry, &words("user show root"));
    let id = shown["tokens"][0]["id"].as_str().unwrap();
    let details = format!("user=root token={id} lifetime=3600s description=<i>laptop");
    assert_eq!(
        newest(&registry),
        format!("root session:{session} admin.CreatePersonalToken {details}")
    );
    root.submit("/ui/admin/robots", &robot_form("a"))
        .expect(200);
    assert_eq!(
        newest(&registry),
        format!("root session:{session} admin.CreateRobot robot=a lifetime=604800s grant=**:admin")
    );
    let page = root.get("/ui/admin/audit").expect(200);
    assert!(text(&page).contains(session) && !text(&page).contains("<i>"));
    root.submit("/ui/logout", &[]).expect(303);
    assert!(newest(&registry).contains("admin.SignOut"));

    let rotated = client(&registry, &robot(&registry, "rotate a --expires never"));
    assert!(newest(&registry).ends_with("robot=a lifetime=unlimited"));
    let issued = client(&registry, &bearer(&personal, "repository:app:pull,push"));
    for (client, expected) in [
        (&personal, format!("root token:{id} ")),
        (&issued, format!("root token:{id} ")),
        (&user(&registry, "root"), "root password ".to_owned()),
        (&rotated, "robot+a secret:".to_owned()),
    ] {
        push(client, "app", 1);
        assert!(newest(&registry).starts_with(&expected), "{expected}");
    }
    run_cli(&registry, &["user", "revoke", "root", "--token", id]).expect_exit(0);
    assert!(newest(&registry).ends_with(&format!("user=root token={id}")));
}

#[test]
fn sign_in_with_openid_connect_is_recorded() {
    let provider = Provider::start();
    let mut registry = Registry::prepare(Setup::default().with("access", "rules: []"));
    provider.configure(&mut registry, &json!({}));
    registry.run();
    provider
        .sign_in(&mut Visitor::of(&registry), "a@b")
        .expect(303);
    assert!(newest(&registry).starts_with("oidc:a@b oidc admin.SignIn"));
}

#[test]
fn policy_changes_list_the_rules_that_differ() {
    let registry = with_rules();
    let file = registry.directory().join("policy.yml");
    let [a, b, c] =
        ["a", "b", "c"].map(|name| format!("{{repositories: [{name}], keep: {{last: 1}}}}"));
    let shown = |name| json!({ "repositories": [name], "keep": { "last": 1 } });
    for (rules, expected) in [
        (
            format!("{a}, {b}"),
            format!("+retention={} +retention={}", shown("a"), shown("b")),
        ),
        (format!("{b}, {a}"), "reordered=retention".to_owned()),
        (
            format!("{b}, {c}"),
            format!("-retention={} +retention={}", shown("a"), shown("c")),
        ),
    ] {
        write(&registry, "policy.yml", &format!("retention: [{rules}]"));
        run_cli(&registry, &["policy", "apply", file.to_str().unwrap()]).expect_exit(0);
        let entry = newest(&registry);
        assert!(
            entry.ends_with(&format!("dry_run=false {expected}")),
            "{entry}"
        );
    }
}

#[test]
fn a_flood_evicts_only_its_own_entries_and_undelivered_events() {
    let receiver = Receiver::start(500);
    let endpoints = format!("endpoints: [{{name: ci, url: '{}'}}]", receiver.url());
    // Each start adds a record of who has access.
    let setup = Setup::default().with("audit", "maxentries: 21");
    let mut registry = start(
        setup
            .with("access", RULES)
            .with("notifications", &endpoints),
    );
    let trimmed = |registry: &Registry| {
        until("the log is at its limit", LONG, || {
            (entries(registry, "audit list").len() == 21).then_some(())
        });
    };
    let dropped = |registry: &Registry| {
        run_cli_json(registry, &words("webhook status"))["endpoints"][0]["dropped"].clone()
    };
    push(&user(&registry, "writer"), "team/app", 8);
    push(&user(&registry, "root"), "other", 9);
    let mut outsider = signed_in(&registry, "outsider");
    for _ in 0..25 {
        outsider.create_token("60");
    }
    trimmed(&registry);
    assert_eq!(entries(&registry, "audit list --user outsider").len(), 3);
    assert_eq!(dropped(&registry), 0);

    // The gap that this leaves is longer than a page of a search.
    for _ in 0..90 {
        push(&user(&registry, "root"), "other", 50);
    }
    trimmed(&registry);
    assert_eq!(dropped(&registry), 9 + 90 * 50 - 12);
    assert_eq!(entries(&registry, "audit list --user writer").len(), 8);
    assert_eq!(entries(&registry, "tag history team/app:t0").len(), 1);
    registry.restart();
    receiver.respond_with(200);
    let delivered = receiver.wait_for(19);
    assert!(
        delivered[..8]
            .iter()
            .all(|it| it["actor"]["name"] == "writer")
    );
}
