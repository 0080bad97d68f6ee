//! Configured HTTP headers, which are added to every response or sent with a health check.
//!
//! They are validated against the HTTP grammar here, so the code that sends them need not check.

use super::reader::{Section, expected};
use super::tree::{Scalar, Value};

/// A header and its values, in the letter case and order in which they were configured.
///
/// Invariant: the name is a token, and no value contains a control character other than a tab.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Header {
    /// The name of the header.
    pub(crate) name: String,
    /// The values, each sent as a separate header line.
    pub(crate) values: Vec<String>,
}

/// Reads a map of header names to lists of values. Duplicate names are rejected.
pub(super) fn read(section: &mut Section<'_>, key: &'static str) -> Vec<Header> {
    let path = section.name(key);
    let report = section.report();
    let mut headers: Vec<Header> = Vec::new();
    if let Some(node) = section.node(key)
        && matches!(node.value, Value::Scalar(_))
    {
        report.error(
            &node.origin,
            format!("{path} must be a map, for example `Name: [value]`"),
        );
        return headers;
    }
    for (name, entry) in section.names(key) {
        if !is_token(name) {
            let message = format!("{path} has an invalid header name {name:?}");
            report.error(&entry.origin, message);
            continue;
        }
        let same = |header: &&Header| header.name.eq_ignore_ascii_case(name);
        if let Some(first) = headers.iter().find(same) {
            let first = &first.name;
            let message =
                format!("{path} has both {first} and {name}; header names are case-insensitive");
            report.error(&entry.origin, message);
            continue;
        }
        let name = name.to_owned();
        let path = format!("{path}.{name}");
        let wanted = expected("a list of strings", "[nosniff]");
        let items = match &entry.node.value {
            Value::List(items) => items.as_slice(),
            Value::Null => continue,
            Value::Scalar(_) => {
                // The value may be a password, so it is not shown.
                report.error(
                    &entry.node.origin,
                    format!("{path} must be a list; put the value in brackets"),
                );
                continue;
            }
            Value::Map(_) => {
                section.refuse(&entry.node, &format!("{key}.{name}"), wanted);
                continue;
            }
        };
        let mut values = Vec::with_capacity(items.len());
        for item in items {
            match &item.value {
                Value::Scalar(Scalar { text, .. }) if is_field_value(text) => {
                    values.push(text.clone());
                }
                Value::Scalar(_) => {
                    // The value may be a password, so it is not shown.
                    let message = format!("{path} has a control character in a value");
                    report.error(&item.origin, message);
                }
                Value::Null | Value::List(_) | Value::Map(_) => {
                    section.refuse(item, &format!("{key}.{name}"), wanted);
                }
            }
        }
        headers.push(Header { name, values });
    }
    headers
}

/// Returns whether `name` is a token (RFC 9110, 5.6.2).
fn is_token(name: &str) -> bool {
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&byte);
    !name.is_empty() && name.bytes().all(allowed)
}

/// Returns whether `value` is a field value (RFC 9110, 5.5). Bytes above 127 are obsolete but
/// allowed.
fn is_field_value(value: &str) -> bool {
    !value
        .bytes()
        .any(|byte| byte.is_ascii_control() && byte != b'\t')
}
