//! Which keys of a setting are secrets, and where they are sent.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::WebhookFormat;

/// Stands for a secret that is stored.
pub const STORED: &str = "(stored)";

/// The name of the secret in a URL whose path is stored as plain text.
const QUERY: &str = "the query of url";

/// The name of the secret in any other URL: everything after the host.
const PATH: &str = "the path of url";

/// The secrets that are part of the destination.
pub const IN_URL: [&str; 2] = [QUERY, PATH];

/// Secrets by a description of their key.
pub type Secrets = BTreeMap<String, String>;

/// The URLs whose path becomes a secret. A path that is already [`STORED`] remains one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Paths {
    OfChats,
    All,
}

/// Replaces each secret in `keys` with [`STORED`], and returns them.
pub fn take(keys: &mut Value, paths: Paths) -> Secrets {
    let mut secrets = Secrets::new();
    for (name, text, start) in places(keys, paths) {
        secrets.insert(name, text.split_off(start));
        text.push_str(STORED);
    }
    secrets
}

/// Reverses [`take`].
pub fn restore(keys: &mut Value, secrets: &Secrets) {
    for (name, text, start) in places(keys, Paths::OfChats) {
        if let Some(secret) = secrets.get(&name) {
            text.replace_range(start.., secret);
        }
    }
}

/// Returns everything that decides who receives the secrets, after [`take`].
pub fn destination(keys: &Value) -> Value {
    let mut parts =
        Vec::from(["url", "remoteurl", "trustedrealms", "username"].map(|key| &keys[key]));
    // Only if it is set, because stored ciphertexts are bound to this list.
    parts.extend(keys.get("ca"));
    json!(parts)
}

/// Returns whether a URL has [`STORED`] where it stands for no secret, as after a change of `format`.
pub fn has_stray_placeholder(mut keys: Value, current: &Value) -> bool {
    let has_placeholder = keys["url"].as_str().is_some_and(|it| it.contains(STORED));
    // The path of another format is a secret only if the node has a key.
    let leaves_chat = is_chat(current) && !is_chat(&keys);
    let secrets = take(&mut keys, Paths::OfChats);
    let is_stored = |name: &&str| secrets.get(*name).is_some_and(|it| it == STORED);
    has_placeholder && (leaves_chat || !IN_URL.iter().any(is_stored))
}

fn is_chat(keys: &Value) -> bool {
    let format = keys["format"].as_str().and_then(WebhookFormat::named);
    format.is_some_and(WebhookFormat::is_chat)
}

/// Returns where the host and port of a URL end, in every spelling that the parser accepts.
pub fn authority_end(url: &str) -> Option<usize> {
    let (_, rest) = url.split_once(':')?;
    let authority = rest.trim_start_matches(['/', '\\', '\t', '\n', '\r']);
    Some(url.len() - authority.len() + authority.find(['/', '\\', '?'])?)
}

/// Returns the name of the secret in a URL, and where it starts.
fn place_in_url(url: &str, is_chat: bool, paths: Paths) -> Option<(&'static str, usize)> {
    let end = authority_end(url)?;
    let rest = &url[end + 1..];
    let has_path = !url[end..].starts_with('?');
    if is_chat || has_path && (paths == Paths::All || rest == STORED) {
        (!rest.is_empty()).then_some((PATH, end + 1))
    } else {
        url.find('?').map(|mark| (QUERY, mark + 1))
    }
}

/// Returns the name of each secret, the text that contains it, and where it starts in that text.
fn places(keys: &mut Value, paths: Paths) -> Vec<(String, &mut String, usize)> {
    let (mut places, is_chat) = (Vec::new(), is_chat(keys));
    for (key, value) in keys.as_object_mut().into_iter().flatten() {
        match (key.as_str(), value) {
            ("password" | "secret", Value::String(text)) => places.push((key.clone(), text, 0)),
            ("url", Value::String(text)) => {
                if let Some((name, start)) = place_in_url(text, is_chat, paths) {
                    places.push((name.to_owned(), text, start));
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
