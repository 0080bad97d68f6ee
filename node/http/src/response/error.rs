//! Converts the errors of the registry API to HTTP responses, with their codes and statuses.
//!
//! Clients never see the cause of an error. It is logged once, here.

use actix_web::body::BoxBody;
use actix_web::http::StatusCode;
use actix_web::http::header::{ALLOW, CONTENT_RANGE, RANGE, RETRY_AFTER};
use actix_web::{HttpRequest, HttpResponse};
use roadstead_base::error::RegistryError;
use roadstead_base::net::agent::Product;
use roadstead_proto::ErrorCode;
use serde_json::{Value, json};

use super::range_of;
use crate::limits::{RETRY_AFTER_SECONDS, SCAN_RETRY_AFTER_SECONDS};
use crate::request::agent;

/// Returns the error code from the OCI distribution specification.
fn code(error: &RegistryError) -> ErrorCode {
    use RegistryError as E;
    match error {
        E::PathUnknown(_) | E::NameUnknown(_) => ErrorCode::NameUnknown,
        E::NameInvalid(_) => ErrorCode::NameInvalid,
        E::TagInvalid(_) => ErrorCode::TagInvalid,
        E::DigestInvalid(_) | E::DigestMismatch { .. } | E::ParameterMissing(_) => {
            ErrorCode::DigestInvalid
        }
        E::PageInvalid { .. } => ErrorCode::PaginationNumberInvalid,
        E::BlobUnknown(_) => ErrorCode::BlobUnknown,
        E::ManifestUnknown(_) | E::TagUnknown(_) => ErrorCode::ManifestUnknown,
        E::UploadUnknown(_) => ErrorCode::BlobUploadUnknown,
        E::RangeUnsatisfiable { .. } | E::RangeOutOfOrder { .. } => ErrorCode::RangeInvalid,
        E::RangeInvalid(_) | E::BodyBroken | E::BodySlow => ErrorCode::BlobUploadInvalid,
        E::SizeMismatch { .. } => ErrorCode::SizeInvalid,
        E::ManifestInvalid(_)
        | E::ManifestForbidden(_)
        | E::ManifestBroken
        | E::ManifestSlow
        | E::ManifestTooLarge
        | E::ManifestTooComplex => ErrorCode::ManifestInvalid,
        E::ManifestBlobsUnknown(_) => ErrorCode::ManifestBlobUnknown,
        E::MethodUnknown { .. }
        | E::StillReferenced { .. }
        | E::DeleteDisabled
        | E::ReadOnly
        | E::CacheReadOnly
        | E::TooManyTags(_) => ErrorCode::Unsupported,
        E::Denied(_) => ErrorCode::Denied,
        E::TooMany(_) | E::UpstreamThrottled(_) => ErrorCode::TooManyRequests,
        E::Deleting
        | E::UploadMoving
        | E::Unhealthy
        | E::Draining
        | E::Waiting
        | E::Importing
        | E::Short(_)
        | E::StoreChanged
        | E::CollectionStopped(_)
        | E::NoSpace(_)
        | E::StoreRefuses(_)
        | E::Crowded(_)
        | E::Unavailable { .. } => ErrorCode::Unavailable,
        E::BlobDamaged { .. } | E::Internal(_) => ErrorCode::Unknown,
    }
}

fn status(error: &RegistryError) -> StatusCode {
    use RegistryError as E;
    match error {
        E::PathUnknown(_)
        | E::NameUnknown(_)
        | E::BlobUnknown(_)
        | E::ManifestUnknown(_)
        | E::TagUnknown(_)
        | E::UploadUnknown(_)
        | E::ManifestBlobsUnknown(_) => StatusCode::NOT_FOUND,
        E::NameInvalid(_)
        | E::TagInvalid(_)
        | E::DigestInvalid(_)
        | E::ParameterMissing(_)
        | E::PageInvalid { .. }
        | E::SizeMismatch { .. }
        | E::DigestMismatch { .. }
        | E::RangeInvalid(_)
        | E::BodyBroken
        | E::ManifestBroken
        | E::ManifestInvalid(_)
        | E::ManifestForbidden(_) => StatusCode::BAD_REQUEST,
        E::BodySlow | E::ManifestSlow => StatusCode::REQUEST_TIMEOUT,
        // end-7: an oversized manifest gets 413, and too many tags get 414.
        E::ManifestTooLarge | E::ManifestTooComplex => StatusCode::PAYLOAD_TOO_LARGE,
        E::TooManyTags(_) => StatusCode::URI_TOO_LONG,
        E::RangeUnsatisfiable { .. } | E::RangeOutOfOrder { .. } => {
            StatusCode::RANGE_NOT_SATISFIABLE
        }
        E::MethodUnknown { .. }
        | E::StillReferenced { .. }
        | E::DeleteDisabled
        | E::ReadOnly
        | E::CacheReadOnly => StatusCode::METHOD_NOT_ALLOWED,
        E::Denied(_) => StatusCode::FORBIDDEN,
        E::TooMany(_) | E::UpstreamThrottled(_) => StatusCode::TOO_MANY_REQUESTS,
        E::Deleting
        | E::UploadMoving
        | E::Unhealthy
        | E::Draining
        | E::Waiting
        | E::Importing
        | E::Short(_)
        | E::StoreChanged
        | E::CollectionStopped(_)
        | E::NoSpace(_)
        | E::StoreRefuses(_)
        | E::Crowded(_)
        | E::Unavailable { .. } => StatusCode::SERVICE_UNAVAILABLE,
        E::BlobDamaged { .. } | E::Internal(_) => StatusCode::INTERNAL_SERVER_ERROR,
    }
}

