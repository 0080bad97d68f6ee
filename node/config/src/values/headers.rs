//! Configured HTTP headers, which are added to every response or sent with a health check.
//!
//! They are validated against the HTTP grammar here, so the code that sends them need not check.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::Deserialize;

use crate::reading::form;

/// A header and its values, in the letter case and order in which they were configured.
///
/// Invariant: the name is a token, and no value contains a control character other than a tab.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Header {
    /// The name of the header.
    pub name: String,
    /// The values, each sent as a separate header line.
    pub values: Vec<String>,
}

#[derive(Deserialize, JsonSchema)]
#[schemars(extend("keeps_case" = true))]
pub(crate) struct Written(BTreeMap<String, Option<Vec<String>>>);

form!(Headers: Written => Vec<Header>, |written| {
    let mut headers: Vec<Header> = Vec::new();
    for (name, values) in written.0 {
        if !is_token(&name) {
            return Err(format!("has an invalid header name {name:?}"));
        }
        if let Some(first) = headers.iter().find(|it| it.name.eq_ignore_ascii_case(&name)) {
            let first = &first.name;
            return Err(format!("has both {first} and {name}; header names are case-insensitive"));
        }
        // A value may be a password, so it is not shown.
        if !values.iter().flatten().all(|it| is_field_value(it)) {
            return Err(format!("has a control character in a value of {name}"));
        }
        headers.extend(values.map(|values| Header { name, values }));
    }
    Ok(headers)
});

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
