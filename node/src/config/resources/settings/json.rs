//! Converts the keys of a setting to JSON, so that equal settings have equal text.

use serde_json::{Map, Value as Json};

use crate::config::duration;
use crate::config::schema::{Key, Shape};
use crate::config::tree::{Kind, Node, Value};

/// The only key whose empty list differs from its default.
const NAMESPACES: &str = "namespaces";

/// Returns the declared keys of a map, except `omitted` and those that have no effect.
pub(super) fn of(node: &Node, keys: &[Key], omitted: &str) -> Json {
    let mut object = Map::new();
    if let Value::Map(map) = &node.value {
        for key in keys.iter().filter(|key| key.name != omitted) {
            let Some(entry) = map.get(key.name) else {
                continue;
            };
            let value = convert(&entry.node, &key.shape);
            if !is_empty(&value) || key.name == NAMESPACES && value.is_array() {
                object.insert(key.name.to_owned(), value);
            }
        }
    }
    object.into()
}

fn convert(node: &Node, shape: &Shape) -> Json {
    match (&node.value, shape) {
        (_, Shape::Section(keys)) => of(node, keys, ""),
        (Value::List(items), Shape::List(item)) => {
            items.iter().map(|it| convert(it, item)).collect()
        }
        (Value::Map(map), Shape::NamesAsGiven(item)) => {
            let entries = map.iter().map(|(name, it)| (name, convert(&it.node, item)));
            entries.filter(|(_, it)| !is_empty(it)).collect()
        }
        (Value::Scalar(scalar), Shape::Value(kind)) => match (*kind, node.unquoted()) {
            ("boolean", Some(Kind::Boolean(value))) => value.into(),
            ("integer", Some(Kind::Integer(value))) => value.into(),
            ("duration", Some(Kind::Integer(value))) if value != 0 => value.into(),
            // Earlier releases read what is stored, and have no unit for days.
            ("duration", _) if scalar.text.contains('d') => {
                let hours = duration::parse(&scalar.text).map(duration::show);
                hours.unwrap_or_else(|| scalar.text.clone()).into()
            }
            _ => scalar.text.as_str().into(),
        },
        _ => Json::Null,
    }
}

fn is_empty(value: &Json) -> bool {
    match value {
        Json::Null | Json::Bool(false) => true,
        Json::Bool(true) | Json::Number(_) => false,
        Json::String(text) => text.is_empty(),
        Json::Array(items) => items.is_empty(),
        Json::Object(entries) => entries.is_empty(),
    }
}