/// Returns the machine-readable `detail` field of the error response.
fn detail(error: &RegistryError) -> Value {
    use RegistryError as E;
    match error {
        E::NameUnknown(name) => json!({ "name": name.as_str() }),
        E::BlobUnknown(digest) | E::BlobDamaged { digest, .. } => json!({ "digest": digest }),
        E::ManifestUnknown(reference) => json!({ "reference": reference }),
        E::TagUnknown(tag) => json!({ "tag": tag }),
        E::UploadUnknown(upload) => json!({ "upload": upload }),
        E::RangeUnsatisfiable { range, size } => json!({ "range": range, "size": size }),
        E::RangeOutOfOrder { found, offset } => json!({ "start": found, "offset": offset }),
        E::SizeMismatch { expected, actual } => json!({ "expected": expected, "actual": actual }),
        E::DigestMismatch { expected, actual } => {
            json!({ "expected": expected, "actual": actual })
        }
        E::ManifestBlobsUnknown(digests) => {
            json!(
                digests
                    .iter()
                    .map(|digest| json!({ "digest": digest }))
                    .collect::<Vec<_>>()
            )
        }
        E::StillReferenced { digest, manifests } => {
            json!({ "digest": digest, "manifests": manifests })
        }
        E::PageInvalid { found, max } => json!({ "n": found, "max": max }),
        _ => Value::Null,
    }
}

/// Returns the status of a health report.
pub(crate) fn status_of_health(is_healthy: bool) -> StatusCode {
    if is_healthy {
        StatusCode::OK
    } else {
        status(&RegistryError::Unhealthy)
    }
}

/// An error that has a response in the format of the registry API.
pub trait Respond {
    fn status_code(&self) -> StatusCode;

    /// Builds the response, and logs the cause that it omits.
    fn error_response(&self) -> HttpResponse<BoxBody>;
}

impl Respond for RegistryError {
    fn status_code(&self) -> StatusCode {
        status(self)
    }

    fn error_response(&self) -> HttpResponse<BoxBody> {
        log(self);
        let mut response = HttpResponse::build(status(self));
        match self {
            Self::MethodUnknown { allowed, .. } => {
                response.insert_header((ALLOW, *allowed));
            }
            Self::RangeUnsatisfiable { size, .. } => {
                response.insert_header((CONTENT_RANGE, format!("bytes */{size}")));
            }
            Self::RangeOutOfOrder { offset, .. } => {
                response.insert_header((RANGE, range_of(*offset)));
            }
            _ => {}
        }
        if let Self::UpstreamThrottled(seconds) = self {
            response.insert_header((RETRY_AFTER, *seconds));
        } else if matches!(
            code(self),
            ErrorCode::Unavailable | ErrorCode::TooManyRequests
        ) {
            response.insert_header((RETRY_AFTER, RETRY_AFTER_SECONDS));
        }
        response.json(document(code(self), &self.to_string(), &detail(self)))
    }
}

fn document(code: ErrorCode, message: &str, detail: &Value) -> Value {
    json!({ "errors": [{ "code": code.as_str(), "message": message, "detail": detail }] })
}

/// The response for an image that waits for its scan. Clients retry a 429 and show its message.
/// Another Roadstead would pause all its requests instead, so it gets an error for this image alone.
pub(crate) fn waiting(request: &HttpRequest, message: &str) -> HttpResponse {
    let (mut response, code) = if agent::of(request).is_copier() {
        (HttpResponse::Forbidden(), ErrorCode::Denied)
    } else if agent::of(request).product == Product::Cache {
        (HttpResponse::ServiceUnavailable(), ErrorCode::Unavailable)
    } else {
        let mut response = HttpResponse::TooManyRequests();
        response.insert_header((RETRY_AFTER, SCAN_RETRY_AFTER_SECONDS));
        (response, ErrorCode::TooManyRequests)
    };
    tracing::info!(%code, "{message}");
    let mut response = response.json(document(code, message, &Value::Null));
    super::reason_phrase::explain(request, &mut response, message);
    response
}

