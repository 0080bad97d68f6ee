//! Decides which of the configuration mistakes that Distribution tolerates are also tolerated here.
//!
//! The lists cover only Distribution's keys. Roadstead's own keys have no legacy and stay strict.

use crate::reading::Report;
use crate::reading::tree::{Kind, Node, Scalar, Value, join, last_key};
use crate::values::duration;

/// Sections in which an empty string means unset and a misplaced key has no effect.
const SECTIONS: [&str; 10] = [
    "log",
    "loglevel",
    "storage",
    "http",
    "auth.htpasswd",
    "auth.token",
    "health",
    "validation",
    "catalog",
    "tags",
];

/// Exceptions to [`SECTIONS`]. Distribution reads an empty root directory as `/`, not as the
/// default, and the names of headers and log fields are not keys.
const VERBATIM: [&str; 6] = [
    "storage.filesystem.rootdirectory",
    "storage.next.filesystem.rootdirectory",
    "http.ratelimit",
    "http.headers",
    "health.http.headers",
    "log.fields",
];

/// Keys for which zero or a negative number means unset.
const ZERO_IS_UNSET: [&str; 6] = [
    "threshold",
    "statuscode",
    "maxentries",
    "maxtags",
    "age",
    "interval",
];

/// Keys that are safe to ignore in the wrong place, unless they enable a protection.
const HARMLESS: [&str; 28] = [
    "catalog",
    "compatibility",
    "health",
    "health.storagedriver",
    "http.debug",
    "http.debug.prometheus",
    "http.draintimeout",
    "http.h2c",
    "http.headers",
    "http.http2",
    "http.relativeurls",
    "http.secret",
    "log",
    "log.accesslog",
    "log.fields",
    "log.formatter",
    "log.level",
    "notifications",
    "redis",
    "storage.cache",
    "storage.cache.blobdescriptor",
    "storage.delete",
    "storage.filesystem.maxthreads",
    "storage.maintenance",
    "storage.maintenance.readonly",
    "storage.maintenance.uploadpurging",
    "storage.redirect",
    "validation",
];

/// Names of the keys that restrict access or protect data, wherever they are written.
pub(super) const PROTECTIONS: [&str; 15] = [
    "access",
    "archive",
    "audit",
    "auth",
    "encrypt",
    "gc",
    "htpasswd",
    "keyid",
    "manifests",
    "policy",
    "ratelimit",
    "readonly",
    "tls",
    "token",
    "ui",
];

/// Returns whether the key at `path`, or any key below it, sets a protection.
pub(crate) fn protects(path: &str, node: &Node) -> bool {
    match &node.value {
        Value::Null => false,
        Value::Map(map) => map
            .iter()
            .any(|(key, node)| protects(&format!("{path}.{key}"), node)),
        // The default address accepts connections from any host.
        _ => {
            matches!(path, "http.addr" | "http.net" | "cluster.admin.requireauth")
                || path.split('.').any(|key| PROTECTIONS.contains(&key))
        }
    }
}

/// Like [`protects`], but empty and false values do not count.
fn enables_protection(path: &str, node: &Node) -> bool {
    match &node.value {
        Value::Map(map) => map
            .iter()
            .any(|(key, node)| enables_protection(&format!("{path}.{key}"), node)),
        _ => node.takes_effect() && protects(path, node),
    }
}

/// How a tolerated second value for a key is applied.
#[derive(Clone, Copy)]
pub(crate) enum Repeat {
    Replace,
    Merge,
}

/// Returns how to apply a second value for the key at `path`, or `None` if it is an error.
pub(crate) fn repeat(path: &str, first: &Node, second: &Node) -> Option<Repeat> {
    if let ("http" | "log" | "health", Value::Map(first), Value::Map(second)) =
        (path, &first.value, &second.value)
    {
        let disjoint = first.keys().all(|key| !second.contains_key(key));
        return disjoint.then_some(Repeat::Merge);
    }
    let drops_protection = first.value != second.value && enables_protection(path, first);
    (path.starts_with("storage.") && !drops_protection).then_some(Repeat::Replace)
}

/// Removes misplaced keys, and values that only select the default, from the tree.
pub(crate) fn normalize(root: &mut Node, report: &Report) {
    visit(root, "", report);
}

fn visit(node: &mut Node, path: &str, report: &Report) {
    if VERBATIM.contains(&path) {
        return;
    }
    match &mut node.value {
        Value::Scalar(scalar) if is_lenient(path) && is_unset(path, scalar) => {
            node.value = Value::Null
        }
        Value::List(items) => {
            for item in items
                .iter_mut()
                .filter(|item| matches!(item.value, Value::Map(_)))
            {
                visit(item, path, report);
            }
        }
        Value::Map(map) => map.retain(|key, node| {
            let below = join(path, key);
            let drops_protection = || enables_protection(key, node);
            if let Some(home) = misplaced(path, key).filter(|_| !drops_protection()) {
                let message =
                    format!("{below} is ignored, as in Distribution; did you mean {home}?");
                report.warn(&node.origin, message);
                return false;
            }
            // An ignored section must not swallow one that was indented by mistake.
            if matches!(path, "compatibility" | "reporting") && drops_protection() {
                report.error(
                    &node.origin,
                    format!("{below} would be ignored; check its indentation"),
                );
            }
            visit(node, &below, report);
            true
        }),
        Value::Null | Value::Scalar(_) => {}
    }
}

pub(super) fn is_lenient(path: &str) -> bool {
    let mut below = SECTIONS
        .iter()
        .filter_map(|section| path.strip_prefix(section));
    below.any(|rest| rest.is_empty() || rest.starts_with('.'))
}

fn is_unset(path: &str, scalar: &Scalar) -> bool {
    let is_zero = match scalar.kind {
        Kind::Integer(number) => number <= 0,
        _ => duration::parse(&scalar.text).is_some_and(|duration| duration.is_zero()),
    };
    scalar.text.is_empty() || is_zero && ZERO_IS_UNSET.contains(&last_key(path))
}

/// Returns the correct path for `key`, if it is a harmless key that the section does not declare.
fn misplaced(section: &str, key: &str) -> Option<&'static str> {
    let mut names = section.split_terminator('.');
    let keys = names
        .try_fold(crate::keys(), |key, name| key.keys().get(name))?
        .keys();
    let is_unknown = !keys.is_empty() && !keys.contains_key(key);
    let home = HARMLESS.into_iter().find(|home| last_key(home) == key);
    home.filter(|_| is_unknown && (section.is_empty() || is_lenient(section)))
}

/// Rewrites the spellings that have no field of their own, in a copy of the tree that is only read.
pub(crate) fn simplify(root: &Node) -> Node {
    let mut root = root.clone();
    if let Some(untagged) = root
        .get_mut("gc.untagged")
        .filter(|it| it.text() == Some("keep"))
    {
        untagged.value = Value::Map([("policy".to_owned(), untagged.clone())].into());
    }
    // A template may render an empty map.
    if let Some(next) = root.get_mut("storage.next").filter(|it| it.is_empty()) {
        next.value = Value::Null;
    }
    // The other values of a disabled entry may be placeholders.
    for list in ["notifications.endpoints", "middleware.storage"] {
        if let Some(Value::List(items)) = root.get_mut(list).map(|it| &mut it.value) {
            for item in items {
                if item.get("disabled").and_then(Node::unquoted) == Some(Kind::Boolean(true)) {
                    item.value = Value::Null;
                }
            }
        }
    }
    root
}
