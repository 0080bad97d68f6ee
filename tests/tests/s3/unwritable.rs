//! A store that can be read but not written.

use roadstead_tests::Registry;
use roadstead_tests::archive::assert_pulls;

use super::mock::Mock;
use super::{Interrupted, MULTIPART_BYTES};
use crate::upkeep::scenario::{wait_for_condition, wait_until_cleared};

fn check_restart(error: (u16, &'static str)) {
    let store = Mock::start();
    let mut interrupted = Interrupted::on(&store);
    let app = interrupted.registry.repository("app");
    let image = app.push_image("v1", 1);
    interrupted.registry.stop();
    store.bucket().write_error = Some(error);
    interrupted.registry.run();
    assert_pulls(&app, "v1", &image);
    wait_for_condition(&interrupted.registry, "store_unavailable", "writes fail");
    assert!(interrupted.registry.client().is_ready());

    store.bucket().write_error = None;
    wait_until_cleared(&interrupted.registry, "store_unavailable");
    interrupted.finish();
    app.push_blob(&vec![0; MULTIPART_BYTES]);
    let bucket = store.bucket();
    assert!(!bucket.objects.keys().any(|key| key.contains("probe")));
}

#[test]
fn a_node_starts_without_a_write_quorum_and_recovers() {
    check_restart((503, "SlowDownWrite"));
}

#[test]
fn a_node_starts_without_write_permission_and_recovers() {
    check_restart((403, "AccessDenied"));
}

#[test]
fn a_node_that_must_write_the_marker_does_not_start() {
    let store = Mock::start();
    let mut registry = Registry::prepare(store.stateless());
    for _ in ["an unused store", "a takeover"] {
        store.bucket().write_error = Some((403, "AccessDenied"));
        registry.run_until_exit().expect_failure(&["denied"]);
        store.bucket().write_error = None;
        registry.run();
        registry.stop();
    }
}
