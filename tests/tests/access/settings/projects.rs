//! The webhooks of projects: their events, their destinations and their owners.

use std::io::Write;
use std::process::Stdio;

use roadstead_tests::cli::{CliOutput, run_cli, run_cli_json};
use roadstead_tests::receiver::Receiver;
use roadstead_tests::{Registry, process};
use serde_json::json;

use super::scenario::{
    INVALID, PASSWORD, apply, delete, deliveries, fails_with, private, push, refuse, start,
    tags_until, try_apply, user, webhook, with, write,
};

const NETWORKS: &str = "REGISTRY_NOTIFICATIONS_ALLOW_NETWORKS";

fn with_projects(networks: &str) -> Registry {
    let registry = start(private().variable(NETWORKS, networks));
    let project = |name, user| json!({ "kind": "Project", "name": name, "members": [{ "user": user, "role": "owner" }] });
    apply(
        &registry,
        json!([project("shop", "ada"), project("shopping", "bob")]),
    );
    registry
}

#[test]
fn a_project_learns_nothing_of_others() {
    let (registry, receiver) = (with_projects("[127.0.0.1]"), Receiver::start(200));
    apply(
        &registry,
        with(&webhook("shop+ci", &receiver), json!({ "ignore": null })),
    );
    let root = user(&registry, "root");
    let blob = root.repository("shopping/app").push_blob(b"layer");
    let own = root.repository("shop/base").push_blob(b"own layer");
    for name in ["shopping/app", "shopping", "other/shop"] {
        push(&root, name, "foreign");
        root.repository(name).get_manifest("foreign").expect(200);
    }
    let mount = |to: &str, digest, from| {
        let path = format!("blobs/uploads/?mount={digest}&from={from}");
        root.repository(to)
            .request("POST", &path)
            .send()
            .expect(201);
    };
    mount("shop/app", &blob, "shopping/app");
    mount("shop/app", &own, "shop/base");
    mount("shopping/app", &own, "shop/base");
    push(&root, "shop", "last");
    root.repository("shop").get_manifest("last").expect(200);

    let events = receiver.wait_for(5);
    let changes = events.iter().filter(|it| it["action"] != "pull");
    let changes = changes.map(|it| {
        json!([
            it["action"],
            it["target"]["repository"],
            it["target"]["fromRepository"]
        ])
    });
    let expected = json!([
        ["push", "shop/base", null],
        ["mount", "shop/app", null],
        ["mount", "shop/app", "shop/base"],
        ["push", "shop", null],
    ]);
    assert_eq!(json!(Vec::from_iter(changes)), expected);
    let listed = deliveries(&registry, "shop+ci", |it| it[0]["tag"] == "last");
    let text = json!([events, listed]).to_string();
    for word in ["shopping", "other", "foreign", "instanceID"] {
        assert!(!text.contains(word), "{word}: {text}");
    }

    let outside = with(
        &webhook("shop+ci", &receiver),
        json!({ "repositories": ["shop*/**"] }),
    );
    refuse(&registry, outside, INVALID, &["outside the project"]);
    delete(&registry, "project", "shop");
    let status = run_cli_json(&registry, &["webhook", "status"]);
    assert_eq!(status["endpoints"], json!([]));
}

#[test]
fn only_allowed_destinations_are_contacted() {
    let (mut registry, receiver) = (with_projects("[public]"), Receiver::start(200));
    let at = |host| {
        let url = receiver.url().replace("127.0.0.1", host);
        with(&webhook("shop+ci", &receiver), json!({ "url": url }))
    };
    let is_refused = |registry: &Registry, host, key| {
        let output = try_apply(registry, &at(host).to_string());
        assert!(
            output.code != Some(0) && output.stderr.contains(key),
            "{host}: {output:?}"
        );
    };
    for spelling in ["127.0.0.1", "2130706433", "0x7f.1", "[::ffff:127.0.0.1]"] {
        is_refused(&registry, spelling, "notifications.allow.networks");
    }
    apply(&registry, at("localhost"));
    push(&user(&registry, "root"), "shop/app", "v1");
    fails_with(&registry, "shop+ci", "not allowed");
    let tested = run_cli(&registry, &["webhook", "test", "shop+ci"]);
    assert!(tested.stderr.contains("not allowed"), "{tested:?}");
    assert!(receiver.deliveries().is_empty());

    registry.variable(NETWORKS, "[127.0.0.1]");
    registry.restart();
    assert_eq!(tags_until(&receiver, "v1"), ["v1"]);
    deliveries(&registry, "shop+ci", |it| it[0]["status"] == 200);
    apply(&registry, at("127.0.0.1"));

    // A stored URL is checked against the current configuration too.
    registry.variable("REGISTRY_NOTIFICATIONS_ALLOW_HOSTS", "[localhost]");
    registry.variable("REGISTRY_NOTIFICATIONS_ALLOW_PORTS", "[443]");
    registry.restart();
    push(&user(&registry, "root"), "shop/app", "v2");
    fails_with(&registry, "shop+ci", "notifications.allow.hosts");
    is_refused(&registry, "localhost", "notifications.allow.ports");
    assert_eq!(receiver.deliveries().len(), 1);
}

