//! Tests the responses while the store is failing: 503 with `Retry-After`, never 404, and never a
//! truncated body that appears complete.

use roadstead_storage::Action;
use roadstead_storage::faulty::{Fault, InjectedError};

use super::*;

fn always(action: Action, failure: InjectedError) -> Plan {
    Plan::none().always(action, Fault::Fail(failure))
}

#[test]
fn failing_store_returns_503_and_never_404() {
    for (failure, expected) in [
        (InjectedError::Unavailable, "is unavailable"),
        (InjectedError::PermissionDenied, "denied access"),
        // A size request finds the object, which shows that the read error was spurious.
        (InjectedError::NotFound, "is unavailable"),
        (InjectedError::Corrupt, "is unavailable"),
    ] {
        serve(
            always(Action::Read, failure),
            &[STREAMED],
            async |fixture| {
                let digest = fixture.push("hello").await;
                for headers in [&[][..], &["Range: bytes=1-2"]] {
                    let response = fixture.blob("GET", &digest, headers).await;
                    assert_eq!(response.status, 503, "{failure:?}: {response:?}");
                    assert!(response.header("retry-after").is_some(), "{response:?}");
                    let text = String::from_utf8_lossy(&response.body);
                    assert!(text.contains("\"UNAVAILABLE\""), "{text}");
                    assert!(text.contains(expected), "{failure:?}: {text}");
                    assert!(
                        !text.contains("injected"),
                        "a cause is not for clients: {text}"
                    );
                }
                // Requests that do not read the object still succeed.
                assert_eq!(fixture.blob("HEAD", &digest, &[]).await.status, 200);
            },
        );
    }
}

#[test]
fn blob_is_marked_damaged_when_a_recheck_confirms_it() {
    let plan = always(Action::Size, InjectedError::NotFound)
        .always(Action::Read, Fault::Fail(InjectedError::NotFound));
    serve(plan, &[STREAMED], async |fixture| {
        let digest = fixture.push("hello").await;
        let response = fixture.blob("GET", &digest, &[]).await;
        assert_eq!(response.status, 500, "{response:?}");
        // The 404 makes clients push the blob again.
        assert_eq!(fixture.blob("HEAD", &digest, &[]).await.status, 404);
    });
}

#[test]
fn pushes_to_a_store_that_is_down_are_503() {
    for action in [Action::Create, Action::Write, Action::Finish] {
        serve(
            always(action, InjectedError::Unavailable),
            &[],
            async |fixture| {
                let digest = Algorithm::Sha256.digest(b"hello");
                let path = format!("/v2/a/b/blobs/uploads/?digest={digest}");
                let headers = ["Connection: close", "Content-Length: 5\r\n\r\nhello"];
                let response = fixture.request("POST", &path, &headers).await;
                assert_eq!(response.status, 503, "{action}: {response:?}");
                assert!(response.header("retry-after").is_some(), "{response:?}");
            },
        );
    }
}

#[test]
fn readiness_follows_store_failure_and_recovery() {
    let watched = [
        ("REGISTRY_HEALTH_STORAGEDRIVER_ENABLED", "true"),
        ("REGISTRY_HEALTH_STORAGEDRIVER_INTERVAL", "20ms"),
    ];
    let fault = Fault::Fail(InjectedError::Unavailable);
    const FAULTS: u64 = 150;
    let plan = (1..=FAULTS).fold(Plan::none(), |plan, nth| plan.on(Action::Check, nth, fault));
    serve(plan, &watched, async |fixture| {
        fixture.wait_for_status("/readyz", 503).await;
        fixture.wait_for_status("/readyz", 200).await;
        assert_eq!(fixture.store.injected(), FAULTS);
    });
}

/// The request uses keep-alive, so the connection closes only if it is aborted.
#[test]
fn read_error_during_the_body_closes_the_connection() {
    const LENGTH: usize = 3 << 20;
    for (nth, failure) in [
        (1, InjectedError::Unavailable),
        (2, InjectedError::Unavailable),
        (5, InjectedError::Corrupt),
    ] {
        let plan = Plan::none().on(Action::ReadBody, nth, Fault::Fail(failure));
        serve(plan, &[STREAMED], async |fixture| {
            let digest = fixture.push(vec![7; LENGTH]).await;
            let path = format!("/v2/a/b/blobs/{digest}");
            let bytes = fixture.bytes("GET", &path, &[]).await;
            assert_eq!(fixture.store.injected(), 1, "{nth}");
            // If the first read fails, the response head has not been sent either.
            if nth == 1 {
                assert_eq!(bytes.len(), 0);
            } else {
                let Response { status, body, .. } = &Response::of(&bytes);
                assert!(*status == 200 && body.len() < LENGTH, "{nth}");
                let promised = format!("Content-Length: {LENGTH}\r\n");
                assert!(String::from_utf8_lossy(&bytes).contains(&promised), "{nth}");
            }
            let whole = fixture.blob("GET", &digest, &[]).await;
            assert!(whole.body == [7; LENGTH], "{nth}: {}", whole.body.len());
        });
    }
}
