//! The untyped content of a file, which variables and Distribution's rules change before it is read.
//!
//! Unlike a JSON value, it keeps the spelling of each scalar and where it was written.

use std::collections::BTreeMap;

use crate::limits::CONFIG_VALUE_SHOWN_MAX;

/// The location of a value. Problems are listed in this order.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Origin {
    /// The configuration as a whole, for a missing key or an unreadable file.
    Whole,
    /// A line of the file, counted from one.
    Line(usize),
    /// An environment variable, by its full name.
    Variable(String),
}

/// The type of a scalar.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Kind {
    /// `true` or `false`, or one of YAML 1.1's other spellings, which Distribution reads too.
    Boolean(bool),
    Integer(i64),
    /// Any other number.
    Float,
    /// Any other scalar, and every quoted one.
    String,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Scalar {
    /// The text as written, without quotes: `0.10` stays `0.10`.
    pub(crate) text: String,
    pub(crate) kind: Kind,
}

pub(crate) type Map = BTreeMap<String, Node>;

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Value {
    /// An empty value, which counts as unset.
    Null,
    Scalar(Scalar),
    List(Vec<Node>),
    Map(Map),
}

/// A value and its location, which in a map is that of its key.
#[derive(Clone, Debug, PartialEq)]
pub struct Node {
    pub(crate) value: Value,
    pub(crate) origin: Origin,
}

/// Appends a key to a path such as `http.tls`.
pub(crate) fn join(path: &str, key: &str) -> String {
    let is_complete = path.is_empty() || key.is_empty() || key.starts_with('[');
    [path, key].join(if is_complete { "" } else { "." })
}

pub(crate) fn last_key(path: &str) -> &str {
    path.rsplit('.').next().unwrap_or(path)
}

impl Node {
    pub(crate) fn new(value: Value, origin: &Origin) -> Self {
        let origin = origin.clone();
        Self { value, origin }
    }

    pub(crate) fn empty_map() -> Self {
        Self::new(Value::Map(Map::new()), &Origin::Whole)
    }

    pub(crate) fn is_null(&self) -> bool {
        self.value == Value::Null
    }

    /// Returns whether the value is null, or a map without keys.
    pub(crate) fn is_empty(&self) -> bool {
        self.is_null() || self.map().is_some_and(Map::is_empty)
    }

    pub(crate) fn text(&self) -> Option<&str> {
        match &self.value {
            Value::Scalar(scalar) => Some(&scalar.text),
            _ => None,
        }
    }

    pub(crate) fn items(&self) -> &[Self] {
        match &self.value {
            Value::List(items) => items,
            _ => &[],
        }
    }

    pub(crate) fn map(&self) -> Option<&Map> {
        match &self.value {
            Value::Map(map) => Some(map),
            _ => None,
        }
    }

    pub(crate) fn map_mut(&mut self) -> Option<&mut Map> {
        match &mut self.value {
            Value::Map(map) => Some(map),
            _ => None,
        }
    }

    pub(crate) fn entries(&self) -> impl Iterator<Item = (&String, &Self)> {
        self.map().into_iter().flatten()
    }

    /// Returns a copy of a map with only some of its keys.
    pub(crate) fn filtered(&self, keep: impl Fn(&str) -> bool) -> Self {
        let kept = self.entries().filter(|(key, _)| keep(key));
        let map = kept.map(|(key, node)| (key.clone(), node.clone()));
        Self::new(Value::Map(map.collect()), &self.origin)
    }

    /// Returns the node at a path such as `http.tls`.
    pub(crate) fn get(&self, path: &str) -> Option<&Self> {
        let mut keys = path.split('.');
        keys.try_fold(self, |node, key| node.map()?.get(key))
    }

    pub(crate) fn get_mut(&mut self, path: &str) -> Option<&mut Self> {
        let mut keys = path.split('.');
        keys.try_fold(self, |node, key| node.map_mut()?.get_mut(key))
    }

    /// Describes the value for an error message.
    pub(crate) fn describe(&self) -> String {
        let scalar = match &self.value {
            Value::Null => return "empty".to_owned(),
            Value::List(_) => return "a list".to_owned(),
            Value::Map(_) => return "a map".to_owned(),
            // It may be a private key that was pasted in place of its path.
            Value::Scalar(it) if it.text.contains("-----BEGIN") => return "PEM data".to_owned(),
            Value::Scalar(scalar) => scalar,
        };
        let mut text: String = scalar.text.chars().take(CONFIG_VALUE_SHOWN_MAX).collect();
        if text.len() < scalar.text.len() {
            text.push_str("...");
        }
        match scalar.kind {
            Kind::Boolean(_) => format!("the boolean {text}"),
            Kind::Integer(_) => format!("the integer {text}"),
            Kind::Float => format!("the number {text}"),
            Kind::String => format!("the string {text:?}"),
        }
    }

