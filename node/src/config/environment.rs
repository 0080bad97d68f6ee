//! Overlays `REGISTRY_*` environment variables on the tree, following Distribution's rules:
//!
//! - The name is split at `_` and matched to keys case-insensitively.
//! - The value is YAML, except that an unquoted string is literal.
//! - A name is applied before longer names that begin with it.
//! - A number in the name is a list index, and the index just past the end appends.
//!
//! An unknown variable is only a warning, because Kubernetes injects names such as `REGISTRY_PORT`
//! into every pod when a service is named `registry`. Misspelled authentication settings are
//! errors.

use std::cmp::Ordering;

use super::error::Report;
use super::limits::CONFIG_DEPTH_MAX;
use super::nearest::nearest;
use super::schema::{Step, Unknown};
use super::tree::{Entry, Map, Node, Origin, Scalar, Value};
use super::{leniency, yaml};

const PREFIX: &str = "REGISTRY_";

/// The variable that names the configuration file. The caller reads it, so it is neither a setting
/// nor an unknown variable.
const PATH_VARIABLE: &str = "REGISTRY_CONFIGURATION_PATH";

/// Applies every variable that begins with `REGISTRY_` to the tree.
///
/// Returns the names of the applied variables, in order of application.
pub(super) fn overlay(
    root: &mut Node,
    environment: impl Iterator<Item = (String, String)>,
    report: &Report,
) -> Vec<String> {
    let mut variables: Vec<(String, String)> = environment
        .filter(|(name, _)| name.starts_with(PREFIX) && name != PATH_VARIABLE)
        .collect();
    variables.sort_by(|(left, _), (right, _)| order(left, right));
    let mut applied = Vec::new();
    for (name, text) in variables {
        if apply(root, &name, &text, report) {
            applied.push(name);
        }
    }
    applied
}

/// Orders names segment by segment, comparing numeric segments by value.
///
/// A plain text comparison would put `HOSTS_10` before `HOSTS_2`, when the list is still too short
/// to append to.
fn order(left: &str, right: &str) -> Ordering {
    let rank = |segment: &str| segment.parse::<u32>().ok();
    let segments = left.split('_').zip(right.split('_'));
    segments
        .map(|(left, right)| rank(left).cmp(&rank(right)).then_with(|| left.cmp(right)))
        .find(|ordering| ordering.is_ne())
        .unwrap_or_else(|| left.len().cmp(&right.len()))
}

fn apply(root: &mut Node, name: &str, text: &str, report: &Report) -> bool {
    let origin = Origin::Variable(name.to_owned());
    let segments: Vec<&str> = name
        .strip_prefix(PREFIX)
        .unwrap_or(name)
        .split('_')
        .collect();
    if segments.len() > CONFIG_DEPTH_MAX {
        report.warn(&origin, "is not a known setting, and is ignored");
        return false;
    }
    let steps = match super::ROOT.find(&segments) {
        Ok(steps) => steps,
        Err(unknown) => {
            report.warn(&origin, ignored(&segments, &unknown));
            if super::auth::is_misspelled_variable(&segments) {
                report.error(
                    &origin,
                    "could leave the registry unprotected; correct or unset it",
                );
            }
            return false;
        }
    };
    if steps == [Step::Key("version")] {
        report.warn(
            &origin,
            "is ignored: the version cannot be set by the environment",
        );
        return false;
    }
    let Some(value) = value(&steps, text, &origin, report) else {
        return false;
    };
    if steps == [Step::Key("auth")] && value.is_null() {
        report.warn(
            &origin,
            "is empty, and is ignored; `none` disables authentication",
        );
        return false;
    }
    if steps == ["http", "tls", "clientcas"].map(Step::Key) && value.is_null() {
        report.warn(
            &origin,
            "is empty, and is ignored; `[]` disables client certificates",
        );
        return false;
    }
    // Usually an unset shell or Compose variable rather than a decision.
    if matches!(text.trim(), "" | "''" | "\"\"")
        && let Some((path, current)) = current(root, &steps)
    {
        if leniency::protects(&path, current) {
            let message = format!(
                "is empty, and is ignored because {path} sets a protection; `null` unsets it"
            );
            report.warn(&origin, message);
            return false;
        }
        report.warn(&origin, format!("is empty, which unsets {path}"));
    }
    let applied = put(root, &steps, value, &origin, report);
    expand_names(root);
    applied
}