#[test]
fn neither_a_redirect_nor_a_proxy_leads_elsewhere() {
    let [receiver, elsewhere, proxy] = [307, 200, 200].map(Receiver::start);
    receiver.redirect_to(elsewhere.url());
    let mut registry = with_projects("[127.0.0.1]");
    registry.variable("HTTP_PROXY", proxy.url().trim_end_matches("/events"));
    registry.restart();
    // Only the usual spellings of the loopback address bypass a proxy.
    let url = receiver.url().replace("127.0.0.1", "[::ffff:127.0.0.1]");
    let hooks =
        ["global", "shop+a"].map(|name| with(&webhook(name, &receiver), json!({ "url": url })));
    apply(
        &registry,
        json!([hooks[0], hooks[1], webhook("shop+b", &receiver)]),
    );
    push(&user(&registry, "root"), "shop/app", "v1");
    fails_with(&registry, "shop+b", "307");
    deliveries(&registry, "shop+a", |it| {
        it[0]["status"].as_u64().is_some_and(|it| it != 200)
    });
    deliveries(&registry, "global", |it| it[0]["status"] == 200);
    assert_eq!(proxy.deliveries().len(), 1);
    assert!(elsewhere.deliveries().is_empty());
}

/// Runs a command with the saved login of a user.
fn run_as(registry: &Registry, name: &str, arguments: &[&str]) -> CliOutput {
    let mut command = process::command();
    command.env(
        "ROADSTEAD_CONTEXTS",
        registry.directory().join(format!("{name}.json")),
    );
    // With a named context, a command never falls back to the default address.
    command.env("ROADSTEAD_CONTEXT", name);
    command.args(arguments).stdin(Stdio::piped());
    let mut child = command
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("a running command");
    // Only `login` reads it.
    let _ = writeln!(child.stdin.take().expect("a running command"), "{PASSWORD}");
    child.wait_with_output().expect("a running command").into()
}

#[test]
fn owners_manage_only_the_webhooks_of_their_project() {
    let (mut registry, receiver) = (with_projects("[127.0.0.1]"), Receiver::start(200));
    apply(
        &registry,
        json!([
            webhook("global", &receiver),
            webhook("shopping+ci", &receiver)
        ]),
    );
    registry.variable("REGISTRY_CLUSTER_ADMIN_REQUIREAUTH", "true");
    registry.restart();
    let ada = |arguments: &[&str]| run_as(&registry, "ada", arguments);
    let address = format!("http://{}", registry.admin_address());
    ada(&[
        "login",
        &address,
        "-u",
        "ada",
        "--name",
        "ada",
        "--password-stdin",
    ])
    .expect_exit(0);
    let apply_as_ada = |document: serde_json::Value| {
        ada(&[
            "apply",
            "-f",
            &write(&registry, "document.json", &document.to_string()),
        ])
    };

    apply_as_ada(with(
        &webhook("shop+ci", &receiver),
        json!({ "secret": "s3cret" }),
    ))
    .expect_exit(0);
    ada(&["webhook", "test", "shop+ci"]).expect_exit(0);
    let listed = ada(&["webhook", "deliveries", "shop+ci"]).expect_exit(0);
    assert!(listed.stdout.contains("test"), "{listed:?}");
    ada(&["webhook", "skip", "shop+ci"]).expect_exit(0);
    let own = ada(&["get", "webhooks"]).expect_exit(0).stdout;
    assert!(
        own.contains("shop+ci") && !own.contains("shopping") && !own.contains("global"),
        "{own}"
    );

    let remote = receiver.url();
    let mut denied = vec![
        apply_as_ada(webhook("mine", &receiver)),
        apply_as_ada(webhook("shopping+mine", &receiver)),
        apply_as_ada(json!({ "kind": "Upstream", "name": "shop/hub", "remoteurl": remote })),
        apply_as_ada(json!({
            "kind": "ReplicationRule", "name": "out", "direction": "push", "url": remote, "repositories": ["shop/**"],
        })),
        ada(&["get", "upstreams"]),
        ada(&["webhook", "status"]),
        ada(&["webhook", "skip", "shop+ci", "--all"]),
    ];
    for name in ["global", "shopping+ci"] {
        denied.extend(["test", "deliveries", "skip"].map(|verb| ada(&["webhook", verb, name])));
        denied.push(ada(&["webhook", "delete", name]));
    }
    for output in denied {
        let is_explained = output.stderr.contains("role") || output.stderr.contains("not found");
        assert!(output.code != Some(0) && is_explained, "{output:?}");
    }
    assert_eq!(receiver.deliveries().len(), 1);
}
