//! Reads the registry's GC metrics.

use roadstead_tests::wait::{self, LONG};
use roadstead_tests::{Client, Registry};

/// The `kind` labels of `roadstead_gc_waiting`.
pub(super) const WAITING: [&str; 3] = ["links", "objects", "manifests"];

/// Returns the value of a metric by name and labels, or `None` if it is not available.
pub(super) fn metric(registry: &Registry, name: &str) -> Option<f64> {
    let client = Client::new(&registry.debug_address());
    let response = client.request("GET", "/metrics").try_send().ok()?;
    let text = String::from_utf8(response.body.to_vec()).ok()?;
    let value = text
        .lines()
        .find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    value?.parse().ok()
}

/// Returns the number of items of one kind that await collection.
pub(super) fn waiting(registry: &Registry, kind: &str) -> Option<f64> {
    metric(
        registry,
        &format!("roadstead_gc_waiting{{kind=\"{kind}\"}}"),
    )
}

/// Returns the number of items of one kind collected since the process started.
pub(super) fn collected(registry: &Registry, kind: &str) -> f64 {
    let name = format!("roadstead_gc_collected_total{{kind=\"{kind}\"}}");
    metric(registry, &name).unwrap_or_default()
}

/// Waits until the store alarm is raised or cleared.
#[track_caller]
pub(super) fn wait_for_alarm(registry: &Registry, is_raised: bool) {
    let expected = if is_raised { 1.0 } else { 0.0 };
    wait::until("the alarm", LONG, || {
        let alarm = metric(registry, "roadstead_gc_store_alarm");
        (alarm == Some(expected)).then_some(())
    });
}
