//! Credentials end with their source, and with the rules that admitted them.

use roadstead_tests::cli::{run_cli, run_cli_json};
use roadstead_tests::visitor::{Visitor, attribute, exchange, push_status, text};
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Registry, Response, Setup};
use serde_json::json;

use super::fixture::{
    PASSWORD, basic, bearer, client, entry, robot, robot_form, signed_in, user, with_rules, words,
    write,
};
use super::provider::Provider;
use super::robots::cluster;
use crate::operations::upkeep::scenario::findings;

const RULES: &str =
    "rules: [{repositories: ['**'], actions: [admin], users: ['*', 'workload:ci:job@a']}]";

fn with_provider(provider: &Provider, setup: Setup) -> Registry {
    let mut registry = Registry::prepare(setup.with("access", RULES));
    provider.configure(&mut registry, &json!({}));
    registry.run();
    registry
}

/// Submits a form with an `Authorization` header and a valid CSRF token.
fn submit(registry: &Registry, header: &str, path: &str, fields: &[(&str, &str)]) -> Response {
    let mut visitor = Visitor::of(registry);
    visitor.client = client(registry, header);
    visitor.submit(path, fields)
}

#[test]
fn tokens_can_read_pages_but_not_submit_forms() {
    let provider = Provider::start();
    let registry = with_provider(&provider, Setup::default());
    let mut admin = Visitor::of(&registry);
    provider.sign_in(&mut admin, "admin@a").expect(303);
    let personal = basic("token", &admin.create_token("3600"));
    let issued = bearer(&client(&registry, &personal), "repository:app:*");
    let workload = basic("token", &provider.id_token("job@a", ""));
    let mut visitor = Visitor::of(&registry);
    let mut csrf = String::new();
    for header in [&personal, &workload] {
        visitor.client = client(&registry, header);
        csrf = attribute(
            &visitor.get("/ui/admin/robots").expect(200),
            "name=\"csrf\" value",
        );
    }
    let fields = [&robot_form("a")[..], &[("csrf", csrf.as_str())]].concat();
    for header in [&personal, &workload, &issued] {
        visitor.client = client(&registry, header);
        for path in [
            "/ui/admin/robots",
            "/ui/admin/robots/a/rotate",
            "/ui/delete/app",
        ] {
            let refusal = visitor.post(path, &fields).expect(403);
            assert!(text(&refusal).contains("cannot submit forms"), "{path}");
        }
    }
    assert_eq!(
        run_cli_json(&registry, &words("robot list"))["robots"],
        json!([])
    );
    admin
        .submit("/ui/admin/robots", &robot_form("a"))
        .expect(200);
}

#[test]
fn registry_token_ends_with_the_workload_token_or_its_rules() {
    let provider = Provider::start();
    let mut registry = with_provider(&provider, Setup::default());
    let issued = exchange(&registry, "token", &provider.id_token("job@a", ""));
    assert!(issued.json()["expires_in"].as_u64().unwrap() <= 100);
    registry.restart();
    assert_eq!(push_status(&registry, &issued), 202);
    provider.configure(&mut registry, &json!({ "hd": "b" }));
    registry.restart();
    assert_eq!(push_status(&registry, &issued), 401);
}

#[test]
fn revoking_a_user_lists_the_robots_whose_secret_they_received() {
    let registry = with_rules();
    let root = basic("root", PASSWORD);
    robot(&registry, "create other --grant a:pull");
    robot(&registry, "create rotated --grant a:pull");
    submit(&registry, &root, "/ui/admin/robots", &robot_form("created")).expect(200);
    let confirmed = [("confirm", "rotated")];
    submit(
        &registry,
        &root,
        "/ui/admin/robots/rotated/rotate",
        &confirmed,
    )
    .expect(200);
    let listed = run_cli_json(&registry, &words("robot list"));
    assert_eq!(listed["robots"][0]["created_by"], "root");
    let revoked = run_cli_json(&registry, &words("user revoke root"));
    assert_eq!(revoked["robots"], json!(["created", "rotated"]));
    signed_in(&registry, "root");
    let forgotten = run_cli(&registry, &words("user forget root"))
        .expect_exit(0)
        .stdout;
    assert!(forgotten.contains("created, rotated"), "{forgotten}");
    run_cli(&registry, &words("user revoke nobody")).expect_failure(5, &["user not found"]);
    // Anyone may know a previous secret, but that does not make a name that of a user.
    robot(&registry, "rotate other --overlap 1h");
    run_cli(&registry, &words("user revoke nobody")).expect_failure(5, &["user not found"]);
}

