//! Converts between the tree of a file and the JSON that serde reads into a struct.
//!
//! Only a key's type tells whether `1.10` is text or `"true"` a boolean. Comparing the tree with the
//! keys also finds every unknown key and wrong type in one run.

use std::time::Duration;

use schemars::JsonSchema;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value as Json, json};
use serde_path_to_error::Segment;

use super::Place;
use super::nearest::nearest;
use super::schema::{self, INLINE, Key, Need, Shape, Support, Type, Unset};
use super::tree::{Kind, Node, Origin, Scalar, Value};
use crate::values::duration;

/// Reads the value at a place. Returns `None` after reporting a problem.
pub(crate) fn read<T: DeserializeOwned + JsonSchema + 'static>(at: &Place<'_>) -> Option<T> {
    decode(at, &to_fields(at, schema::of::<T>())?)
}

/// The first half of [`read`].
pub(crate) fn to_fields(at: &Place<'_>, key: &Key) -> Option<Json> {
    at.report.if_valid(|| convert(at, key))
}

/// The second half of [`read`].
pub(crate) fn decode<T: DeserializeOwned>(at: &Place<'_>, fields: &Json) -> Option<T> {
    let report = |error: serde_path_to_error::Error<serde_json::Error>| {
        let steps = error.path().iter();
        let place = steps.fold(at.clone(), |place, step| match step {
            Segment::Seq { index } => place.item(*index),
            Segment::Map { key } if place.child(key).node.is_some() => place.child(key),
            Segment::Map { key } if !key.starts_with(INLINE) => place.at(key),
            _ => place,
        });
        place.refuse("", error.inner().to_string());
    };
    serde_path_to_error::deserialize(fields)
        .map_err(report)
        .ok()
}

/// Returns where the value of a key is among the fields of its struct.
pub(crate) fn field<'a>(fields: &'a mut Json, key: &Key) -> &'a mut Json {
    key.fields.iter().fold(fields, |json, name| &mut json[name])
}

/// Turns the serialized fields of a struct into a document, without the defaults.
pub(crate) fn to_document(fields: &Json, key: &Key) -> Json {
    match (&key.shape, fields) {
        (Shape::Section(_), Json::Object(_)) => {
            let entries = key.read_keys().filter_map(|(name, key)| {
                let value = key.fields.iter().fold(fields, |json, name| &json[name]);
                let is_shown = key.is_always_shown || key.default.as_ref() != Some(value);
                is_shown.then(|| (name.clone(), to_document(value, key)))
            });
            Map::from_iter(entries).into()
        }
        (Shape::List(item), Json::Array(items)) => {
            items.iter().map(|it| to_document(it, item)).collect()
        }
        _ => fields.clone(),
    }
}

fn convert(at: &Place<'_>, key: &Key) -> Json {
    let Some(node) = at.node.filter(|node| !is_unset(node, key)) else {
        return absent(at, key);
    };
    let converted = match (&key.shape, &node.value) {
        (Shape::Any, _) => Ok(true.into()),
        (Shape::Section(_), Value::Map(_)) => Ok(section(at, key)),
        (Shape::List(item), Value::List(_)) => {
            Ok(at.items("").map(|it| convert(&it, item)).collect())
        }
        (Shape::List(item), Value::Scalar(_)) if key.one_or_many => Ok(json!([convert(at, item)])),
        (Shape::Names(item), Value::Map(_)) => {
            let entries = at.entries().map(|(name, it)| (name, convert(&it, item)));
            Ok(entries.collect())
        }
        (Shape::Value(_), Value::List(items))
            if key.one_or_many
                && let Some(texts) = items.iter().map(Node::text).collect::<Option<Vec<_>>>() =>
        {
            Ok(texts.join(",").into())
        }
        (Shape::Value(kind), _) => scalar(at, node, *kind, key),
        // These do not quote the value, which may be a secret.
        (Shape::List(_), Value::Map(_)) => Err("must be a list; begin each item with `- `".into()),
        (Shape::List(_), _) => Err("must be a list; put the value in brackets".to_owned()),
        (Shape::Section(_) | Shape::Names(_), _) => {
            Err("must be a map of keys and values".to_owned())
        }
    };
    at.check("", converted).unwrap_or_default()
}

fn is_unset(node: &Node, key: &Key) -> bool {
    match (&key.shape, key.unset) {
        _ if node.is_null() => true,
        (Shape::List(_), _) => {
            matches!(key.need, Some(Need::Required | Need::NonEmpty))
                && node.value == Value::List(Vec::new())
        }
        (Shape::Value(_), Some(Unset::Blank)) => node.text() == Some(""),
        (Shape::Value(_), Some(Unset::False)) => !node.takes_effect(),
        (Shape::Value(kind), Some(Unset::Zero)) => {
            let time = node.text().and_then(duration::parse);
            node.unquoted() == Some(Kind::Integer(0))
                || *kind == Type::Duration && time == Some(Duration::ZERO)
        }
        _ => false,
    }
}

