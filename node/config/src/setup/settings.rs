//! A node's configuration, or a part of it, that can be combined, compared and written as YAML.

use std::collections::BTreeSet;

use serde_json::json;

use crate::reading::tree::{Kind, Map, Node, Origin, Scalar, Value, join};
use crate::reading::{Report, yaml};
use crate::{ConfigError, NodeConfig, UnknownKeys};

#[derive(Clone)]
pub struct Settings(pub Node);

impl Settings {
    pub fn parse(file: &str, contents: &[u8]) -> Result<Self, ConfigError> {
        let report = Report::new(Some(file.to_owned()));
        let tree = yaml::parse_bytes(contents, &report);
        report.close_with(tree).map(|(tree, _)| Self(tree))
    }

    /// Returns these settings on top of a generated configuration. Maps are merged, and any other
    /// value replaces the generated one.
    pub fn over(&self, generated: &str) -> Result<Self, ConfigError> {
        let report = Report::new(None);
        let Some(mut tree) = yaml::parse(generated, &|_| Origin::Whole, &report) else {
            return Err(report.into_error());
        };
        merge(&mut tree, &self.0);
        Ok(Self(tree))
    }

    /// Validates a complete configuration, and returns it with its warnings. Messages name the lines
    /// of the description.
    pub fn validate(
        &self,
        variables: &[(String, String)],
    ) -> Result<(NodeConfig, Vec<String>), ConfigError> {
        let report = Report::new(Some(super::FILE.to_owned()));
        let read = NodeConfig::read(
            self.0.clone(),
            true,
            UnknownKeys::Refuse,
            variables,
            &report,
        );
        report
            .close_with(read)
            .map(|((config, _), warnings)| (config, warnings))
    }

    /// Returns the scalar at a key such as `http.addr`.
    pub fn text(&self, key: &str) -> Option<&str> {
        self.0.get(key)?.text()
    }

    /// Returns the scalars of the list at a key.
    pub fn texts(&self, key: &str) -> Vec<&str> {
        let items = self.0.get(key).into_iter().flat_map(Node::items);
        items.filter_map(Node::text).collect()
    }

    /// Returns the settings that `generated` lacks or sets differently, except for derived keys.
    pub fn beyond(mut self, generated: &Self) -> Self {
        subtract("", &mut self.0, &generated.0);
        self
    }

    /// Returns the keys whose values differ.
    pub fn differences(&self, other: &Self) -> Vec<String> {
        differences("", Some(&self.0), Some(&other.0))
    }

    pub fn to_yaml(&self) -> String {
        block(&self.0).join("\n") + "\n"
    }
}

/// Returns the node's map, unless that is empty.
fn section(node: &Node) -> Option<&Map> {
    node.map().filter(|map| !map.is_empty())
}

fn child<'a>(node: &'a Node, name: &str) -> Option<&'a Node> {
    node.map()?.get(name)
}

fn merge(base: &mut Node, over: &Node) {
    match (&mut base.value, &over.value) {
        // A section whose keys are all commented out must not remove the generated ones.
        (_, Value::Null) => {}
        (Value::Map(base), Value::Map(over)) => {
            for (name, node) in over {
                if let Some(existing) = base.get_mut(name) {
                    merge(existing, node);
                } else {
                    base.insert(name.clone(), node.clone());
                }
            }
        }
        _ => base.clone_from(over),
    }
}

/// Returns whether anything remains of `node`.
fn subtract(path: &str, node: &mut Node, generated: &Node) -> bool {
    let Value::Map(map) = &mut node.value else {
        return flow(node) != flow(generated);
    };
    map.retain(|name, node| {
        let path = join(path, name);
        let is_derived = super::DERIVED.iter().any(|(key, _)| *key == path);
        !is_derived && child(generated, name).is_none_or(|it| subtract(&path, node, it))
    });
    section(node).is_some()
}

fn differences(path: &str, left: Option<&Node>, right: Option<&Node>) -> Vec<String> {
    if left.map(flow) == right.map(flow) {
        return Vec::new();
    }
    let sections = [left, right].into_iter().flatten().filter_map(section);
    let names = BTreeSet::from_iter(sections.flat_map(Map::keys).map(String::as_str));
    if names.is_empty() {
        return vec![path.to_owned()];
    }
    let below = |name: &str| {
        let [left, right] = [left, right].map(|node| child(node?, name));
        differences(&join(path, name), left, right)
    };
    names.into_iter().flat_map(below).collect()
}

/// Renders a value in block style, as lines.
fn block(node: &Node) -> Vec<String> {
    let mut lines = Vec::new();
    match &node.value {
        Value::Map(map) if is_nested(node) => {
            for (name, node) in map {
                if is_nested(node) {
                    lines.push(format!("{}:", string(name)));
                    lines.extend(block(node).iter().map(|line| format!("  {line}")));
                } else {
                    lines.push(format!("{}: {}", string(name), flow(node)));
                }
            }
        }
        Value::List(items) if is_nested(node) => {
            for (index, line) in items
                .iter()
                .flat_map(|item| block(item).into_iter().enumerate())
            {
                lines.push(format!("{} {line}", if index == 0 { '-' } else { ' ' }));
            }
        }
        _ => lines.push(flow(node)),
    }
    lines
}

fn is_nested(node: &Node) -> bool {
    match &node.value {
        Value::List(items) => items.iter().any(is_nested),
        _ => section(node).is_some(),
    }
}

/// Renders a value on one line. Equal values give equal text.
fn flow(node: &Node) -> String {
    match &node.value {
        Value::Null => "null".to_owned(),
        Value::Scalar(scalar) if scalar.kind == Kind::String => string(&scalar.text),
        Value::Scalar(scalar) => scalar.text.clone(),
        Value::List(items) => format!("[{}]", Vec::from_iter(items.iter().map(flow)).join(", ")),
        Value::Map(map) => {
            let entries = map
                .iter()
                .map(|(name, node)| format!("{}: {}", string(name), flow(node)));
            format!("{{{}}}", Vec::from_iter(entries).join(", "))
        }
    }
}

/// Quotes everything except a word that YAML reads as a string.
fn string(text: &str) -> String {
    let is_word = text
        .chars()
        .all(|it| it.is_ascii_alphanumeric() || it == '_');
    if is_word && Scalar::plain(text).is_some_and(|scalar| scalar.kind == Kind::String) {
        text.to_owned()
    } else {
        json!(text).to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Settings {
        Settings::parse("test", text.as_bytes()).unwrap()
    }

    #[test]
    fn values_keep_their_text_and_type() {
        let yaml = "\"*\": [\"no\", no, \"007\", 0.10, \"\", \"null\", \"a: b\\n#c\"]\n\
                    a:\n  - b: {}\n    c:\n      d: null\n  - []\n";
        assert_eq!(parse(yaml).to_yaml(), yaml);
    }

    #[test]
    fn maps_merge_lists_replace_and_an_empty_section_removes_nothing() {
        let generated = "{a: {b: 1, c: [1]}, d: {e: 1}}";
        let merged = parse("{a: {c: [2], f: 3}, d: null}")
            .over(generated)
            .unwrap();
        assert_eq!(flow(&merged.0), "{a: {b: 1, c: [2], f: 3}, d: {e: 1}}");
        assert_eq!(merged.differences(&parse(generated)), ["a.c", "a.f"]);
        assert_eq!(
            flow(&merged.beyond(&parse(generated)).0),
            "{a: {c: [2], f: 3}}"
        );
    }
}
