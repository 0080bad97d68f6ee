//! Secrets are encrypted, stay with their destination, and are not needed to restore images.

use std::fs;

use roadstead_tests::archive::{assert_pulls, wait_until_archived};
use roadstead_tests::cli::{run_cli, run_cli_json};
use roadstead_tests::receiver::Receiver;
use roadstead_tests::release::{back_up, restore};
use roadstead_tests::{Registry, Setup, directory};
use serde_json::{Value, json};

use super::scenario::{
    KEY, PASSWORD, REFUSED, apply, deliveries, eventually, fails_with, get, private, push, refuse,
    start, tags_until, url, user, webhook, with, write,
};

const SECRETS: [&str; 4] = ["signing-secret", "header-secret", "query-secret", PASSWORD];

fn signed(receiver: &Receiver) -> Value {
    let keys = json!({
        "url": format!("{}?token=query-secret", receiver.url()),
        "secret": "signing-secret",
        "headers": { "Authorization": ["Bearer header-secret"] },
    });
    with(&webhook("ci", receiver), keys)
}

fn upstream(origin: &Registry) -> Value {
    json!({ "kind": "Upstream", "name": "hub", "remoteurl": url(origin), "username": "root", "password": PASSWORD })
}

#[test]
fn no_secret_is_stored_or_shown_and_the_output_applies_again() {
    let (origin, receiver) = (start(private()), Receiver::start(200));
    let registry = start(Setup::default());
    let rule = json!({
        "kind": "ReplicationRule", "name": "out", "direction": "push", "url": url(&origin),
        "username": "root", "password": PASSWORD, "repositories": ["app"], "delete": false,
    });
    let all = json!([
        signed(&receiver),
        with(&upstream(&origin), json!({ "namespaces": [] })),
        rule
    ]);
    assert!(apply(&registry, &all).starts_with("3 created"));
    assert!(apply(&registry, &all).ends_with("3 unchanged"));
    let shown = ["webhooks", "upstreams", "replicationrules"].map(|kind| get(&registry, kind));
    assert!(
        apply(&registry, shown.join("\n---\n")).ends_with("3 unchanged"),
        "{shown:?}"
    );

    push(&registry.client(), "app", "v1");
    tags_until(&receiver, "v1");
    let request = &receiver.deliveries()[0];
    assert_eq!(request.headers["authorization"], "Bearer header-secret");
    let key = aws_lc_rs::hmac::Key::new(aws_lc_rs::hmac::HMAC_SHA256, b"signing-secret");
    let tag = aws_lc_rs::hmac::sign(&key, &request.body);
    let hex = String::from_iter(tag.as_ref().iter().map(|it| format!("{it:02x}")));
    assert_eq!(
        request.headers["x-roadstead-signature-256"],
        format!("sha256={hex}")
    );

    wait_until_archived(&registry);
    back_up(&registry);
    fs::remove_file(registry.directory().join("resources.yml")).unwrap();
    let audit = run_cli_json(&registry, &["audit", "list"]).to_string();
    assert!(audit.contains("CreateWebhook"), "{audit}");
    let files = directory::files(registry.directory()).into_iter();
    let stored = files.filter_map(|it| fs::read(registry.directory().join(it)).ok());
    let stored = String::from_iter(stored.map(|it| String::from_utf8_lossy(&it).into_owned()));
    assert!(stored.contains("remoteurl"));
    for text in [stored, audit, shown.concat(), registry.logs()] {
        assert_eq!(SECRETS.iter().find(|it| text.contains(**it)), None);
    }
}

