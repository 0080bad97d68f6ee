//! Tests when a blob request is redirected to the store.

use roadstead_cluster::read;
use roadstead_proto::rpc::metadata::MarkDamaged;
use roadstead_storage::Action;
use roadstead_storage::faulty::{Fault, InjectedError};

use super::*;

/// Returns the lifetime of the redirect URL in seconds, or `None` if the blob was served directly.
fn valid_for(response: &Response) -> Option<u64> {
    if response.status == 200 {
        return None;
    }
    assert_eq!(response.status, 307, "{response:?}");
    let location = response.header("location").expect("where to");
    let valid = location.split_once("valid=").expect("how long").1;
    valid.split('&').next().and_then(|text| text.parse().ok())
}

fn delay(minutes: f64) -> ChangeSettings {
    ChangeSettings {
        reading_delay_ms: Some((minutes * 60_000.0) as u64),
        ..ChangeSettings::default()
    }
}

#[test]
fn blob_get_redirects_to_the_store() {
    serve(Plan::none(), &[], async |fixture| {
        let digest = fixture.push("hello").await;
        for headers in [&[][..], &["Range: bytes=1-2"]] {
            let response = fixture.blob("GET", &digest, headers).await;
            assert_eq!(valid_for(&response), Some(20 * 60), "{response:?}");
            let location = response.header("location").expect("where to");
            assert!(location.starts_with("https://store.example.com/b/roadstead/v1/objects/"));
            assert!(location.ends_with("&signed=a%2Fb"), "{location}");
            assert_eq!(
                response.header("docker-content-digest"),
                Some(digest.as_str())
            );
            assert_eq!(response.header("cache-control"), Some("no-store"));
            assert_eq!(response.header("content-length"), Some("0"));
            assert!(response.body.is_empty());
        }
        assert_eq!(fixture.store.calls(Action::Read), 0);
        // `HEAD` and 304 responses are never redirected.
        let response = fixture.blob("HEAD", &digest, &[]).await;
        assert_eq!(response.status, 200, "{response:?}");
        assert_eq!(response.header("content-length"), Some("5"));
        let known = format!("If-None-Match: \"{digest}\"");
        let response = fixture.blob("GET", &digest, &[&known]).await;
        assert_eq!(response.status, 304, "{response:?}");
        assert_eq!(fixture.store.calls(Action::RedirectUrl), 2);
        let unknown = Algorithm::Sha256.digest(b"nobody pushes this");
        let response = fixture.blob("GET", &unknown, &[]).await;
        assert_eq!(response.status, 404, "{response:?}");
    });
}

#[test]
fn redirects_can_be_turned_off() {
    let off = [("REGISTRY_STORAGE_REDIRECT_DISABLE", "true")];
    serve(Plan::none(), &off, async |fixture| {
        let digest = fixture.push("hello").await;
        let response = fixture.blob("GET", &digest, &[]).await;
        assert_eq!((response.status, &*response.body), (200, &b"hello"[..]));
        let response = fixture.blob("GET", &digest, &["Range: bytes=1-2"]).await;
        assert_eq!((response.status, &*response.body), (206, &b"el"[..]));
        assert_eq!(response.header("content-range"), Some("bytes 1-2/5"));
        let known = format!("If-None-Match: \"{digest}\"");
        let response = fixture.blob("GET", &digest, &[&known]).await;
        assert_eq!(response.status, 304, "{response:?}");
        assert_eq!(fixture.store.calls(Action::RedirectUrl), 0);
    });
}

#[test]
fn blob_is_streamed_if_the_redirect_url_fails() {
    let fault = Fault::Fail(InjectedError::Unavailable);
    let plan = Plan::none().on(Action::RedirectUrl, 1, fault);
    serve(plan, &[], async |fixture| {
        let digest = fixture.push("hello").await;
        let response = fixture.blob("GET", &digest, &[]).await;
        assert_eq!((response.status, &*response.body), (200, &b"hello"[..]));
        let response = fixture.blob("GET", &digest, &[]).await;
        assert!(valid_for(&response).is_some(), "{response:?}");
    });
}

/// The reading delay is a cluster-wide setting, so a node that does not redirect may have shortened
/// it.
#[test]
fn redirect_url_does_not_outlive_the_reading_delay() {
    serve(Plan::none(), &[], async |fixture| {
        let digest = fixture.push("hello").await;
        for (minutes, expected) in [
            (60.0, Some(1200)),
            (20.0, Some(1200)),
            (5.0, Some(300)),
            (1.0, Some(60)),
            (0.9, None),
            (0.0, None),
        ] {
            fixture.change(delay(minutes)).await;
            let response = fixture.blob("GET", &digest, &[]).await;
            assert_eq!(valid_for(&response), expected, "{minutes}: {response:?}");
        }
    });
}

#[test]
fn damaged_blob_is_not_redirected() {
    serve(Plan::none(), &[], async |fixture| {
        let digest = fixture.push("hello").await;
        let metadata = &fixture.tools.metadata;
        let found = metadata.read(|view| read::blob(view, "a/b", digest.as_str()));
        let found = found.await.expect("the state can be read");
        let object_key = found.expect("the blob is linked").blob.object_key;
        let key = object_key.parse().expect("a key");
        fixture.tools.store.delete(&[key]).await;
        let mark = MarkDamaged {
            digest: digest.to_string(),
            object_key,
            sound: false,
        };
        let marked = metadata.propose(Command::MarkDamaged(mark)).await;
        marked.expect("it is marked");
        let response = fixture.blob("GET", &digest, &[]).await;
        assert_eq!(response.status, 500, "{response:?}");
        let text = String::from_utf8_lossy(&response.body);
        assert!(text.contains("missing or damaged"), "{text}");
    });
}
