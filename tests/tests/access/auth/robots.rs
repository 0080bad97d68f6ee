//! Robot accounts, and credentials across a cluster.

use roadstead_tests::cli::{CliOutput, run_cli, run_cli_json};
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Group, process};
use serde_json::json;

use super::fixture::{
    HTPASSWD, RULES, basic, bearer, client, robot, user, with_rules, words, write_users,
};

pub(super) fn cluster(size: usize, settings: &str) -> Group {
    let mut group = Group::prepare_with(size, |_| format!("drain: {{notice: 0s}}\n{settings}"));
    for node in &mut group.nodes {
        write_users(node);
        node.variable("REGISTRY_AUTH", &node.expand_placeholders(HTPASSWD));
        node.variable("REGISTRY_ACCESS", RULES);
    }
    group
}

#[test]
fn secret_is_shown_once_and_grants_only_what_was_requested() {
    let mut registry = with_rules();
    let created = run_cli_json(
        &registry,
        &words("robot create ci --grant team/*:pull,push --description builds"),
    );
    let secret = created["secret"].as_str().unwrap();
    client(&registry, &basic(secret, "robot+ci"))
        .get("/v2/")
        .expect(401);
    registry.wait_for_log(&["access denied"]);
    let listed = &run_cli_json(&registry, &["robot", "list"])["robots"][0];
    assert!(!format!("{listed}{}", registry.logs()).contains(secret));
    assert_eq!(
        listed["grants"],
        json!([{ "repository": "team/*", "actions": ["pull", "push"] }])
    );
    let days = |field: &str| listed[field].as_f64().unwrap() / 86_400_000.0;
    assert_eq!(
        (days("expires_at_unix_ms") - days("created_at_unix_ms")).round(),
        90.0
    );

    registry.restart();
    let ci = client(&registry, &basic("robot+ci", secret));
    ci.repository("team/app").push_image("v1", 1);
    ci.get("/v2/public/app/tags/list").expect(404);
    ci.get("/v2/shared/app/tags/list")
        .expect_error(403, "DENIED");
}

#[test]
fn invalid_commands_change_nothing() {
    let registry = with_rules();
    robot(&registry, "create old --grant a:pull --expires 1ms");
    let ci = robot(&registry, "create ci --grant a:pull --expires never");
    for (command, code, message) in [
        ("create ci --grant b:pull", 1, "already exists"),
        ("create CI --grant b:pull", 2, "lowercase"),
        ("create cd", 2, "--grant"),
        ("create cd --grant b:write", 2, "unknown action"),
        ("create cd --grant b**:pull", 2, "pattern"),
        ("create cd --grant b:pull --expires 0s", 2, "positive"),
        ("rotate old", 7, "--expires"),
        ("rotate cd", 5, "not found"),
        ("delete cd", 5, "not found"),
    ] {
        run_cli(&registry, &words(&format!("robot {command}"))).expect_failure(code, &[message]);
    }
    let table = run_cli(&registry, &["robot", "list"]).expect_exit(0).stdout;
    assert!(
        table.lines().count() == 3 && table.contains("never") && table.contains("(expired)"),
        "{table}"
    );
    client(&registry, &ci).get("/v2/").expect(200);
    client(
        &registry,
        &robot(&registry, "rotate robot+old --expires 1h"),
    )
    .get("/v2/")
    .expect(200);
}

#[test]
fn credentials_and_revocations_apply_on_every_node() {
    let mut group = cluster(3, "reads: {local_after: 2s}");
    group.nodes.iter_mut().for_each(|node| node.spawn());
    group.wait_until_ready();
    let nodes = &group.nodes;
    let everywhere = |credentials: &[String], status| {
        for node in nodes {
            for header in credentials {
                client(node, header).get("/v2/").expect(status);
            }
        }
    };
    let issue = |command| {
        let secret = robot(&nodes[0], command);
        [
            bearer(&client(&nodes[1], &secret), "repository:a:pull"),
            secret,
        ]
    };
    everywhere(&[bearer(&user(&nodes[2], "reader"), "")], 200);
    let first = issue("create ci --grant a:pull");
    everywhere(&first, 200);
    let second = issue("rotate ci");
    everywhere(&first, 401);
    everywhere(&second, 200);
    // Through the cluster port, as a remote operator would.
    let revoked = process::command()
        .args(["robot", "delete", "ci", "--address", group.address(2)])
        .output();
    CliOutput::from(revoked.unwrap()).expect_exit(0);
    everywhere(&second, 401);
    let third = issue("create ci --grant a:pull");
    everywhere(&second, 401);

    // Pulls by digest continue without a quorum.
    let digest = user(&nodes[0], "root")
        .repository("a")
        .push_image("v1", 1)
        .manifest
        .digest();
    everywhere(&third, 200);
    group.nodes[1..].iter_mut().for_each(|node| node.kill());
    for (credentials, status) in [(&third, 200), (&second, 401)] {
        for header in credentials {
            let repository = client(&group.nodes[0], header).repository("a");
            until("a local read", LONG, || {
                Some(repository.get_manifest(&digest)).filter(|response| response.status != 503)
            })
            .expect(status);
        }
    }
    // Local state never decides whether a write is allowed.
    let repository = client(&group.nodes[0], &second[1]).repository("a");
    repository.delete_manifest(&digest).expect(503);
}