#[test]
fn a_stored_secret_cannot_be_sent_elsewhere() {
    let (origin, receiver, other) = (start(private()), Receiver::start(200), Receiver::start(200));
    let registry = start(Setup::default());
    apply(&registry, json!([signed(&receiver), upstream(&origin)]));
    let (hook, hub) = (get(&registry, "webhooks"), get(&registry, "upstreams"));
    let hidden = |receiver: &Receiver| receiver.url().replace("events", "(stored)");
    for changed in [
        hook.replace(&hidden(&receiver), &hidden(&other)),
        hook.replace("/(stored)", "/relay?token=query-secret"),
        hook.replace("/(stored)", "/events?token=another"),
        hub.replace(&url(&origin), &other.url()),
        format!("{}\ntrustedrealms: ['{}']\n", hub.trim_end(), other.url()),
    ] {
        refuse(&registry, changed, REFUSED, &["give its value again"]);
    }
    refuse(
        &registry,
        hook.replace("\"ci\"", "copy"),
        REFUSED,
        &["none is stored"],
    );

    // Other keys can change, and an omitted secret is removed.
    apply(
        &registry,
        hook.replace("secret: \"(stored)\"", "timeout: 5s"),
    );
    push(&registry.client(), "app", "v1");
    tags_until(&receiver, "v1");
    let headers = &receiver.deliveries()[0].headers;
    assert_eq!(headers["authorization"], "Bearer header-secret");
    assert!(!headers.contains_key("x-roadstead-signature-256"));
    assert!(other.deliveries().is_empty());
}

#[test]
fn keys_are_required_for_secrets_only_and_can_be_rotated() {
    let receiver = Receiver::start(200);
    let mut keyless = Registry::start(Setup::default());
    apply(&keyless, webhook("plain", &receiver));
    refuse(&keyless, signed(&receiver), REFUSED, &["secrets.keyfile"]);
    keyless.stop();
    let short = write(&keyless, "keys", "short\n");
    keyless.variable("REGISTRY_SECRETS_KEYFILE", &short);
    keyless
        .run_until_exit()
        .expect_failure(&["secrets.keyfile", "line 1", "openssl rand"]);

    let mut registry = start(Setup::default());
    apply(&registry, signed(&receiver));
    let (shown, second) = (get(&registry, "webhooks"), KEY.replace("first", "second"));
    write(
        &registry,
        "keys",
        &format!("\u{feff}# new\r\n{second}\r\n{KEY}\r\n"),
    );
    eventually("the secrets are encrypted again", || {
        apply(&registry, &shown).contains("1 updated")
    });
    write(&registry, "keys", &second);
    registry.restart();
    assert!(apply(&registry, &shown).ends_with("1 unchanged"));
    push(&registry.client(), "app", "v1");
    tags_until(&receiver, "v1");
}

#[test]
fn a_restore_without_the_key_loses_no_image_and_no_event() {
    let (origin, receiver) = (start(private()), Receiver::start(503));
    let cached = user(&origin, "root").repository("app").push_image("v1", 1);
    let mut registry = start(Setup::default());
    apply(&registry, json!([signed(&receiver), upstream(&origin)]));
    assert_pulls(&registry.repository("hub/app"), "v1", &cached);
    let pushed = registry.repository("own").push_image("pushed", 2);
    back_up(&registry);
    assert!(registry.stop().success());
    write(&registry, "keys", &KEY.replace("first", "wrong"));
    receiver.respond_with(200);
    restore(&registry).expect_exit(0);
    registry.run();
    run_cli(&registry, &["verify"]).expect_exit(0);

    assert_pulls(&registry.repository("own"), "pushed", &pushed);
    assert_pulls(&registry.repository("hub/app"), "v1", &cached);
    user(&origin, "root").repository("app").push_image("v2", 3);
    registry
        .repository("hub/app")
        .get_manifest("v2")
        .expect(503);
    registry
        .repository("hub/app")
        .request("POST", "blobs/uploads/")
        .send()
        .expect(405);
    fails_with(&registry, "ci", "cannot decrypt");
    registry.wait_for_log(&["resource is locked", "hub"]);
    assert!(receiver.events().is_empty());

    write(&registry, "keys", KEY);
    assert_eq!(tags_until(&receiver, "pushed"), ["v1", "pushed"]);
    deliveries(&registry, "ci", |it| it[0]["status"] == 200);
    registry
        .repository("hub/app")
        .get_manifest("v2")
        .expect(200);
}
