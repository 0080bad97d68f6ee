//! `Range` requests for blobs (RFC 9110, section 14).

use std::ops::Range;

use actix_web::http::header::CONTENT_TYPE;
use actix_web::{HttpResponse, HttpResponseBuilder};
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, TryFutureExt, TryStreamExt, stream};
use roadstead_base::error::RegistryError;
use roadstead_storage::BlobReader;
use tokio::sync::OwnedSemaphorePermit;
use uuid::Uuid;

use crate::limits::{QUOTED_MAX, RANGES_MAX, RANGES_OPEN_MAX};
use crate::response::StreamedBlob;

type Opening = BoxFuture<'static, roadstead_storage::Result<BlobReader>>;

/// Returns the satisfiable ranges of a blob of `size` bytes, in request order. An empty list means
/// the whole blob.
///
/// The header is ignored if it has another unit or too many ranges, or requests more bytes than the
/// blob has.
pub(super) fn parse(header: &str, size: u64) -> Result<Vec<Range<u64>>, RegistryError> {
    let refused = || RegistryError::RangeUnsatisfiable {
        range: header.chars().take(QUOTED_MAX).collect(),
        size,
    };
    let set = match header.trim().split_once('=') {
        Some((unit, set)) if unit.eq_ignore_ascii_case("bytes") => set,
        _ => return Ok(Vec::new()),
    };
    let items = set.split(',').filter(|item| !item.trim().is_empty());
    if !(1..=RANGES_MAX).contains(&items.clone().count()) {
        return Ok(Vec::new());
    }
    let ranges: Option<Vec<_>> = items.map(|item| parse_one(item, size)).collect();
    let mut ranges = ranges.ok_or_else(refused)?;
    ranges.retain(|range| !range.is_empty());
    if ranges.is_empty() {
        return Err(refused());
    }
    let left = ranges.iter().try_fold(size, |left, range| {
        left.checked_sub(range.end - range.start)
    });
    Ok(if left.is_some() { ranges } else { Vec::new() })
}

/// Parses one range. Returns `None` if it is malformed, and an empty range if it is unsatisfiable.
fn parse_one(text: &str, size: u64) -> Option<Range<u64>> {
    // A number too large for 64 bits is past the end of every blob.
    let number = |text: &str| {
        let is_number = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
        is_number.then(|| text.parse().unwrap_or(u64::MAX))
    };
    let (first, last) = text.split_once('-')?;
    match (first.trim(), last.trim()) {
        ("", suffix) => Some(size.saturating_sub(number(suffix)?)..size),
        (first, "") => Some(number(first)?..size),
        (first, last) => {
            let (first, last) = (number(first)?, number(last)?);
            (first <= last).then(|| first..last.saturating_add(1).min(size))
        }
    }
}

/// Builds a `multipart/byteranges` response. Only the next few parts are opened ahead of the client.
pub(super) fn multipart(
    mut response: HttpResponseBuilder,
    size: u64,
    parts: impl Iterator<Item = (Range<u64>, Opening)>,
    slot: Option<OwnedSemaphorePermit>,
) -> HttpResponse {
    let boundary = Uuid::new_v4().simple();
    let text = |text: String| stream::iter([Ok(Bytes::from(text))]);
    let end = format!("--{boundary}--\r\n");
    let (mut length, mut opening) = (end.len() as u64, Vec::new());
    for (range, reader) in parts {
        let (first, last) = (range.start, range.end - 1);
        let head = format!(
            "--{boundary}\r\nContent-Range: bytes {first}-{last}/{size}\r\n\
             Content-Type: application/octet-stream\r\n\r\n"
        );
        length += head.len() as u64 + (range.end - range.start) + 2;
        opening.push(
            reader
                .map_ok(move |reader| {
                    let content = text(head).chain(reader.into_chunks());
                    content.chain(text("\r\n".to_owned())).boxed()
                })
                .boxed(),
        );
    }
    let parts = stream::iter(opening).buffered(RANGES_OPEN_MAX);
    let chunks = parts.try_flatten().chain(text(end)).boxed();
    response
        .insert_header((
            CONTENT_TYPE,
            format!("multipart/byteranges; boundary={boundary}"),
        ))
        .body(StreamedBlob::new(length, chunks, slot))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_follow_the_rfc() {
        for (header, expected) in [
            ("bytes=0-9", "[0..10]"),
            ("bytes=90-200", "[90..100]"),
            ("bytes=90-", "[90..100]"),
            ("bytes=-10", "[90..100]"),
            ("bytes=-200", "[0..100]"),
            ("bytes=0-99999999999999999999999", "[0..100]"),
            ("Bytes=99-99", "[99..100]"),
            ("bytes=5-6, 0-1,", "[5..7, 0..2]"),
            ("bytes=0-1,500-600", "[0..2]"),
            ("bytes=0-60,40-99", "[]"),
            ("items=0-1", "[]"),
        ] {
            assert_eq!(
                format!("{:?}", parse(header, 100).unwrap()),
                expected,
                "{header}"
            );
        }
        for set in [
            "500-0",
            "100-",
            "100-200,300-",
            "-0",
            "-",
            "a-b",
            "5",
            "0-1,x",
        ] {
            assert!(parse(&format!("bytes={set}"), 100).is_err(), "{set}");
        }
    }

    #[test]
    fn the_number_of_ranges_is_bounded() {
        let count = |ranges| {
            parse(&format!("bytes={}", "0-0,".repeat(ranges)), u64::MAX)
                .unwrap()
                .len()
        };
        assert_eq!((count(RANGES_MAX), count(RANGES_MAX + 1)), (RANGES_MAX, 0));
    }
}