#[test]
fn required_claims_apply_to_existing_sessions_and_tokens() {
    let provider = Provider::start();
    let mut registry = with_provider(&provider, Setup::default());
    let mut users = ["staff@a", "stranger@b"].map(|email| {
        let mut visitor = Visitor::of(&registry);
        provider.sign_in(&mut visitor, email).expect(303);
        let issued = exchange(&registry, "token", &visitor.create_token("3600"));
        (visitor, issued)
    });
    let mut require = |required| {
        provider.configure(&mut registry, &required);
        registry.restart();
        let admitted = users.each_mut().map(|(visitor, issued)| {
            let is_admitted = push_status(&registry, issued) == 202;
            assert_eq!(visitor.is_signed_in(), is_admitted);
            is_admitted
        });
        provider
            .sign_in(&mut Visitor::of(&registry), "staff@a")
            .expect(303);
        provider
            .sign_in(&mut Visitor::of(&registry), "stranger@b")
            .expect(401);
        admitted
    };
    assert_eq!(require(json!({ "hd": ["a", "c"] })), [false, false]);
    // Signing in restored the token, and accepting more values does not suspend it.
    assert_eq!(require(json!({ "hd": ["a", "c", "d"] })), [true, false]);
    assert_eq!(require(json!({ "hd": ["a"] })), [false, false]);
}

#[test]
fn many_users_are_revoked_with_one_command() {
    let registry = with_rules();
    let mut users = ["reader", "root", "writer"].map(|name| {
        let mut visitor = signed_in(&registry, name);
        (visitor.create_token("3600"), visitor)
    });
    for (arguments, code, expected) in [
        ("", 2, [true, true, true]),
        (" --prefix=", 2, [true, true, true]),
        (" root --all", 2, [true, true, true]),
        (" --prefix r", 0, [false, false, true]),
        (" --all", 0, [false, false, false]),
    ] {
        run_cli(&registry, &words(&format!("user revoke{arguments}"))).expect_exit(code);
        for ((token, visitor), expected) in users.iter_mut().zip(expected) {
            assert_eq!(exchange(&registry, "token", token).status == 200, expected);
            assert_eq!(visitor.is_signed_in(), expected, "{arguments}");
        }
    }
}

#[test]
fn password_change_ends_sessions_and_registry_tokens_of_that_user() {
    let mut registry = with_rules();
    let unchanged = entry("reader", PASSWORD);
    write(
        &registry,
        "htpasswd",
        &(entry("root", PASSWORD) + &unchanged),
    );
    registry.restart();
    let (mut root, mut reader) = (signed_in(&registry, "root"), signed_in(&registry, "reader"));
    let personal = client(&registry, &basic("token", &root.create_token("3600")));
    let issued = client(&registry, &bearer(&user(&registry, "root"), ""));
    write(
        &registry,
        "htpasswd",
        &(entry("root", "second") + &unchanged),
    );
    registry.wait_for_log(&["reloaded", "auth.htpasswd"]);
    assert!(!root.is_signed_in());
    issued.get("/v2/").expect(401);
    personal.get("/v2/").expect(200);

    root.sign_in("root", "second").expect(303);
    assert!(root.is_signed_in());
    registry.kill();
    write(
        &registry,
        "htpasswd",
        &(entry("root", "third") + &unchanged),
    );
    registry.run();
    assert!(!root.is_signed_in() && reader.is_signed_in());
}

#[test]
fn password_change_on_one_node_ends_its_sessions_on_all() {
    // Each node has its own hashes of the same passwords.
    let mut group = cluster(2, "");
    group.nodes.iter_mut().for_each(|node| node.spawn());
    group.wait_until_ready();
    let mut visitor = signed_in(&group.nodes[0], "root");
    visitor.client = group.client(1);
    assert!(visitor.is_signed_in());
    write(&group.nodes[0], "htpasswd", &entry("root", "new"));
    until("the session ends", LONG, || {
        (!visitor.is_signed_in()).then_some(())
    });
}

#[test]
fn failing_sign_ins_are_reported_unless_the_code_is_wrong() {
    let provider = Provider::start();
    let registry = with_provider(&provider, Setup::default());
    for (code, is_reported) in [
        ("400", false),
        ("401", true),
        ("403", true),
        ("bad-token", true),
    ] {
        for _ in 0..3 {
            Provider::call_back(&mut Visitor::of(&registry), |_| code.to_owned());
        }
        let found = findings(&registry, "services");
        assert_eq!(found.contains("sign-ins"), is_reported, "{code}");
        provider
            .sign_in(&mut Visitor::of(&registry), "a@b")
            .expect(303);
        assert_eq!(findings(&registry, "services"), "");
    }
}