fn absent(at: &Place<'_>, key: &Key) -> Json {
    let is_written = at.node.is_some();
    if key.is_required() {
        match key.description.trim_end_matches('.') {
            "" => at.refuse("", "is missing"),
            description => at.refuse("", format!("is missing ({description})")),
        }
    } else if is_written && matches!(key.need, Some(Need::NonNull | Need::NonEmpty)) {
        at.refuse("", "has no value; set one or remove the key");
    }
    match (&key.shape, key.default_text()) {
        (Shape::Value(Type::String), Some(text)) => text.into(),
        (Shape::Value(kind), Some(text)) => {
            let node = Node::new(Value::Scalar(Scalar::string(&text)), &Origin::Whole);
            scalar(at, &node, *kind, key).expect("the default of a key is valid")
        }
        (Shape::Any, _) => is_written.into(),
        (Shape::Section(_), _) if is_written && key.need == Some(Need::Name) => section(at, key),
        _ if key.is_optional => Json::Null,
        (Shape::Section(_), _) => section(at, key),
        (Shape::List(_), _) => json!([]),
        (Shape::Names(_) | Shape::Value(_), _) => json!({}),
    }
}

fn section(at: &Place<'_>, key: &Key) -> Json {
    let mut fields = json!({});
    fill(&mut fields, at, key);
    fields
}

fn fill(fields: &mut Json, at: &Place<'_>, section: &Key) {
    for (name, key) in section.read_keys() {
        let at = at.child(name);
        if !key.fields.is_empty() {
            *field(fields, key) = convert(&at, key);
        } else if at.node.is_none_or(|it| it.is_null() || it.map().is_some()) {
            fill(fields, &at, key);
        } else {
            convert(&at, key);
        }
    }
    for (name, place) in at.entries() {
        let known = section.keys().get(name);
        match known.map(|key| (key.support, &key.description)) {
            None => place.refuse("", unknown(name, at, section)),
            Some((Support::Ignored, reason)) if place.has("") => {
                place.note("", format!("is ignored: {reason}"));
            }
            Some((Support::Unsupported, risk)) if place.node.is_some_and(Node::takes_effect) => {
                place.refuse("", unsupported(risk));
            }
            Some(_) => {}
        }
    }
}

/// Describes a setting that must not be dropped silently, with the risk of ignoring it.
pub(crate) fn unsupported(risk: &str) -> String {
    format!("is not supported; if it were ignored, {risk}. Remove it to start without it")
}

fn unknown(name: &str, at: &Place<'_>, section: &Key) -> String {
    let valid = Vec::from_iter(section.read_keys().map(|(name, _)| name.as_str()));
    let advice = match nearest(name, section.keys().keys().map(String::as_str)) {
        Some(suggestion) => format!("did you mean {}?", at.child(suggestion)),
        None if valid.is_empty() => format!("{at} takes no keys"),
        None => format!("valid keys: {}", valid.join(", ")),
    };
    format!("is not a known key; {advice}")
}

fn scalar(at: &Place<'_>, node: &Node, kind: Type, key: &Key) -> Result<Json, String> {
    match (kind, node.unquoted()) {
        (Type::String | Type::Size, _) => text(node, key),
        _ if key.verbatim => text(node, key),
        (Type::Boolean, Some(Kind::Boolean(value))) => Ok(value.into()),
        (Type::Boolean, _) => Err("expected true or false, for example true".to_owned()),
        (Type::Duration, _) => time(at, node, key).map(|it| json!(it)),
        (Type::Integer, found) => {
            let (least, most) = (key.minimum.unwrap_or(0), key.maximum.unwrap_or(i64::MAX));
            match found {
                Some(Kind::Integer(value)) if (least..=most).contains(&value) => Ok(value.into()),
                _ if most >= u32::MAX.into() => Err(format!("expected an integer from {least}")),
                _ => Err(format!("expected an integer from {least} to {most}")),
            }
        }
    }
}

fn text(node: &Node, key: &Key) -> Result<Json, String> {
    // YAML reads a region such as `no` as a boolean, but a variable is literal.
    let is_literal = key.unset.is_some() || matches!(node.origin, Origin::Variable(_));
    let text = match &node.value {
        Value::Scalar(Scalar { text, .. }) if key.ignores_case => Some(text.to_ascii_lowercase()),
        Value::Scalar(Scalar { text, kind }) => {
            let is_text = !text.is_empty() && (is_literal || !matches!(kind, Kind::Boolean(_)));
            (key.verbatim || is_text).then(|| text.clone())
        }
        _ => None,
    };
    match (text, key.choices().as_slice()) {
        (Some(text), choices) if choices.is_empty() || choices.contains(&text.as_str()) => {
            Ok(text.into())
        }
        (_, []) => Err(match node.text() {
            None => "expected a single value".to_owned(),
            Some("") => "expected a value; set one or remove the key".to_owned(),
            Some(_) => "expected text; put it in quotes".to_owned(),
        }),
        (_, [only]) => Err(format!("expected {only}")),
        (_, [others @ .., last]) => Err(format!("expected {} or {last}", others.join(", "))),
    }
}

fn time(at: &Place<'_>, node: &Node, key: &Key) -> Result<Duration, String> {
    let found = match &node.value {
        Value::Scalar(Scalar { kind, .. })
            if let Kind::Integer(count @ 0..) = *kind
                && !key.needs_unit =>
        {
            if count > 0 {
                let meaning = "which means nanoseconds, as in Distribution";
                at.note(
                    "",
                    format!("is {count}, {meaning}; use {count}s for seconds"),
                );
            }
            Some(Duration::from_nanos(count.unsigned_abs()))
        }
        _ => node.text().and_then(duration::parse),
    };
    let found = found.ok_or("expected a duration, for example 1h30m, 168h or 7d")?;
    match &key.shortest {
        Some(least) if Some(found) < duration::parse(least) => {
            Err(format!("expected at least {least}"))
        }
        _ => Ok(found),
    }
}
