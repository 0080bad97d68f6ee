//! Converts the keys of a setting to JSON, so that equal settings have equal text.

use serde_json::Value as Json;

use crate::reading::schema::{Key, Shape, Type};
use crate::reading::tree::{Kind, Node, Value};
use crate::values::duration;

/// The only key whose empty list differs from its default.
const NAMESPACES: &str = "namespaces";

/// Returns the declared keys of a value, except those that have no effect.
pub(super) fn of(node: &Node, key: &Key) -> Json {
    match (&node.value, &key.shape) {
        (_, Shape::Section(keys)) => {
            let entries = keys
                .iter()
                .filter_map(|(name, key)| Some((name, of(node.get(name)?, key))));
            entries
                .filter(|(name, it)| !is_empty(it) || *name == NAMESPACES && it.is_array())
                .collect()
        }
        (Value::List(items), Shape::List(item)) => items.iter().map(|it| of(it, item)).collect(),
        (Value::Map(map), Shape::Names(item)) => {
            let entries = map.iter().map(|(name, it)| (name, of(it, item)));
            entries.filter(|(_, it)| !is_empty(it)).collect()
        }
        (Value::Scalar(scalar), Shape::Value(kind)) => match (kind, node.unquoted()) {
            (Type::Boolean, Some(Kind::Boolean(value))) => value.into(),
            (Type::Integer, Some(Kind::Integer(value))) => value.into(),
            (Type::Duration, Some(Kind::Integer(value))) if value != 0 => value.into(),
            // Earlier releases read what is stored, and have no unit for days.
            (Type::Duration, _) if scalar.text.contains('d') => {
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
