//! Steps that the event tests share.

use roadstead_tests::cli::run_cli_json;
use roadstead_tests::fixture::{self, Document};
use roadstead_tests::wait::{LONG, until};
use roadstead_tests::{Registry, Setup};
use serde_json::{Value, json};

pub(super) const ENDPOINTS: &str = "REGISTRY_NOTIFICATIONS_ENDPOINTS";

pub(super) fn setup(endpoints: Value) -> Setup {
    Setup::default()
        .with_debug()
        .with("notifications", &format!("endpoints: {endpoints}"))
}

/// Returns a manifest without blobs, so that a push is exactly one event.
pub(super) fn manifest(note: &str) -> Document {
    fixture::index(&[]).with("annotations", json!({ "note": note }))
}

pub(super) fn push(registry: &Registry, repository: &str, tags: &[&str]) {
    for tag in tags {
        registry
            .repository(repository)
            .put_manifest(tag, &manifest(tag))
            .expect(201);
    }
}

/// Returns the string at a JSON pointer in each item, or an empty string if there is none.
pub(super) fn column(items: &[Value], pointer: &str) -> Vec<String> {
    let values = items
        .iter()
        .map(|item| item.pointer(pointer).and_then(Value::as_str));
    values.map(|it| it.unwrap_or_default().to_owned()).collect()
}

/// Waits until the status of an endpoint meets a condition.
#[track_caller]
pub(super) fn status(registry: &Registry, name: &str, holds: impl Fn(&Value) -> bool) -> Value {
    until("the endpoint has the expected status", LONG, || {
        let status = run_cli_json(registry, &["webhook", "status"]);
        let mut endpoints = status["endpoints"].as_array()?.iter();
        endpoints
            .find(|it| it["name"] == name && holds(it))
            .cloned()
    })
}

#[track_caller]
pub(super) fn last_error(registry: &Registry, name: &str) -> String {
    status(registry, name, |it| it["last_error"] != "")["last_error"].to_string()
}

#[track_caller]
pub(super) fn has_metric(registry: &Registry, sample: &str) {
    until(sample, LONG, || {
        registry
            .settled_metrics()
            .lines()
            .any(|line| line == sample)
            .then_some(())
    });
}
