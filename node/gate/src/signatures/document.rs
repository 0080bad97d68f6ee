//! Recognizes the files of an attachment by parsing all of their content.
//!
//! A prefix proves nothing: a zstd stream can start with `[`, and a ZIP archive is read from its end.

use std::ops::Range;

use coset::cbor::Value as Cbor;
use coset::cbor::de::from_reader_with_recursion_limit;
use quick_xml::Reader;
use quick_xml::events::Event;
use roadstead_config::text::{decode, unmarked_bytes};
use serde::de::IgnoredAny;

use super::limits::{CBOR_DEPTH_MAX, ENVELOPE_BYTES_MAX};

pub const TAR_HEADER_BYTES: usize = 512;
const TAR_CHECKSUM: Range<usize> = 148..156;
/// A tagged `COSE_Sign1` array.
const COSE_PREFIX: &[u8] = &[0xd2, 0x84];
const SPDX_PREFIX: &str = "SPDXVersion";

/// Whether a blob that starts with `head` is worth reading in full.
pub(super) fn starts_like_text(head: &[u8]) -> bool {
    let text = decode(head);
    ["{", "[", "<", SPDX_PREFIX]
        .into_iter()
        .any(|start| text.trim_start().starts_with(start))
}

/// Whether a whole blob is JSON, JSON Lines, XML, SPDX tag-value text or a COSE signature.
pub(super) fn is_document(content: &[u8]) -> bool {
    let is_parsed = match content {
        _ if content.starts_with(COSE_PREFIX) => is_cose(content),
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => is_text(decode(content).as_bytes()),
        _ => is_text(unmarked_bytes(content)),
    };
    is_parsed && !is_tar(&content[..content.len().min(TAR_HEADER_BYTES)])
}

fn is_text(text: &[u8]) -> bool {
    let text = text.trim_ascii();
    match text.first() {
        Some(b'{' | b'[') => serde_json::Deserializer::from_slice(text)
            .into_iter::<IgnoredAny>()
            .all(|value| value.is_ok()),
        // No binary format avoids all of these control characters.
        _ if text.iter().any(|byte| matches!(byte, 0..=8)) => false,
        Some(b'<') => is_xml(text),
        _ => text.starts_with(SPDX_PREFIX.as_bytes()) && is_tag_value(text),
    }
}

fn is_xml(text: &[u8]) -> bool {
    let mut reader = Reader::from_reader(text);
    let (mut depth, mut roots) = (0_usize, 0_usize);
    loop {
        match reader.read_event() {
            Ok(Event::Start(_)) => {
                roots += usize::from(depth == 0);
                depth += 1;
            }
            Ok(Event::Empty(_)) => roots += usize::from(depth == 0),
            Ok(Event::End(_)) => depth = depth.saturating_sub(1),
            Ok(Event::Text(text)) if depth == 0 && !text.trim_ascii().is_empty() => return false,
            Ok(Event::Eof) => return depth == 0 && roots == 1,
            Ok(_) => {}
            Err(_) => return false,
        }
    }
}

/// Lines of `Tag: value`. A value between `<text>` and `</text>` can span lines.
fn is_tag_value(text: &[u8]) -> bool {
    let mut is_in_text = false;
    for line in text.split(|byte| *byte == b'\n') {
        let line = String::from_utf8_lossy(line.trim_ascii());
        if is_in_text {
            is_in_text = !line.contains("</text>");
        } else if !line.is_empty() && !line.starts_with('#') {
            let is_tag = |tag: &str| tag.trim().bytes().all(|byte| byte.is_ascii_alphanumeric());
            let Some((_, value)) = line.split_once(':').filter(|(tag, _)| is_tag(tag)) else {
                return false;
            };
            is_in_text = value.contains("<text>") && !value.contains("</text>");
        }
    }
    !is_in_text
}

fn is_cose(mut content: &[u8]) -> bool {
    content.len() as u64 <= ENVELOPE_BYTES_MAX
        && from_reader_with_recursion_limit::<Cbor, _>(&mut content, CBOR_DEPTH_MAX).is_ok()
        && content.is_empty()
}

/// Whether a blob that starts with `head` is in a format that a container runtime unpacks.
pub fn is_archive(head: &[u8]) -> bool {
    let is_compressed = matches!(
        head,
        [0x1f, 0x8b, ..]
            | [b'B', b'Z', b'h', ..]
            | [0xfd, b'7', b'z', b'X', b'Z', ..]
            // zstd, and its skippable frames.
            | [0x28, 0xb5, 0x2f, 0xfd, ..]
            | [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..]
    );
    is_compressed || is_tar(&head[..head.len().min(TAR_HEADER_BYTES)])
}

/// A tar archive starts with a file name, which can be anything, so only the checksum reveals it.
fn is_tar(head: &[u8]) -> bool {
    let Some(field) = head.get(TAR_CHECKSUM) else {
        return false;
    };
    let digits = field
        .iter()
        .skip_while(|byte| matches!(**byte, 0 | b' '))
        .take_while(|byte| matches!(**byte, b'0'..=b'7'));
    let stated = digits.fold(0, |sum: i32, digit| sum * 8 + i32::from(digit - b'0'));
    let mut header = head.to_vec();
    header[TAR_CHECKSUM].fill(b' ');
    let unsigned: i32 = header.iter().map(|byte| i32::from(*byte)).sum();
    let signed: i32 = header
        .iter()
        .map(|byte| i32::from(byte.cast_signed()))
        .sum();
    stated == unsigned || stated == signed
}
