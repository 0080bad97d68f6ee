//! Takes the predicate out of an in-toto statement, which may be in a DSSE envelope, which may be in
//! a Sigstore bundle. No signature is checked.

use std::borrow::Cow;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE};
use bytes::Bytes;
use serde::Deserialize;
use serde::de::IgnoredAny;

/// A JSON string, which is copied only if it has escapes.
#[derive(Deserialize)]
struct Quoted<'a>(#[serde(borrow)] Cow<'a, str>);

/// Returns the predicate byte for byte, or `None` if the file is no attestation.
pub(super) fn predicate(file: Bytes) -> Option<Bytes> {
    let statement = statement(file)?;
    let predicate = field(&statement, "predicate")?;
    // `cosign attest --type spdx` stores the file as a string.
    if predicate.starts_with(b"\"") {
        let text: String = serde_json::from_slice(predicate).ok()?;
        return Some(text.into());
    }
    Some(statement.slice_ref(predicate))
}

fn statement(file: Bytes) -> Option<Bytes> {
    if field(&file, "_type").is_some() {
        return Some(file);
    }
    let envelope = field(&file, "dsseEnvelope").unwrap_or(&file);
    let Quoted(payload) = serde_json::from_slice(field(envelope, "payload")?).ok()?;
    // DSSE permits both alphabets.
    let decoded = STANDARD.decode(payload.as_bytes());
    let decoded = decoded.or_else(|_| URL_SAFE.decode(payload.as_bytes()));
    Some(decoded.ok()?.into())
}

/// Returns the JSON text of a field of an object.
fn field<'a>(object: &'a [u8], name: &str) -> Option<&'a [u8]> {
    let wanted = format!("\"{name}\"");
    let mut fields = object.trim_ascii_start().strip_prefix(b"{")?;
    loop {
        let (key, rest) = split_value(fields)?;
        let (value, rest) = split_value(rest.strip_prefix(b":")?)?;
        if key == wanted.as_bytes() {
            return Some(value);
        }
        fields = rest.strip_prefix(b",")?;
    }
}

/// Splits text after its first JSON value.
fn split_value(text: &[u8]) -> Option<(&[u8], &[u8])> {
    let text = text.trim_ascii_start();
    let mut values = serde_json::Deserializer::from_slice(text).into_iter::<IgnoredAny>();
    values.next()?.ok()?;
    let (value, rest) = text.split_at_checked(values.byte_offset())?;
    Some((value, rest.trim_ascii_start()))
}
