//! The only mapping from S3 errors to store errors.

use aws_sdk_s3::error::{ProvideErrorMetadata, SdkError};
use aws_smithy_runtime_api::client::orchestrator::HttpResponse;

use crate::error::{Cause, Error};
use crate::transport::ROUTE;

/// The error of a failed SDK request.
pub(super) type RequestError<E> = SdkError<E, HttpResponse>;

/// Returns the S3 error code, if the response has one.
pub(super) fn code<E: ProvideErrorMetadata>(error: &RequestError<E>) -> Option<&str> {
    error
        .as_service_error()
        .and_then(ProvideErrorMetadata::code)
}

/// Returns the HTTP status, if there was a response.
pub(super) fn status<E>(error: &RequestError<E>) -> Option<u16> {
    error
        .raw_response()
        .map(|response| response.status().as_u16())
}

/// Names the proxy through which the response came.
pub(super) fn route<E>(error: &RequestError<E>) -> Option<&str> {
    error.raw_response()?.headers().get(ROUTE)
}

/// Converts an S3 error. Errors without a definite meaning become [`Error::Unavailable`]: a
/// needless retry does less harm than mistaking an outage for a missing object.
pub(super) fn mapped<E>(subject: String, error: RequestError<E>) -> Error
where
    E: ProvideErrorMetadata + std::error::Error + Send + Sync + 'static,
{
    let (code, status) = (code(&error).unwrap_or_default(), status(&error));
    match (code, status) {
        // AWS may return `InvalidPart` for the retry of a completion that already succeeded.
        ("NoSuchKey" | "NoSuchUpload" | "InvalidPart", _) => Error::NotFound {
            subject,
            source: Some(cause(error)),
        },
        // versitygw returns `XAdminUserNotFound` for an unknown access key.
        ("InvalidAccessKeyId" | "XAdminUserNotFound", _) => Error::PermissionDenied {
            subject,
            source: cause(error),
        },
        ("QuotaExceeded" | "XMinioStorageFull" | "XMinioAdminBucketQuotaExceeded", _)
        | (_, Some(507)) => Error::NoSpace {
            subject,
            source: cause(error),
        },
        (_, Some(401 | 403)) => Error::PermissionDenied {
            subject,
            source: cause(error),
        },
        // MinIO returns `SlowDownRead` for an object whose checksum fails.
        (code, Some(429 | 503)) if code != "SlowDownRead" => Error::Throttled {
            subject,
            source: cause(error),
        },
        _ => Error::Unavailable {
            subject,
            source: cause(error),
        },
    }
}

/// Returns a cause with the store's error code and message, which the SDK's own message omits.
fn cause<E>(error: RequestError<E>) -> Cause
where
    E: ProvideErrorMetadata + std::error::Error + Send + Sync + 'static,
{
    let detail = error.as_service_error().map(|service| {
        let (code, message) = (service.code(), service.message());
        [code, message, route(&error)]
            .into_iter()
            .flatten()
            .filter(|text| !text.is_empty())
            .collect::<Vec<_>>()
            .join(": ")
    });
    match (detail, status(&error)) {
        (Some(detail), Some(status)) if detail.is_empty() => format!("status {status}").into(),
        (Some(detail), Some(status)) => format!("{detail} (status {status})").into(),
        _ => error.into(),
    }
}
