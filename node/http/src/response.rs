//! Common response headers, and response bodies of known length.

pub(crate) mod error;
pub(crate) mod reason_phrase;

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use actix_web::HttpResponse;
use actix_web::body::{BodySize, BoxBody, MessageBody};
use actix_web::http::header::{HeaderName, HeaderValue, WARNING};
use bytes::Bytes;
use futures::stream::BoxStream;
use roadstead_base::error::RegistryError;
use roadstead_storage::Error as StorageError;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::limits::RESPONSE_PIECE_BYTES;

/// The digest of the returned content (end-2, end-3).
pub(crate) const CONTENT_DIGEST: HeaderName = HeaderName::from_static("docker-content-digest");
/// The upload ID, in the header that Docker clients expect.
pub(crate) const UPLOAD_UUID: HeaderName = HeaderName::from_static("docker-upload-uuid");
/// The digest of a pushed manifest's subject (end-7).
pub(crate) const OCI_SUBJECT: HeaderName = HeaderName::from_static("oci-subject");
/// A tag that was set (end-7b).
pub(crate) const OCI_TAG: HeaderName = HeaderName::from_static("oci-tag");
/// The filters that were applied to a referrers response (end-12b).
pub(crate) const OCI_FILTERS: HeaderName = HeaderName::from_static("oci-filters-applied");
/// The version of the registry API.
pub(crate) const API_VERSION: (HeaderName, HeaderValue) = (
    HeaderName::from_static("docker-distribution-api-version"),
    HeaderValue::from_static("registry/2.0"),
);
/// The ID that identifies the request in the log.
pub(crate) const REQUEST_ID: HeaderName = HeaderName::from_static("x-request-id");

/// `Cache-Control` for content addressed by digest, which never changes. It omits `public`, because
/// a proxy may restrict access.
pub(crate) const IMMUTABLE: &str = "max-age=31536000, immutable";
/// `Cache-Control` for a tag, which can move at any time.
pub const NO_CACHE: &str = "no-cache";

/// The warning for a tag that was read without quorum (section "Warnings" of the specification).
pub(crate) const STALE_WARNING: (HeaderName, HeaderValue) = (
    WARNING,
    HeaderValue::from_static("299 - \"no quorum: the tag may be stale\""),
);

/// Returns the `Range` of an upload: the first and last byte received. An empty upload is `0-0` by
/// Docker's convention, which clients rely on.
pub(crate) fn range_of(offset: u64) -> String {
    format!("0-{}", offset.saturating_sub(1))
}

/// Returns the entity tag for a digest.
pub fn etag_of(digest: &str) -> String {
    format!("\"{digest}\"")
}

/// Returns whether an `If-None-Match` or `If-Range` header matches the digest.
pub fn etag_matches(header: Option<&HeaderValue>, digest: &str) -> bool {
    let Some(text) = header.and_then(|value| value.to_str().ok()) else {
        return false;
    };
    text.split(',').map(str::trim).any(|tag| {
        // Use weak comparison. Distribution also accepts the digest without quotes.
        let tag = tag.strip_prefix("W/").unwrap_or(tag);
        tag == "*" || tag.trim_matches('"') == digest
    })
}

/// A body of known length that is streamed from the object store. A read error or a premature end
/// aborts the connection, because the length has already been sent.
pub(crate) struct StreamedBlob {
    length: u64,
    left: u64,
    chunks: BoxStream<'static, Result<Bytes, StorageError>>,
    _permit: Option<OwnedSemaphorePermit>,
}

impl StreamedBlob {
    /// Creates a body that holds `permit` until the client has received the last chunk or
    /// disconnected.
    pub(crate) fn new(
        length: u64,
        chunks: BoxStream<'static, Result<Bytes, StorageError>>,
        permit: Option<OwnedSemaphorePermit>,
    ) -> Self {
        Self {
            length,
            left: length,
            chunks,
            _permit: permit,
        }
    }

    /// Checks the streamed bytes against the declared length. Otherwise HTTP/2 would end a
    /// truncated response as if it were complete.
    fn checked(
        &mut self,
        found: Option<Result<Bytes, StorageError>>,
    ) -> Option<Result<Bytes, StorageError>> {
        let (left, length) = (std::mem::take(&mut self.left), self.length);
        let reason = match &found {
            Some(Ok(chunk)) => match left.checked_sub(chunk.len() as u64) {
                Some(left) => {
                    self.left = left;
                    return found;
                }
                None => format!("the object is longer than {length} bytes"),
            },
            None if left > 0 => format!("the object is missing {left} of {length} bytes"),
            None | Some(Err(_)) => return found,
        };
        let subject = "read an object".to_owned();
        Some(Err(StorageError::Corrupt { subject, reason }))
    }
}

impl MessageBody for StreamedBlob {
    type Error = StorageError;

    fn size(&self) -> BodySize {
        BodySize::Sized(self.length)
    }