    /// Returns whether this node or anything below it has an effect. Empty and false values have
    /// none, nor does a map with `disabled: true`.
    pub(crate) fn takes_effect(&self) -> bool {
        match &self.value {
            Value::Null => false,
            Value::Scalar(scalar) => !scalar.text.is_empty() && scalar.kind != Kind::Boolean(false),
            Value::List(items) => items.iter().any(Self::takes_effect),
            Value::Map(map) => {
                let is_disabled = map.get("disabled").is_some_and(
                    |it| matches!(&it.value, Value::Scalar(it) if it.kind == Kind::Boolean(true)),
                );
                !is_disabled && map.values().any(Self::takes_effect)
            }
        }
    }

    /// Returns the type that a scalar would have without quotes, which templates add to booleans
    /// and numbers.
    pub(crate) fn unquoted(&self) -> Option<Kind> {
        let text = self.text()?;
        let boolean = text.to_ascii_lowercase().parse().ok().map(Kind::Boolean);
        boolean.or_else(|| Some(Scalar::plain(text)?.kind))
    }
}

impl Scalar {
    /// Resolves an unquoted scalar as YAML 1.2 does, but also accepts YAML 1.1 booleans. Returns
    /// `None` for null.
    ///
    /// Distribution's YAML library reads `yes` and `on` as booleans, so existing files use them.
    pub(crate) fn plain(text: &str) -> Option<Self> {
        let kind = match text {
            "" | "~" | "null" | "Null" | "NULL" => return None,
            "true" | "True" | "TRUE" | "yes" | "Yes" | "YES" | "on" | "On" | "ON" => {
                Kind::Boolean(true)
            }
            "false" | "False" | "FALSE" | "no" | "No" | "NO" | "off" | "Off" | "OFF" => {
                Kind::Boolean(false)
            }
            _ => match integer(text) {
                Some(value) => Kind::Integer(value),
                None if is_float(text) => Kind::Float,
                None => Kind::String,
            },
        };
        Some(Self {
            text: text.to_owned(),
            kind,
        })
    }

    /// Creates a scalar that is quoted or otherwise marked as a string.
    pub(crate) fn string(text: &str) -> Self {
        Self {
            text: text.to_owned(),
            kind: Kind::String,
        }
    }
}

fn integer(text: &str) -> Option<i64> {
    if let Some(digits) = text.strip_prefix("0x") {
        return unsigned(digits, 16);
    }
    if let Some(digits) = text.strip_prefix("0o") {
        return unsigned(digits, 8);
    }
    // YAML 1.1 reads `010` as eight and YAML 1.2 as ten, so it is not accepted as an integer.
    let digits = text.strip_prefix(['+', '-']).unwrap_or(text);
    if digits.len() > 1 && digits.starts_with('0') {
        return None;
    }
    digits
        .bytes()
        .all(|byte| byte.is_ascii_digit())
        .then(|| text.parse().ok())?
}

fn unsigned(digits: &str, radix: u32) -> Option<i64> {
    // The standard parser accepts a sign, which is not valid after a radix prefix.
    let plain = digits.bytes().all(|byte| byte.is_ascii_alphanumeric());
    plain.then(|| i64::from_str_radix(digits, radix).ok())?
}

fn is_float(text: &str) -> bool {
    // The standard parser also accepts `inf` and `nan`, which YAML writes with a leading dot.
    let numeric = |byte: u8| byte.is_ascii_digit() || b"+-.eE".contains(&byte);
    text.bytes().any(|byte| byte.is_ascii_digit())
        && text.bytes().all(numeric)
        && text.parse::<f64>().is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_scalars_resolve_to_yaml_types() {
        let string = Some(Kind::String);
        for (text, expected) in [
            ("", None),
            ("~", None),
            ("null", None),
            ("true", Some(Kind::Boolean(true))),
            ("yes", Some(Kind::Boolean(true))),
            ("OFF", Some(Kind::Boolean(false))),
            ("y", string),
            ("0", Some(Kind::Integer(0))),
            ("-7", Some(Kind::Integer(-7))),
            ("+7", Some(Kind::Integer(7))),
            ("0x1F", Some(Kind::Integer(31))),
            ("0o17", Some(Kind::Integer(15))),
            ("0x-1", string),
            ("010", Some(Kind::Float)),
            ("99999999999999999999", Some(Kind::Float)),
            ("0.1", Some(Kind::Float)),
            ("1e3", Some(Kind::Float)),
            ("-", string),
            ("inf", string),
            ("1h", string),
            (":5000", string),
            ("12:30", string),
        ] {
            let found = Scalar::plain(text).map(|scalar| scalar.kind);
            assert_eq!(found, expected, "{text:?}");
        }
    }
}
