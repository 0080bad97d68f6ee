//! Invalid documents, limits, and the settings of the file.

use roadstead_tests::Setup;
use roadstead_tests::cli::run_cli;
use roadstead_tests::receiver::Receiver;
use roadstead_tests::tls::Authority;
use serde_json::json;

use super::scenario::{
    INVALID, REFUSED, apply, delete, get, private, push, refuse, start, tags_until, webhook, with,
};

#[test]
fn invalid_documents_are_refused_with_their_line() {
    let (registry, receiver) = (start(private()), Receiver::start(200));
    let url = receiver.url();
    let hook = format!("kind: Webhook\nname: shop+ci\nurl: {url}\n");
    let hub = format!("kind: Upstream\nname: hub\nremoteurl: {url}\n");
    let rule = format!("kind: ReplicationRule\nname: out\nurl: {url}\n");
    for (start, line, problem) in [
        (&hook, "ca: ca.pem", "must be PEM text"),
        (&hub, "exec: {command: helper}", "names a command"),
        (
            &rule,
            "ca: '-----BEGIN CERTIFICATE-----'\ndirection: push\nrepositories: [a]",
            "truncated",
        ),
        (&hub, "ca: '-----BEGIN PRIVATE KEY-----'", "a private key"),
        (
            &hub,
            "certificate: x",
            "valid keys: ca, keepdeleted, namespaces",
        ),
        (&hook, "timout: 5s", "did you mean timeout"),
        (&hook, "actions: [pushed]", "quota.exceeded"),
        (&hook, "actions: []", "lists no action"),
        (&hook, "secret:", "has no value"),
        (&hook, "backoff: 1ms", "at least 1s"),
        (&hook, "headers: {Host: [other]}", "must not set Host"),
        (&hub, "password: alone", "needs username"),
        (&hub, "prefix: other", "differs from the name"),
        (&rule, "direction: sideways", "push or pull"),
    ] {
        refuse(
            &registry,
            format!("{start}{line}\n"),
            INVALID,
            &["resources.yml:4", problem],
        );
    }
    refuse(
        &registry,
        hook.replace("//", "//me:pw@"),
        INVALID,
        &["resources.yml:3", "credentials"],
    );
    refuse(
        &registry,
        hub.replace("hub", "Hub/"),
        INVALID,
        &["repository prefix"],
    );

    let project = json!({ "kind": "Project", "name": "shop" });
    let hooks = (0..11).map(|it| webhook(&format!("shop+{it}"), &receiver));
    let all = Vec::from_iter(hooks.chain([project]));
    refuse(&registry, json!(all), REFUSED, &["at most 10"]);
    assert!(!get(&registry, "projects").contains("shop"));
}

#[test]
fn file_settings_are_read_only_and_can_become_resources() {
    let receiver = Receiver::start(503);
    let endpoints = json!([{ "name": "ci", "url": receiver.url(), "secret": "file-secret" }]);
    let variable = "REGISTRY_NOTIFICATIONS_ENDPOINTS";
    let mut registry = start(Setup::default().variable(variable, &endpoints.to_string()));
    let shown = get(&registry, "webhooks");
    assert!(shown.contains("notifications.endpoints[0]"), "{shown}");
    assert!(
        !shown.contains("file-secret") && !shown.contains("/events"),
        "{shown}"
    );
    let both = ["resources.yml:1", "notifications.endpoints[0]"];
    refuse(&registry, webhook("ci", &receiver), REFUSED, &both);
    run_cli(&registry, &["webhook", "delete", "ci"]).expect_failure(REFUSED, &["read-only"]);

    push(&registry.client(), "app", "waiting");
    registry.variable(variable, "[]");
    registry.restart();
    receiver.respond_with(200);
    apply(&registry, webhook("ci", &receiver));
    assert_eq!(tags_until(&receiver, "waiting"), ["waiting"]);

    registry.variable(variable, &endpoints.to_string());
    registry.restart();
    registry.wait_for_log(&["resource has no effect", "notifications.endpoints[0]"]);
    receiver.respond_with(503);
    push(&registry.client(), "app", "kept");
    delete(&registry, "webhook", "ci");
    receiver.respond_with(200);
    assert_eq!(tags_until(&receiver, "kept"), ["waiting", "kept"]);
}

#[test]
fn a_ca_gets_no_stored_secret() {
    let authority = Authority::new();
    let pem = std::fs::read_to_string(authority.path()).unwrap();
    let receiver = Receiver::start(200);
    let plain = with(&webhook("ci", &receiver), json!({ "secret": "signing" }));
    let trusting = with(&plain, json!({ "ca": pem }));

    let registry = start(Setup::default());
    apply(&registry, &plain);
    let kept = with(&trusting, json!({ "secret": "(stored)" }));
    refuse(&registry, kept, REFUSED, &["give its value again"]);
    apply(&registry, &trusting);
    assert!(apply(&registry, get(&registry, "webhooks")).contains("1 unchanged"));
}
