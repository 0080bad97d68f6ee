//! Which keys of a setting are secrets, and where they are sent.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::config::WebhookFormat;

/// Stands for a secret that is stored.
pub(crate) const STORED: &str = "(stored)";

/// The name of the secret in a webhook's URL.
const QUERY: &str = "the query of url";

/// The name of the secret in the URL of a chat: everything after the host.
const PATH: &str = "the path of url";

/// The secrets that are part of the destination.
pub(crate) const IN_URL: [&str; 2] = [QUERY, PATH];

/// Secrets by a description of their key.
pub(crate) type Secrets = BTreeMap<String, String>;

/// Replaces each secret in `keys` with [`STORED`], and returns them.
pub(crate) fn take(keys: &mut Value) -> Secrets {
    let mut secrets = Secrets::new();
    for (name, text, start) in places(keys) {
        secrets.insert(name, text.split_off(start));
        text.push_str(STORED);
    }
    secrets
}

/// Reverses [`take`].
pub(crate) fn restore(keys: &mut Value, secrets: &Secrets) {
    for (name, text, start) in places(keys) {
        if let Some(secret) = secrets.get(&name) {
            text.replace_range(start.., secret);
        }
    }
}

/// Returns everything that decides who receives the secrets, after [`take`].
pub(crate) fn destination(keys: &Value) -> Value {
    let mut parts =
        Vec::from(["url", "remoteurl", "trustedrealms", "username"].map(|key| &keys[key]));
    // Only if it is set, because stored ciphertexts are bound to this list.
    parts.extend(keys.get("ca"));
    json!(parts)
}

/// Returns whether a URL has [`STORED`] where it stands for no secret, as after a change of `format`.
pub(crate) fn has_stray_placeholder(mut keys: Value) -> bool {
    let has_placeholder = keys["url"].as_str().is_some_and(|it| it.contains(STORED));
    let secrets = take(&mut keys);
    let is_stored = |name: &&str| secrets.get(*name).is_some_and(|it| it == STORED);
    has_placeholder && !IN_URL.iter().any(is_stored)
}

/// Returns where the host and port of a URL end, in every spelling that the parser accepts.
fn authority_end(url: &str) -> Option<usize> {
    let (_, rest) = url.split_once(':')?;
    let authority = rest.trim_start_matches(['/', '\\', '\t', '\n', '\r']);
    Some(url.len() - authority.len() + authority.find(['/', '\\', '?'])?)
}

/// Returns the name of each secret, the text that contains it, and where it starts in that text.
fn places(keys: &mut Value) -> Vec<(String, &mut String, usize)> {
    let format = keys["format"].as_str().and_then(WebhookFormat::named);
    let (mut places, is_chat) = (Vec::new(), format.is_some_and(WebhookFormat::is_chat));
    for (key, value) in keys.as_object_mut().into_iter().flatten() {
        match (key.as_str(), value) {
            ("password" | "secret", Value::String(text)) => places.push((key.clone(), text, 0)),
            ("url", Value::String(text)) => {
                let (name, mark) = if is_chat {
                    (PATH, authority_end(text).filter(|it| it + 1 < text.len()))
                } else {
                    (QUERY, text.find('?'))
                };
                if let Some(mark) = mark {
                    places.push((name.to_owned(), text, mark + 1));
                }
            }
            ("headers", Value::Object(headers)) => {
                for (name, values) in headers {
                    for (index, value) in values.as_array_mut().into_iter().flatten().enumerate() {
                        if let Value::String(text) = value {
                            places.push((format!("headers.{name}[{index}]"), text, 0));
                        }
                    }
                }
            }
            _ => {}
        }
    }
    places
}