/// The response to a `GET` for the manifest of a platform that this site does not copy.
pub(crate) fn not_copied(request: &HttpRequest, platforms: &str) -> HttpResponse {
    let mut message = format!(
        "this site does not copy the platform {platforms} of this image; pull it from the source, or \
         ask an administrator to copy that platform too"
    );
    let (mut response, code) = if agent::of(request).hides_not_found {
        message += ". If ctr reads it only for its metadata, pass --skip-metadata";
        (HttpResponse::Forbidden(), ErrorCode::Denied)
    } else {
        (HttpResponse::NotFound(), ErrorCode::ManifestUnknown)
    };
    tracing::info!(%code, "{message}");
    response.json(document(code, &message, &Value::Null))
}

/// Reports that an upstream is unavailable, without asking the client to wait.
pub(crate) fn bad_gateway(error: &RegistryError) -> HttpResponse {
    log(error);
    HttpResponse::BadGateway().json(document(code(error), &error.to_string(), &Value::Null))
}

/// The response of a sick node to the readiness probe. Anyone can request it, so it omits the cause.
pub(crate) fn sick(condition: &str) -> HttpResponse {
    let message = format!(
        "the node is sick ({condition}); send requests to another node, and run `roadstead doctor`"
    );
    HttpResponse::ServiceUnavailable().json(document(
        ErrorCode::Unavailable,
        &message,
        &Value::Null,
    ))
}

/// Logs an error once, where it is handled, under the request ID. Client errors are logged at info
/// level and server errors at error level.
fn log(error: &RegistryError) {
    if matches!(error, RegistryError::Waiting) {
        // The log already reports what the node is waiting for, so skip the requests refused
        // meanwhile.
        return;
    }
    let mut causes = String::new();
    let mut cause = std::error::Error::source(error);
    while let Some(source) = cause {
        let text = source.to_string();
        // Some messages already include their cause.
        if !error.to_string().contains(&text) {
            causes.push_str(": ");
            causes.push_str(&text);
        }
        cause = source.source();
    }
    // These conditions are logged once when they begin, not as an error for every request.
    let is_known = matches!(
        error,
        RegistryError::Short(_)
            | RegistryError::StoreChanged
            | RegistryError::Draining
            | RegistryError::Importing
    );
    if status(error).is_server_error() && !is_known {
        tracing::error!(code = %code(error), "{error}{causes}");
    } else {
        tracing::info!(code = %code(error), "{error}{causes}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn digest() -> roadstead_proto::Digest {
        roadstead_proto::Algorithm::Sha256.digest(b"")
    }

    #[test]
    fn errors_have_the_right_status_and_name_their_subject() {
        for (error, expected, named) in [
            (RegistryError::BlobUnknown(digest()), 404, "sha256:e3b0"),
            (RegistryError::ManifestUnknown("v1".to_owned()), 404, "v1"),
            (RegistryError::UploadUnknown("u".to_owned()), 404, "`u`"),
            (
                RegistryError::RangeOutOfOrder {
                    found: 5,
                    offset: 3,
                },
                416,
                "at 3",
            ),
            (RegistryError::ManifestTooLarge, 413, "4194304"),
            (RegistryError::TooManyTags(65), 414, "65"),
            (RegistryError::TooMany("uploads"), 429, "uploads"),
            (RegistryError::Deleting, 503, "deletion"),
            (RegistryError::Crowded("secret".into()), 503, "memory"),
            (RegistryError::Waiting, 503, "cluster"),
            (RegistryError::ReadOnly, 405, "read-only"),
            (RegistryError::internal("secret"), 500, "log"),
        ] {
            let text = error.to_string();
            assert_eq!(error.status_code().as_u16(), expected, "{text}");
            assert!(text.contains(named), "{text}");
            assert!(!text.contains("secret"), "a cause is not for clients");
        }
    }

    #[test]
    fn retryable_errors_set_retry_after() {
        for error in [
            RegistryError::TooMany("uploads"),
            RegistryError::Crowded("secret".into()),
            RegistryError::UploadMoving,
        ] {
            assert!(error.error_response().headers().contains_key(RETRY_AFTER));
        }
    }

    #[test]
    fn store_errors_never_map_to_not_found() {
        use roadstead_storage::Error as E;
        let (subject, key) = (|| "read x".to_owned(), "x".to_owned());
        let source = || "secret".into();
        for (error, expected) in [
            (
                E::Unavailable {
                    subject: subject(),
                    source: source(),
                },
                503,
            ),
            (
                E::PermissionDenied {
                    subject: subject(),
                    source: source(),
                },
                503,
            ),
            (
                E::NoSpace {
                    subject: subject(),
                    source: source(),
                },
                503,
            ),
            (E::Busy { key: key.clone() }, 503),
            (E::Sealed { key }, 500),
            (E::Stopped { subject: subject() }, 500),
            (
                E::NotFound {
                    subject: subject(),
                    source: None,
                },
                500,
            ),
        ] {
            let kind = error.kind();
            let error = RegistryError::store(error);
            assert_eq!(error.status_code().as_u16(), expected, "{kind}");
            assert!(!error.to_string().contains("secret"), "{kind}");
            let has_retry_after = error.error_response().headers().contains_key(RETRY_AFTER);
            assert_eq!(has_retry_after, expected == 503, "{kind}");
        }
    }
}