    fn poll_next(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Bytes, StorageError>>> {
        let found = ready!(self.chunks.as_mut().poll_next(context));
        let checked = self.checked(found);
        if let Some(Err(error)) = &checked {
            tracing::error!(%error, "blob read failed during the response");
        }
        Poll::Ready(checked)
    }
}

/// A large in-memory response body that is sent in pieces. It holds its memory permit until the
/// client has read all pieces but the last.
pub(crate) struct LargeBody {
    length: u64,
    rest: Bytes,
    _permit: OwnedSemaphorePermit,
}

impl LargeBody {
    /// Creates a body. `permits` must hold one permit for each byte of `body`.
    pub(crate) fn new(body: Bytes, permits: OwnedSemaphorePermit) -> Self {
        Self {
            length: body.len() as u64,
            rest: body,
            _permit: permits,
        }
    }
}

impl MessageBody for LargeBody {
    type Error = std::convert::Infallible;

    fn size(&self) -> BodySize {
        BodySize::Sized(self.length)
    }

    fn poll_next(
        mut self: Pin<&mut Self>,
        _context: &mut Context<'_>,
    ) -> Poll<Option<Result<Bytes, Self::Error>>> {
        let length = self.rest.len().min(RESPONSE_PIECE_BYTES);
        let piece = self.rest.split_to(length);
        Poll::Ready((!piece.is_empty()).then_some(Ok(piece)))
    }
}

/// Converts a large in-memory response to one that is sent in pieces. Fails if the memory budget is
/// exhausted.
pub(crate) fn in_pieces(
    response: HttpResponse,
    permits: &Arc<Semaphore>,
) -> Result<HttpResponse, RegistryError> {
    if !matches!(response.body().size(), BodySize::Sized(size) if size > RESPONSE_PIECE_BYTES as u64)
    {
        return Ok(response);
    }
    let (head, body) = response.into_parts();
    let body = match body.try_into_bytes() {
        Ok(bytes) => {
            let length = u32::try_from(bytes.len()).unwrap_or(u32::MAX);
            let permits = Arc::clone(permits).try_acquire_many_owned(length);
            let permits = permits.map_err(|_full| RegistryError::TooMany("large answers"))?;
            BoxBody::new(LargeBody::new(bytes, permits))
        }
        // The body is already streamed, or is only a length.
        Err(body) => body,
    };
    Ok(head.set_body(body))
}

/// An empty body that reports the length of the content, for `HEAD` responses.
pub(crate) struct LengthOnly(pub(crate) u64);

impl MessageBody for LengthOnly {
    type Error = std::convert::Infallible;

    fn size(&self) -> BodySize {
        BodySize::Sized(self.0)
    }

    fn poll_next(
        self: Pin<&mut Self>,
        _context: &mut Context<'_>,
    ) -> Poll<Option<Result<Bytes, Self::Error>>> {
        Poll::Ready(None)
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use futures::{StreamExt, stream};

    use super::*;

    #[test]
    fn ranges_follow_dockers_convention() {
        assert_eq!(
            (range_of(0), range_of(1), range_of(10)),
            ("0-0".into(), "0-0".into(), "0-9".into())
        );
    }

    #[test]
    fn streamed_body_fails_on_a_length_mismatch() {
        let polled = |length, chunks: &[&'static [u8]]| {
            let chunks: Vec<_> = chunks
                .iter()
                .map(|chunk| Ok(Bytes::from_static(chunk)))
                .collect();
            let mut body = Box::pin(StreamedBlob::new(
                length,
                stream::iter(chunks).boxed(),
                None,
            ));
            let mut found = Vec::new();
            let mut context = Context::from_waker(Waker::noop());
            while let Poll::Ready(Some(chunk)) = body.as_mut().poll_next(&mut context) {
                found.push(chunk.map_err(|error| error.to_string()));
            }
            found
        };
        let is_whole = |found: &[Result<Bytes, String>]| found.iter().all(Result::is_ok);
        assert!(is_whole(&polled(0, &[])));
        assert!(is_whole(&polled(5, &[b"abc", b"", b"de"])));
        for (length, chunks, expected) in [
            (6, &[b"abc".as_slice(), b"de"][..], "1 of 6 bytes"),
            (4, &[b"abc", b"de"], "longer than 4 bytes"),
            (1, &[], "1 of 1 bytes"),
        ] {
            let found = polled(length, chunks);
            let last = found.last().expect("an error");
            let error = last.as_ref().expect_err("it is not whole");
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn large_responses_are_limited_by_the_memory_budget() {
        const LARGE: usize = RESPONSE_PIECE_BYTES + 1;
        let permits = &Arc::new(Semaphore::new(LARGE));
        let respond = |length| in_pieces(HttpResponse::Ok().body(vec![b'x'; length]), permits);
        let _small = respond(RESPONSE_PIECE_BYTES).expect("it needs no room");
        assert_eq!(permits.available_permits(), LARGE);
        let large = respond(LARGE).expect("there is room");
        assert_eq!(large.body().size(), BodySize::Sized(LARGE as u64));
        assert!(matches!(respond(LARGE), Err(RegistryError::TooMany(_))));
        drop(large);
        assert_eq!(permits.available_permits(), LARGE);
    }

    #[test]
    fn entity_tags_are_compared_weakly() {
        for (header, expected) in [
            ("\"sha256:a\"", true),
            ("sha256:a", true),
            ("W/\"sha256:a\"", true),
            ("\"x\", \"sha256:a\"", true),
            ("*", true),
            ("\"sha256:b\"", false),
            ("", false),
        ] {
            let value = HeaderValue::from_str(header).unwrap();
            assert_eq!(etag_matches(Some(&value), "sha256:a"), expected, "{header}");
        }
        assert!(!etag_matches(None, "sha256:a"));
    }
}
