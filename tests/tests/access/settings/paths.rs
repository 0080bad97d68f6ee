//! The path of a webhook's URL can be a token.

use std::fs;

use roadstead_tests::cli::run_cli_json;
use roadstead_tests::receiver::Receiver;
use roadstead_tests::release::back_up;
use roadstead_tests::{Registry, Setup, directory};
use serde_json::{Value, json};

use super::scenario::{
    REFUSED, apply, delete, eventually, get, give_key, push, refuse, start, tags_until, webhook,
    with,
};

const TOKEN: &str = "t0ken-in-the-path";

fn hook(receiver: &Receiver, query: &str) -> Value {
    let url = format!("{}/{TOKEN}{query}", receiver.url());
    with(&webhook("ci", receiver), json!({ "url": url }))
}

fn audit(registry: &Registry) -> String {
    run_cli_json(registry, &["audit", "list"]).to_string()
}

/// Pushes a tag, and returns the path and query to which its event was sent.
fn target(registry: &Registry, receiver: &Receiver, tag: &str) -> String {
    push(&registry.client(), "app", tag);
    tags_until(receiver, tag);
    receiver.deliveries().pop().expect("a delivery").target
}

#[test]
fn with_a_key_the_path_is_neither_stored_nor_shown() {
    let receiver = Receiver::start(200);
    let registry = start(Setup::default().with("log", "level: debug").with_debug());
    apply(&registry, hook(&receiver, ""));
    assert!(apply(&registry, hook(&receiver, "")).ends_with("1 unchanged"));
    let shown = get(&registry, "webhooks");
    assert!(apply(&registry, &shown).ends_with("1 unchanged"));
    let sent_to = target(&registry, &receiver, "v1");
    assert_eq!(sent_to, format!("/events/{TOKEN}"));

    back_up(&registry);
    let files = directory::files(registry.directory()).into_iter();
    let stored = files.filter_map(|file| fs::read(registry.directory().join(file)).ok());
    let mut texts = Vec::from_iter(stored.map(|it| String::from_utf8_lossy(&it).into_owned()));
    texts.extend([shown, audit(&registry), registry.settled_metrics()]);
    assert_eq!(texts.iter().find(|text| text.contains(TOKEN)), None);
}

#[test]
fn without_a_key_the_audit_log_has_only_the_origin() {
    let (registry, receiver) = (Registry::start(Setup::default()), Receiver::start(200));
    apply(&registry, hook(&receiver, ""));
    apply(&registry, hook(&receiver, "/rotated"));
    let sent_to = target(&registry, &receiver, "v1");
    assert_eq!(sent_to, format!("/events/{TOKEN}/rotated"));
    delete(&registry, "webhook", "ci");
    let (audit, hidden) = (
        audit(&registry),
        receiver.url().replace("events", "(hidden)"),
    );
    assert!(
        audit.contains(&format!("url: {hidden} -> {hidden}")),
        "{audit}"
    );
    assert!(!audit.contains(TOKEN), "{audit}");
}

#[test]
fn a_stored_path_is_encrypted_once_there_is_a_key_and_its_files_still_apply() {
    let receiver = Receiver::start(200);
    let mut registry = Registry::start(Setup::default());
    apply(&registry, hook(&receiver, ""));
    let earlier = get(&registry, "webhooks");
    assert!(earlier.contains(TOKEN), "{earlier}");

    give_key(&mut registry);
    registry.restart();
    eventually("the path is encrypted", || {
        !get(&registry, "webhooks").contains(TOKEN)
    });
    for document in [earlier, hook(&receiver, "").to_string()] {
        assert!(apply(&registry, document).ends_with("1 unchanged"));
    }
    let sent_to = target(&registry, &receiver, "v1");
    assert_eq!(sent_to, format!("/events/{TOKEN}"));
}

#[test]
fn a_document_with_a_plain_path_and_stored_secrets_applies_only_to_its_url() {
    let receiver = Receiver::start(200);
    let registry = start(Setup::default());
    let signed = with(&hook(&receiver, "?q=1"), json!({ "secret": "signing" }));
    apply(&registry, &signed);
    let unsigned = with(&signed, json!({ "secret": "(stored)" }));
    // This is how `get` printed a webhook before its path was encrypted.
    let earlier = unsigned.to_string().replace("?q=1", "?(stored)");
    for document in [earlier.clone(), signed.to_string(), unsigned.to_string()] {
        assert!(apply(&registry, document).ends_with("1 unchanged"));
    }
    for moved in [earlier, unsigned.to_string()] {
        let moved = moved.replace(TOKEN, "relay");
        refuse(&registry, moved, REFUSED, &["give its value"]);
    }
    let sent_to = target(&registry, &receiver, "v1");
    assert_eq!(sent_to, format!("/events/{TOKEN}?q=1"));
    let delivery = receiver.deliveries().pop().unwrap();
    assert!(delivery.headers.contains_key("x-roadstead-signature-256"));
}
