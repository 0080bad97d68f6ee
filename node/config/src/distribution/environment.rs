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

use super::leniency;
use crate::keys;
use crate::limits::CONFIG_DEPTH_MAX;
use crate::reading::nearest::nearest;
use crate::reading::schema::{Key, Shape, Type};
use crate::reading::tree::{Map, Node, Origin, Scalar, Value};
use crate::reading::{Report, yaml};
use crate::sections::auth;

const PREFIX: &str = "REGISTRY_";

/// The variable that names the configuration file. The caller reads it, so it is neither a setting
/// nor an unknown variable.
const PATH_VARIABLE: &str = "REGISTRY_CONFIGURATION_PATH";

/// Applies every variable that begins with `REGISTRY_` to the tree.
///
/// Returns the names of the applied variables, in order of application.
pub(crate) fn overlay(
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

/// One step of a path through the tree.
#[derive(Debug, PartialEq, Eq)]
enum Step {
    Key(&'static str),
    /// A name that the user chooses, which is matched case-insensitively.
    Name(String),
    Index(usize),
}

/// Resolves the segments of a variable's name to a key. The error is a suggestion, or empty.
fn find(segments: &[&str]) -> Result<(Vec<Step>, &'static Key), String> {
    let (mut key, mut steps, mut rest) = (keys(), Vec::new(), segments);
    while let Some((first, after)) = rest.split_first() {
        // A key may itself contain `_`. The longest wins: `private_key_id` over `private_key`.
        let is_section = matches!(key.shape, Shape::Section(_));
        let longest = if is_section { rest.len() } else { 1 };
        let found = (1..=longest)
            .rev()
            .find_map(|taken| Some((step(key, &rest[..taken].join("_"))?, taken)));
        let Some(((step, below), taken)) = found else {
            let known = key.keys().keys().filter(|_| is_section);
            let advice = nearest(first, known.map(String::as_str)).map(|meant| {
                let before = &segments[..segments.len() - rest.len()];
                let name = [before, &[&meant.to_uppercase()], after].concat().join("_");
                format!("; did you mean {PREFIX}{name}?")
            });
            return Err(advice.unwrap_or_default());
        };
        steps.push(step);
        (key, rest) = (below, &rest[taken..]);
    }
    Ok((steps, key))
}

fn step(key: &'static Key, segment: &str) -> Option<(Step, &'static Key)> {
    let name = || Step::Name(segment.to_lowercase());
    match &key.shape {
        _ if segment.is_empty() => None,
        Shape::Value(_) => None,
        Shape::Any => Some((name(), key)),
        Shape::Names(value) if key.keeps_case => Some((Step::Name(segment.to_owned()), value)),
        Shape::Names(value) => Some((name(), value)),
        // The standard parser would also accept a sign.
        Shape::List(_) if segment.starts_with('+') => None,
        Shape::List(item) => Some((Step::Index(segment.parse().ok()?), item)),
        Shape::Section(keys) => {
            let is_named = |name: &String| name.eq_ignore_ascii_case(segment);
            let mut keys = keys.iter();
            let (name, key) = keys.find(|(name, key)| is_named(name) || is_named(&key.variable))?;
            Some((Step::Key(name), key))
        }
    }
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
    let (steps, key) = match find(&segments) {
        Ok(found) => found,
        Err(advice) => {
            report.warn(
                &origin,
                format!("is not a known setting, and is ignored{advice}"),
            );
            if auth::is_misspelled_variable(&segments) {
                let message = "could leave the registry unprotected; correct or unset it";
                report.error(&origin, message);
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
    let Some(value) = value(&steps, key, text, &origin, report) else {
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

fn value(steps: &[Step], key: &Key, text: &str, origin: &Origin, report: &Report) -> Option<Node> {
    // The parser reports control characters.
    let is_string = matches!(key.shape, Shape::Value(Type::String));
    if !is_string || text.contains(yaml::is_unwanted) || is_yaml_string(text) {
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
        node = node.map()?.get(&spelling(node.map()?, key))?;
        path.push(key);
    }
    // An empty list item is reported when the list is read.
    let is_key = !matches!(steps.last(), Some(Step::Index(_)));
    (is_key && !node.is_null()).then(|| (path.join("."), node))
}

/// Returns the existing key that equals `name` ignoring case, or `name` if there is none.
fn spelling(map: &Map, name: &str) -> String {
    let same = map.keys().find(|key| key.eq_ignore_ascii_case(name));
    same.map_or(name, String::as_str).to_owned()
}

/// Sets the value at the path given by `steps`, creating missing parents.
fn put(node: &mut Node, steps: &[Step], value: Node, origin: &Origin, report: &Report) -> bool {
    let Some((step, rest)) = steps.split_first() else {
        *node = value;
        return true;
    };
    let null = || Node::new(Value::Null, origin);
    if node.is_null() {
        node.value = match step {
            Step::Index(_) => Value::List(Vec::new()),
            Step::Key(_) | Step::Name(_) => Value::Map(Map::new()),
        };
    }
    let child = match (step, &mut node.value) {
        (Step::Key(name), Value::Map(map)) => map.entry((*name).to_owned()).or_insert_with(null),
        // A variable that sets a value also decides how the name of a header is spelled.
        (Step::Name(name), Value::Map(map)) if rest.is_empty() => {
            map.remove(&spelling(map, name));
            map.entry(name.clone()).or_insert_with(null)
        }
        (Step::Name(name), Value::Map(map)) => map.entry(spelling(map, name)).or_insert_with(null),
        (Step::Index(index), Value::List(items)) => {
            let length = items.len();
            items.extend((*index == length).then(null));
            let Some(item) = items.get_mut(*index) else {
                let message =
                    format!("list index {index} is out of range; the next free index is {length}");
                report.error(origin, message);
                return false;
            };
            item
        }
        // The file has a value of another type here, which is reported when it is read.
        _ => return false,
    };
    put(child, rest, value, origin, report)
}

/// Turns `storage: inmemory` into `storage: {inmemory: }`, and does the same for `auth`.
///
/// Distribution accepts both forms, and a variable may set a key below the short form.
pub(crate) fn expand_names(root: &mut Node) {
    for section in ["storage", "auth"] {
        if let Some(node) = root.get_mut(section)
            && let Some(name) = node.text()
        {
            let name = match section {
                "auth" => name.to_lowercase(),
                _ => name.to_owned(),
            };
            let child = Node::new(Value::Null, &node.origin);
            node.value = Value::Map(Map::from([(name, child)]));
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
