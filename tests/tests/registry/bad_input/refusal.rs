//! Checks that apply after every rejected request.

use roadstead_tests::Registry;
use roadstead_tests::raw::{Raw, RawResponse};

/// Asserts that the store is empty, and that a blob can be pushed and pulled.
///
/// That blob is deleted again, but its object may remain until it is collected.
#[track_caller]
pub(super) fn check_nothing_stored(registry: &Registry) {
    check_stored(registry, 0);
}

/// Asserts that the store has `objects` complete objects and no unfinished writes, and that a blob
/// can be pushed and pulled.
#[track_caller]
pub(super) fn check_stored(registry: &Registry, objects: usize) {
    registry.wait_for_objects(objects);
    registry.assert_serving();
}

/// Sends a raw request, for paths that a client library would normalize.
#[track_caller]
pub(super) fn raw_request(registry: &Registry, method: &str, target: &str) -> RawResponse {
    let host = registry.address();
    let request = format!(
        "{method} {target} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\
         Content-Length: 0\r\n\r\n"
    );
    Raw::round_trip(&host, request)
}

/// Asserts that the response has this status and error code, and that the error contains `named`.
#[track_caller]
pub(super) fn check_refused(response: &RawResponse, status: u16, code: &str, named: &str) {
    let (found, text) = response.expect_error(status);
    assert_eq!(found, code, "{text}");
    assert!(text.contains(named), "{named} is not named: {text}");
    assert_eq!(
        response.header("docker-distribution-api-version"),
        Some("registry/2.0"),
        "{response:?}"
    );
}
