//! Readers for the parameters of storage drivers and middleware.
//!
//! As in Distribution, an empty string means unset and a boolean may be quoted.

use roadstead_storage::limits::{BUFFER_BYTES_DEFAULT, PART_BYTES_MIN};
use roadstead_storage::{Buffers, ObjectKey, Secret};
use url::Url;

use super::limits::S3_ROOT_BYTES_MAX;
use super::reader::{Expected, Section, expected};
use super::schema::Key;
use super::size;
use super::tree::{Kind, Scalar, Value};

pub(super) const CHUNK_SIZE: Key = Key::size(
    "chunksize",
    "Size of an upload's first parts, up to `1GiB`. Raised to at least `5MiB`.",
);
pub(super) const BUFFER_MEMORY: Key = Key::size(
    "buffermemory",
    "Memory for all uploads on a node. At least twice `chunksize`.",
)
.default("256MiB");

const STRING: Expected = expected("a string", "`\"value\"`");
pub(super) const ENDPOINT: Expected = expected(
    "an http or https URL without credentials or a query",
    "https://s3.example.com",
);
pub(super) const ROOT: Expected = expected(
    "a key prefix of at most 512 bytes without empty or dot segments",
    "registry/blobs",
);

/// Reads an endpoint URL. As in Distribution, `is_secure` selects the scheme if the value has none.
pub(super) fn address(
    section: &mut Section<'_>,
    key: &'static str,
    is_secure: bool,
) -> Option<Url> {
    let written = text(section, key, ENDPOINT)?;
    if written.contains('@') {
        // The value may contain a password, so it is not shown.
        let path = section.name(key);
        report_error(
            section,
            key,
            format!("{path} must not contain a user name or password"),
        );
        return None;
    }
    parsed(section, key, ENDPOINT, |text| {
        let scheme = if is_secure { "https" } else { "http" };
        let url = if text.contains("://") {
            Url::parse(text)
        } else {
            Url::parse(&format!("{scheme}://{text}"))
        };
        let is_plain = |url: &Url| {
            matches!(url.scheme(), "http" | "https")
                && url.has_host()
                && url.query().is_none()
                && url.fragment().is_none()
        };
        url.ok().filter(is_plain)
    })
}

pub(super) fn name(text: &str) -> Option<String> {
    let fits = |byte: u8| byte.is_ascii_graphic();
    text.bytes().all(fits).then(|| text.to_owned())
}

pub(super) fn printable(text: &str) -> Option<String> {
    let fits = |byte: u8| byte.is_ascii_graphic() || byte == b' ';
    text.bytes().all(fits).then(|| text.to_owned())
}

pub(super) fn root(text: &str) -> Option<String> {
    let root = text.trim_matches('/');
    let fits = root.is_empty() || ObjectKey::parse(root).is_ok();
    (fits && root.len() <= S3_ROOT_BYTES_MAX).then(|| root.to_owned())
}

/// Reads a scalar as literal text, because `refuse` can also be a region name. As in Distribution, an
/// empty string means unset, since templates write one for unset values.
pub(super) fn text(
    section: &mut Section<'_>,
    key: &'static str,
    wanted: Expected,
) -> Option<String> {
    let node = section.node(key)?;
    match &node.value {
        Value::Scalar(Scalar { text, .. }) => Some(text.clone()).filter(|text| !text.is_empty()),
        Value::Null | Value::List(_) | Value::Map(_) => {
            section.refuse(node, key, wanted);
            None
        }
    }
}

pub(super) fn parsed<T>(
    section: &mut Section<'_>,
    key: &'static str,
    wanted: Expected,
    parse: impl FnOnce(&str) -> Option<T>,
) -> Option<T> {
    let parsed = parse(&text(section, key, wanted)?);
    if parsed.is_none()
        && let Some(node) = section.node(key)
    {
        section.refuse(node, key, wanted);
    }
    parsed
}

/// Reads a boolean, which Distribution's drivers also accept in quotes.
pub(super) fn flag(section: &mut Section<'_>, key: &'static str, default: bool) -> bool {
    let Some(node) = section.node(key) else {
        return default;
    };
    match &node.value {
        Value::Scalar(Scalar {
            kind: Kind::Boolean(value),
            ..
        }) => *value,
        Value::Scalar(Scalar { text, .. }) if text.is_empty() => default,
        Value::Scalar(Scalar { text, .. }) if text.eq_ignore_ascii_case("true") => true,
        Value::Scalar(Scalar { text, .. }) if text.eq_ignore_ascii_case("false") => false,
        Value::Null | Value::Scalar(_) | Value::List(_) | Value::Map(_) => {
            section.refuse(node, key, expected("true or false", "true"));
            default
        }
    }
}

pub(super) fn report_error(section: &mut Section<'_>, key: &'static str, message: String) {
    let node = section.node(key);
    let origin = node.map_or(section.origin(), |node| &node.origin);
    section.report().error(origin, message);
}

pub(super) fn warn(section: &mut Section<'_>, key: &'static str, message: String) {
    let node = section.node(key);
    let origin = node.map_or(section.origin(), |node| &node.origin);
    section.report().warn(origin, message);
}

pub(super) fn optional(section: &mut Section<'_>, key: &'static str) -> Option<String> {
    text(section, key, STRING)
}

/// Reads a required string. If it is unset, reports an error and returns a placeholder.
pub(super) fn required(section: &mut Section<'_>, key: &'static str) -> String {
    optional(section, key).unwrap_or_else(|| {
        report_error(section, key, format!("{} is required", section.name(key)));
        String::new()
    })
}

pub(super) fn required_address(section: &mut Section<'_>, key: &'static str) -> Option<Url> {
    required(section, key);
    address(section, key, true)
}

/// Reads a password, without the line break that often ends a secret file.
pub(super) fn password(section: &mut Section<'_>, key: &'static str) -> Secret {
    Secret::new(required(section, key).trim_end_matches(['\r', '\n']))
}

/// Reads the name of a bucket or container.
pub(super) fn container(section: &mut Section<'_>, key: &'static str) -> String {
    required(section, key);
    let parse = |text: &str| root(text).filter(|name| !name.is_empty() && !name.contains('/'));
    parsed(
        section,
        key,
        expected("a name without slashes", "registry"),
        parse,
    )
    .unwrap_or_default()
}

/// Reads `chunksize` and `buffermemory`. Distribution allows chunks below the minimum part size, so
/// they are raised to it.
pub(super) fn buffers(section: &mut Section<'_>, default_chunk_bytes: u64) -> Buffers {
    let parse = |text: &str| size::bytes(text).filter(|bytes| *bytes <= 1 << 30);
    let chunk = parsed(
        section,
        "chunksize",
        expected("a size up to 1GiB", "16MiB"),
        parse,
    );
    let chunk_bytes = chunk.unwrap_or(default_chunk_bytes).max(PART_BYTES_MIN);
    let parse = |text: &str| size::bytes(text).filter(|bytes| *bytes >= 2 * chunk_bytes);
    let wanted = expected("a size of at least twice the chunksize", "256MiB");
    let total = parsed(section, "buffermemory", wanted, parse);
    let total_bytes = total.unwrap_or(BUFFER_BYTES_DEFAULT.max(2 * chunk_bytes));
    Buffers {
        chunk_bytes,
        total_bytes,
    }
}
