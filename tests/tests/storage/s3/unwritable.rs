//! A store that can be read but not written.

use roadstead_tests::Registry;
use roadstead_tests::archive::assert_pulls;
use roadstead_tests::proxy::{Fault, Proxy};

use super::mock::Mock;
use super::{Interrupted, MULTIPART_BYTES};
use crate::operations::upkeep::scenario::{eventually, wait_for_condition, wait_until_cleared};

const ENDPOINT: &str = "REGISTRY_STORAGE_S3_REGIONENDPOINT";

fn refuse_writes(proxy: &Proxy) {
    proxy.inject(|seen| (!matches!(&*seen.method, "GET" | "HEAD")).then_some(Fault::Error));
}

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
    // Another writer may still be repeating the startup check.
    eventually("the test object is removed", || {
        let bucket = store.bucket();
        !bucket.objects.keys().any(|key| key.contains("probe"))
    });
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
fn a_node_does_not_start_on_an_unused_store() {
    let store = Mock::start();
    store.bucket().write_error = Some((403, "AccessDenied"));
    let mut registry = Registry::prepare(store.stateless());
    registry.run_until_exit().expect_failure(&["denied"]);
}

#[test]
fn a_node_without_a_data_directory_serves_pulls_until_it_can_take_over() {
    for accepts_marker in [false, true] {
        let store = Mock::start();
        let mut registry = Registry::start(store.stateless());
        let app = registry.repository("app");
        let image = app.push_image("v1", 1);
        registry.stop();
        store.bucket().write_error = Some((403, "AccessDenied"));
        store.bucket().accepts_marker = accepts_marker;
        registry.run();
        assert_pulls(&app, "v1", &image);
        registry.restart();
        assert_pulls(&app, "v1", &image);
        assert!(registry.client().is_ready());
        wait_for_condition(&registry, "archive_failing", "");

        store.bucket().write_error = None;
        wait_until_cleared(&registry, "archive_failing");
        wait_until_cleared(&registry, "store_unavailable");
        let newer = app.push_image("v2", 2);
        registry.restart();
        assert_pulls(&app, "v1", &image);
        assert_pulls(&app, "v2", &newer);
    }
}

#[test]
fn a_node_that_has_not_taken_over_acknowledges_nothing_and_stops_once_it_is_outdated() {
    let store = Mock::start();
    let mut first = Registry::start(store.stateless());
    let image = first.repository("app").push_image("v1", 1);
    store.bucket().write_error = Some((403, "AccessDenied"));
    let proxy = Proxy::in_front_of(&store.address);
    refuse_writes(&proxy);
    let endpoint = format!("http://{}", proxy.address());
    let mut second = Registry::start(store.stateless().variable(ENDPOINT, &endpoint));
    let app = second.repository("app");
    assert_pulls(&app, "v1", &image);
    wait_for_condition(&second, "store_unavailable", "writes fail");
    app.put_manifest("v2", &image.manifest).expect(503);
    proxy.inject(|_| Some(Fault::Error));
    eventually("it serves nothing that it cannot check", || {
        app.get_manifest("v1").status == 503
    });
    refuse_writes(&proxy);
    eventually("it serves pulls again", || {
        app.get_manifest("v1").status == 200
    });

    store.bucket().write_error = None;
    eventually("the first node accepts a tag", || {
        let app = first.repository("app");
        app.put_manifest("v3", &image.manifest).status == 201
    });
    assert!(!second.wait_for_exit().success());
    assert!(second.logs().contains("another node has used"));
    first.restart();
    assert_pulls(&first.repository("app"), "v3", &image);
}
