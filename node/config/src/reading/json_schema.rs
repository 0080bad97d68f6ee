//! The JSON Schemas of documents: a strict one for the JSON API, and one for editors.

use std::slice;

use serde_json::{Map, Value, json};

use super::schema::{Key, Need, Shape, Support, Type};

/// Checks that the values of a JSON document have the types in its schema. The parser, which also
/// reads YAML, would take a number for a string, and null for an absent key.
pub fn check_types(schema: &Value, value: &Value, path: &str) -> Result<(), String> {
    let actual = match value {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(number) if number.is_f64() => "number",
        Value::Number(_) => "integer",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    };
    let expected = &schema["type"];
    let allowed = expected
        .as_array()
        .map_or(slice::from_ref(expected), Vec::as_slice);
    match value {
        // The parser reports unknown keys.
        _ if expected.is_null() => Ok(()),
        _ if !allowed.iter().any(|it| it == actual) => Err(format!(
            "{path:.256} has the type {actual}; expected {expected}"
        )),
        Value::Array(items) => items.iter().enumerate().try_for_each(|(index, item)| {
            check_types(&schema["items"], item, &format!("{path}[{index}]"))
        }),
        Value::Object(fields) => fields.iter().try_for_each(|(key, field)| {
            let declared = schema["properties"].get(key);
            let declared = declared.unwrap_or(&schema["additionalProperties"]);
            check_types(declared, field, &format!("{path}.{key:.64}"))
        }),
        _ => Ok(()),
    }
}

/// Returns the schema of a key in the JSON API.
pub(crate) fn for_api(key: &Key) -> Value {
    schema(key, for_api)
}

/// Returns a schema that also has choices and defaults, and accepts what YAML files may contain.
pub(crate) fn for_editors(key: &Key) -> Value {
    let mut schema = schema(key, for_editors);
    let mut types = match &key.shape {
        Shape::Any => return schema,
        Shape::Value(Type::String | Type::Size) => vec!["string", "number"],
        // Templates put quotes around booleans and numbers.
        Shape::Value(Type::Boolean) => vec!["boolean", "string"],
        Shape::Value(Type::Integer | Type::Duration) => vec!["integer", "string"],
        Shape::List(_) => vec!["array"],
        Shape::Section(_) | Shape::Names(_) => vec!["object"],
    };
    let is_text = matches!(key.shape, Shape::Value(Type::String));
    let accepts_null = !key.is_required() && matches!(key.need, None | Some(Need::Name));
    for (is_accepted, name) in [
        (is_text && (key.verbatim || key.unset.is_some()), "boolean"),
        (key.has_short_form || key.one_or_many && !is_text, "string"),
        (key.one_or_many && is_text, "array"),
        (accepts_null, "null"),
    ] {
        types.extend(is_accepted.then_some(name));
    }
    let (choices, default) = (key.choices(), key.fixed_default().and(key.default.clone()));
    let in_any_case = |words: &[&str]| {
        let either = |it: char| format!("[{it}{}]", it.to_ascii_uppercase());
        Vec::from_iter(
            words
                .iter()
                .map(|it| String::from_iter(it.chars().map(either))),
        )
        .join("|")
    };
    let pattern = match key.shape {
        Shape::Value(Type::Boolean) => in_any_case(&["true", "false", "yes", "no", "on", "off"]),
        Shape::Value(Type::Integer) => "[0-9]+".to_owned(),
        Shape::Value(Type::Duration) => "0|[+]?([0-9.]+([num\u{b5}\u{3bc}]?s|m|h|d))+".to_owned(),
        Shape::Value(Type::Size) => "[0-9.]+ *(%|B?|[KMGT](B|iB?))".to_owned(),
        _ if key.ignores_case => in_any_case(&choices),
        _ => String::new(),
    };
    let pattern = (!pattern.is_empty()).then(|| format!("^(|{pattern})$"));
    let unset = accepts_null.then_some([Value::Null, json!("")]).into_iter();
    let accepted = choices.iter().map(|it| json!(it)).chain(unset.flatten());
    let required = key.read_keys().filter(|(_, key)| key.is_required());
    let required = Vec::from_iter(required.map(|(name, _)| name));
    // A disabled entry needs no other key, and variables often supply the rest of a section.
    let is_complete = types.contains(&"object") && !key.keys().contains_key("disabled");
    for (name, value) in [
        ("type", Some(json!(types))),
        ("default", default),
        ("pattern", pattern.map(Value::from)),
        (
            "minimum",
            key.minimum.filter(|_| key.unset.is_none()).map(Value::from),
        ),
        ("maximum", key.maximum.map(Value::from)),
        ("examples", key.ignores_case.then(|| json!(choices))),
        (
            "enum",
            (!choices.is_empty() && !key.ignores_case).then(|| accepted.collect()),
        ),
        (
            "required",
            (is_complete && key.fields.is_empty()).then(|| json!(required)),
        ),
    ] {
        if let Some(value) = value.filter(|it| *it != json!([])) {
            schema[name] = value;
        }
    }
    for (name, key) in key.keys().iter().filter(|_| types.contains(&"object")) {
        if key.support == Support::Ignored {
            let description = format!("Ignored: {}.", key.description);
            schema["properties"][name] = json!({ "description": description, "deprecated": true });
        }
    }
    schema
}

fn schema(key: &Key, of: fn(&Key) -> Value) -> Value {
    match &key.shape {
        Shape::Value(Type::Boolean) => json!({ "type": "boolean" }),
        Shape::Value(Type::Integer) => json!({ "type": "integer" }),
        Shape::Value(Type::Duration) => {
            json!({ "type": ["string", "integer"], "examples": ["72h"] })
        }
        Shape::Value(Type::Size) => json!({ "type": "string", "examples": ["500GiB"] }),
        Shape::Value(Type::String) => json!({ "type": "string" }),
        Shape::Any => json!({}),
        Shape::List(item) => json!({ "type": "array", "items": of(item) }),
        Shape::Names(value) => json!({ "type": "object", "additionalProperties": of(value) }),
        Shape::Section(_) => {
            let properties = key.read_keys().map(|(name, key)| {
                let mut schema = of(key);
                if !key.description.is_empty() {
                    schema["description"] = key.describe().into();
                }
                (name.clone(), schema)
            });
            json!({
                "type": "object",
                "properties": Map::from_iter(properties),
                "additionalProperties": false,
            })
        }
    }
}
