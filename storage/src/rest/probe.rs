//! The startup check: exercises what pushes and pulls need, and names the setting that is wrong.

use std::time::Duration;

use bytes::Bytes;
use uuid::Uuid;

use super::bucket::Bucket;
use super::{Profile, Service};
use crate::error::{Error, Result, with_sources};
use crate::parts::{Part, PartStore};
use crate::path::{MARKER_KEY, ObjectKey, PROBE_PREFIX};
use crate::remote::{Backend, DeleteScope, readable_marker};

const CONTENT: &[u8] = b"roadstead storage probe";

pub(super) async fn run<S: Service>(bucket: &mut Bucket<S>) -> Result<()> {
    let explain = |error| explain(&S::PROFILE, error);
    bucket.ping().await.map_err(explain)?;
    let key = ObjectKey::parse(&format!("{PROBE_PREFIX}{}", Uuid::new_v4()))?;
    let tested = write_and_read(bucket, key.as_str()).await;
    let marker = match tested {
        Ok(()) | Err(Error::NotFound { .. } | Error::Corrupt { .. }) => None,
        Err(_) => readable_marker(bucket).await,
    };
    if let Some(marker) = &marker {
        bucket.redirects = can_redirect(bucket, MARKER_KEY, marker).await;
    } else if tested.is_ok() {
        bucket.redirects = can_redirect(bucket, key.as_str(), CONTENT).await;
    }
    let deleted = bucket.delete(vec![key], DeleteScope::Everything).await;
    match tested {
        // The node must run to serve pulls and to free space.
        Err(error) if marker.is_some() || matches!(error, Error::NoSpace { .. }) => {
            tracing::warn!(
                error = with_sources(&error),
                "storage rejects writes; pushes will fail"
            );
        }
        Err(error @ Error::NotFound { .. }) => {
            let setting = format!("storage.{}", S::PROFILE.driver);
            let reason = "the service cannot assemble an object from parts";
            return Err(Error::misconfigured(setting, reason, Some(error.into())));
        }
        tested => tested.map_err(explain)?,
    }
    match deleted.into_iter().collect::<Result<()>>() {
        // An existing registry can still serve pulls.
        Err(error) if bucket.size(MARKER_KEY).await.is_ok() => {
            let error = with_sources(&error);
            tracing::warn!(
                error,
                "storage rejects deletes; garbage collection cannot free space"
            );
            Ok(())
        }
        deleted => deleted.map_err(explain),
    }
}

async fn write_and_read(bucket: &impl Backend, name: &str) -> Result<()> {
    let upload = bucket.begin(name).await?;
    let tag = bucket
        .put_part(name, &upload, 1, Bytes::from_static(CONTENT))
        .await?;
    let parts = [Part { number: 1, tag }];
    bucket
        .complete(name, &upload, &parts, CONTENT.len() as u64)
        .await?;
    if bucket.get(name, 1..5).await? != CONTENT[1..5] {
        let reason = "a range request returned the wrong bytes";
        return Err(Error::corrupt(bucket.subject("read", name), reason));
    }
    Ok(())
}

async fn can_redirect<S: Service>(bucket: &Bucket<S>, name: &str, content: &[u8]) -> bool {
    let transport = &bucket.service.client().transport;
    let error = match bucket.signed_url(name, Duration::from_secs(60)).await {
        Ok(None) => return false,
        Ok(Some(url)) if transport.serves(&url, content).await => return true,
        Ok(Some(_)) => "the test download failed".to_owned(),
        Err(error) => with_sources(&error),
    };
    tracing::warn!(
        error,
        "signed URLs do not work; blobs will be streamed through this node"
    );
    false
}

/// Adds the setting to check to an error that occurred at startup.
pub(crate) fn explain(profile: &Profile, error: Error) -> Error {
    let Profile {
        bucket_setting,
        endpoint_setting,
        credential_settings,
        ..
    } = profile;
    let reason = match &error {
        Error::NotFound { .. } => {
            format!("the bucket or container does not exist; create it, or check {bucket_setting}")
        }
        Error::PermissionDenied { .. } => format!(
            "access denied; check {credential_settings}, and that they allow reading, writing, \
             listing and deleting objects"
        ),
        Error::Unavailable { .. } if with_sources(&error).contains("certificate") => format!(
            "cannot verify the server certificate; install its CA, point SSL_CERT_FILE at it, or \
             check {endpoint_setting}"
        ),
        Error::Unavailable { .. } | Error::Throttled { .. } => format!(
            "no valid response; check {endpoint_setting}, and that the service is reachable"
        ),
        _ => return error,
    };
    Error::misconfigured(
        format!("storage.{}", profile.driver),
        reason,
        Some(error.into()),
    )
}