fn value(steps: &[Step], text: &str, origin: &Origin, report: &Report) -> Option<Node> {
    // The parser reports control characters.
    let has_control = text.contains(|it: char| it.is_ascii_control() && !"\t\r\n".contains(it));
    if !super::ROOT.is_string_at(steps) || has_control || is_yaml_string(text) {
        return yaml::parse(text, &|_| origin.clone(), report);
    }
    let is_secret = matches!(
        steps.last(),
        Some(Step::Key(key)) if (key.contains("password") || key.contains("secret")) && !key.ends_with("file")
    );
    // Only a secret can have meaningful spaces around it. Files often add a final line break.
    let text = match text.trim_ascii() {
        trimmed if trimmed.is_empty() || !is_secret => trimmed,
        _ => text.trim_matches(['\r', '\n']),
    };
    if text.contains(" #") && !is_secret {
        report.warn(
            origin,
            "contains ` #`, which is part of the value, not a comment",
        );
    }
    Some(Node {
        value: Scalar::plain(text).map_or(Value::Null, Value::Scalar),
        origin: origin.clone(),
    })
}

/// Returns whether the whole text is one YAML string: quoted, in a block or with the tag `!!str`.
fn is_yaml_string(text: &str) -> bool {
    let parse = |text: &str| {
        yaml::parse(text, &|_| Origin::Whole, &Report::new(None)).map(|node| node.value)
    };
    let trimmed = text.trim_ascii();
    if trimmed.starts_with(['"', '\'']) && trimmed.ends_with(&trimmed[..1]) {
        // Inside a list, a comment after the closing quote would swallow the bracket.
        return matches!(
            parse(&format!("[{trimmed}]")),
            Some(Value::List(items)) if matches!(items[..], [Node { value: Value::Scalar(_), .. }])
        );
    }
    let is_block = trimmed.starts_with(['|', '>']) && trimmed.contains('\n');
    (is_block || trimmed.starts_with("!!str ")) && matches!(parse(text), Some(Value::Scalar(_)))
}

/// Returns the path and value of the key that the steps lead to, if it is set.
fn current<'n>(root: &'n Node, steps: &[Step]) -> Option<(String, &'n Node)> {
    let (mut path, mut node) = (Vec::new(), root);
    for step in steps {
        let key = match (step, &node.value) {
            (Step::Index(index), Value::List(items)) => {
                node = items.get(*index)?;
                continue;
            }
            (Step::Index(_), _) => return None,
            (Step::Key(key), _) => *key,
            (Step::Name(name), _) => name.as_str(),
        };
        let Value::Map(map) = &node.value else {
            return None;
        };
        node = &map.get(&map.spelling(key))?.node;
        path.push(key);
    }
    // An empty list item is reported when the list is read.
    let is_key = !matches!(steps.last(), Some(Step::Index(_)));
    (is_key && !node.is_null()).then(|| (path.join("."), node))
}

fn ignored(segments: &[&str], unknown: &Unknown) -> String {
    let (right, rest) = segments.split_at(unknown.matched.min(segments.len()));
    let suggestion = rest
        .first()
        .and_then(|segment| nearest(segment, unknown.known.iter().copied()));
    let Some(suggestion) = suggestion else {
        return "is not a known setting, and is ignored".to_owned();
    };
    let mut name = right.to_vec();
    let suggestion = suggestion.to_uppercase();
    name.push(&suggestion);
    name.extend(rest.iter().skip(1));
    let name = name.join("_");
    format!("is not a known setting, and is ignored; did you mean {PREFIX}{name}?")
}

