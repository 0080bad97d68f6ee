//! Unknown keys, which Distribution ignores and real files therefore contain.

use super::leniency::{PROTECTIONS, is_lenient};
use crate::reading::Report;
use crate::reading::nearest::nearest;
use crate::reading::schema::Keys;
use crate::reading::tree::{Node, Value, join};

/// How loading treats keys that no section declares.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UnknownKeys {
    Refuse,
    /// Warn, unless the key resembles a known one or could drop a protection.
    IgnoreHarmless,
}

/// Keys that restrict access or locate data, in addition to [`PROTECTIONS`].
const SENSITIVE: [&str; 21] = [
    "acl",
    "addr",
    "address",
    "allow",
    "bind",
    "cluster",
    "datadir",
    "deny",
    "key",
    "ldap",
    "letsencrypt",
    "listen",
    "net",
    "oidc",
    "quotas",
    "rootdirectory",
    "rules",
    "signatures",
    "sse",
    "users",
    "workloads",
];

/// Parts of a name that suggest a protection, as in `basic_auth` or `tlscertificate`.
const SENSITIVE_PARTS: [&str; 19] = [
    "auth",
    "blocklist",
    "cert",
    "clientca",
    "encrypt",
    "https",
    "immutab",
    "kms",
    "minimumage",
    "passw",
    "polic",
    "quota",
    "readonly",
    "retention",
    "secur",
    "signat",
    "ssl",
    "tls",
    "vulnerab",
];

/// Removes, with a warning, each unknown key that is neither a likely typo nor a protection.
pub(crate) fn remove(root: &mut Node, report: &Report) {
    visit(root, "", crate::keys().keys(), report);
}

fn visit(node: &mut Node, section: &str, keys: &Keys, report: &Report) {
    match &mut node.value {
        _ if keys.is_empty() => {}
        Value::List(items) => {
            for item in items {
                visit(item, section, keys, report);
            }
        }
        Value::Map(map) => map.retain(|key, node| {
            let path = join(section, key);
            if let Some(declared) = keys.get(key) {
                visit(node, &path, declared.keys(), report);
                return true;
            }
            let is_ignored = ignores_unknown_keys(section)
                && !resembles_any(key, keys)
                && !could_protect(key, node);
            if is_ignored {
                let message =
                    format!("{path} is not a known key, and is ignored as in Distribution");
                report.warn(&node.origin, message);
            }
            !is_ignored
        }),
        Value::Null | Value::Scalar(_) => {}
    }
}

/// Returns whether unknown keys in a section can be ignored. An unknown key directly under
/// `storage` names a driver, and one inside a protection may be meant to tighten it.
fn ignores_unknown_keys(section: &str) -> bool {
    let first = section.split('.').next().unwrap_or_default();
    (matches!(first, "" | "notifications" | "proxy") || is_lenient(section))
        && !matches!(section, "storage" | "storage.next")
        && !section.split('.').any(|key| PROTECTIONS.contains(&key))
}

/// Lowercases a key and removes separators, so that `read-only` and `readOnly` equal `readonly`.
fn simplify(key: &str) -> String {
    let letters = key.chars().filter(char::is_ascii_alphanumeric);
    letters.map(|it| it.to_ascii_lowercase()).collect()
}

fn resembles_any(key: &str, keys: &Keys) -> bool {
    // A flattened path, such as `http.addr`, is a mistake for its first component.
    let first = key.split('.').next().unwrap_or_default();
    [key, first]
        .into_iter()
        .any(|name| nearest(&simplify(name), keys.keys().map(String::as_str)).is_some())
}

/// Returns whether the key, or any key below it, is named like a protection.
fn could_protect(key: &str, node: &Node) -> bool {
    if let Value::Scalar(scalar) = &node.value
        && (scalar.text.starts_with(':') || scalar.text.starts_with("0.0.0.0:"))
    {
        // Listening on every address restricts nothing.
        return false;
    }
    let name = simplify(key);
    let resembles = |known: &&str| match known.len() {
        ..5 => name == *known,
        length => name.len() <= length + 1 && strsim::damerau_levenshtein(&name, known) <= 1,
    };
    PROTECTIONS.iter().chain(&SENSITIVE).any(resembles)
        || SENSITIVE_PARTS.iter().any(|part| name.contains(part))
        || contains_protection(node)
}

fn contains_protection(node: &Node) -> bool {
    match &node.value {
        Value::Map(map) => map.iter().any(|(key, node)| could_protect(key, node)),
        Value::List(items) => items.iter().any(contains_protection),
        Value::Null | Value::Scalar(_) => false,
    }
}