/// Sets the value at the path given by `steps`, creating missing parents.
fn put(node: &mut Node, steps: &[Step], value: Node, origin: &Origin, report: &Report) -> bool {
    let Some((step, rest)) = steps.split_first() else {
        *node = value;
        return true;
    };
    let is_last = rest.is_empty();
    match step {
        Step::Key(name) => {
            let Some(map) = map_of(node, origin) else {
                return false;
            };
            let node = entry(map, name, name, is_last, origin);
            put(node, rest, value, origin, report)
        }
        Step::Name(name) => {
            let Some(map) = map_of(node, origin) else {
                return false;
            };
            let spelling = map.spelling(name);
            let node = entry(map, &spelling, name, is_last, origin);
            put(node, rest, value, origin, report)
        }
        Step::Index(index) => {
            if node.is_null() {
                node.value = Value::List(Vec::new());
            }
            let Value::List(items) = &mut node.value else {
                return false;
            };
            let length = items.len();
            if *index == length {
                items.push(Node::null(origin.clone()));
            }
            let Some(item) = items.get_mut(*index) else {
                let message =
                    format!("list index {index} is out of range; the next free index is {length}");
                report.error(origin, message);
                return false;
            };
            put(item, rest, value, origin, report)
        }
    }
}

/// Returns the node's map, converting a null node to an empty map.
///
/// Returns `None` if the file has a value of another type there. The reader reports that later.
fn map_of<'n>(node: &'n mut Node, origin: &Origin) -> Option<&'n mut Map> {
    if node.is_null() {
        *node = Node::empty_map(origin.clone());
    }
    match &mut node.value {
        Value::Map(map) => Some(map),
        Value::Null | Value::Scalar(_) | Value::List(_) => None,
    }
}

/// Returns the value stored under `spelling`, creating the entry if there is none.
///
/// A variable that sets the value also sets the key's spelling, because the later source decides
/// how a header name is sent.
fn entry<'m>(
    map: &'m mut Map,
    spelling: &str,
    name: &str,
    is_last: bool,
    origin: &Origin,
) -> &'m mut Node {
    let mut entry = map.remove(spelling).unwrap_or_else(|| Entry {
        origin: origin.clone(),
        node: Node::null(origin.clone()),
    });
    let mut key = spelling;
    if is_last {
        entry.origin = origin.clone();
        key = name;
    }
    &mut map.put(key.to_owned(), entry).node
}

/// Turns `storage: inmemory` into `storage: {inmemory: }`, and does the same for `auth`.
///
/// Distribution accepts both forms, and a variable may set a key below the short form.
pub(super) fn expand_names(root: &mut Node) {
    let Value::Map(map) = &mut root.value else {
        return;
    };
    for section in ["storage", "auth"] {
        let Some(entry) = map.get_mut(section) else {
            continue;
        };
        let Value::Scalar(scalar) = &entry.node.value else {
            continue;
        };
        let name = match section {
            "auth" => scalar.text.to_lowercase(),
            _ => scalar.text.clone(),
        };
        let origin = entry.node.origin.clone();
        let child = Entry {
            origin: origin.clone(),
            node: Node::null(origin.clone()),
        };
        entry.node = Node::empty_map(origin);
        if let Value::Map(map) = &mut entry.node.value {
            map.put(name, child);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shorter_names_and_smaller_indexes_come_first() {
        let mut names = vec![
            "R_A_10", "R_A_2", "R_AB", "R_A_B_C", "R_A", "R_A_B", "R_A_0_X", "R_A_0",
        ];
        names.sort_by(|left, right| order(left, right));
        let expected = [
            "R_A", "R_A_B", "R_A_B_C", "R_A_0", "R_A_0_X", "R_A_2", "R_A_10", "R_AB",
        ];
        assert_eq!(names, expected);
    }
}
