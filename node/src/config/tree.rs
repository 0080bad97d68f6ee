//! The untyped configuration: a tree of maps, lists and scalars.
//!
//! Every node records its origin, so that an error can name a line or a variable. This is not a
//! general YAML document: keys are strings, and tags and aliases are already resolved.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry as Slot;

use super::limits::CONFIG_VALUE_SHOWN_MAX;

/// The location of a value. Problems are listed in this order.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Origin {
    /// The configuration as a whole, for a missing key or an unreadable file.
    Whole,
    /// A line of the file, counted from one.
    Line(usize),
    /// An environment variable, by its full name.
    Variable(String),
}

/// The type of a scalar.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Kind {
    /// `true` or `false`, or one of YAML 1.1's other spellings, which Distribution reads too.
    Boolean(bool),
    /// An integer.
    Integer(i64),
    /// Any other number.
    Float,
    /// Any other scalar, and every quoted one.
    String,
}

/// A leaf value: its source text and its type.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Scalar {
    /// The text as written, without quotes: `0.10` stays `0.10`.
    pub(super) text: String,
    /// The type that the text resolves to.
    pub(super) kind: Kind,
}

/// The content of a node.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Value {
    /// An empty value, which counts as unset.
    Null,
    /// A leaf.
    Scalar(Scalar),
    /// A sequence.
    List(Vec<Node>),
    /// A mapping.
    Map(Map),
}

/// A value and its location.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Node {
    pub(super) value: Value,
    pub(super) origin: Origin,
}

/// One key of a [`Map`].
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Entry {
    /// The location of the key itself.
    pub(super) origin: Origin,
    /// The value of the key.
    pub(super) node: Node,
}

/// A mapping with string keys.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Map {
    entries: BTreeMap<String, Entry>,
}

impl Map {
    /// Returns the entry with exactly this key.
    pub(super) fn get(&self, key: &str) -> Option<&Entry> {
        self.entries.get(key)
    }

    /// Returns the entry with exactly this key, mutably.
    pub(super) fn get_mut(&mut self, key: &str) -> Option<&mut Entry> {
        self.entries.get_mut(key)
    }

    /// Removes and returns the entry with exactly this key.
    pub(super) fn remove(&mut self, key: &str) -> Option<Entry> {
        self.entries.remove(key)
    }

    /// Inserts an entry, replacing any existing one, and returns a reference to it.
    pub(super) fn put(&mut self, key: String, entry: Entry) -> &mut Entry {
        match self.entries.entry(key) {
            Slot::Occupied(mut slot) => {
                slot.insert(entry);
                slot.into_mut()
            }
            Slot::Vacant(slot) => slot.insert(entry),
        }
    }

    /// Returns the existing key that equals `name` ignoring case, or `name` if there is none.
    pub(super) fn spelling(&self, name: &str) -> String {
        let same = |key: &&String| key.eq_ignore_ascii_case(name);
        self.entries
            .keys()
            .find(same)
            .map_or_else(|| name.to_owned(), Clone::clone)
    }

    /// Keeps the entries for which `keep` returns true.
    pub(super) fn retain(&mut self, mut keep: impl FnMut(&str, &mut Entry) -> bool) {
        self.entries.retain(|key, entry| keep(key, entry));
    }

    /// Iterates over the entries in key order.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&str, &Entry)> {
        self.entries
            .iter()
            .map(|(key, entry)| (key.as_str(), entry))
    }
}

impl Node {
    /// Creates an empty map.
    pub(super) fn empty_map(origin: Origin) -> Self {
        Self {
            value: Value::Map(Map::default()),
            origin,
        }
    }

    /// Creates a null node.
    pub(super) fn null(origin: Origin) -> Self {
        Self {
            value: Value::Null,
            origin,
        }
    }

    /// Returns whether the value is null.
    pub(super) fn is_null(&self) -> bool {
        self.value == Value::Null
    }

    /// Describes the value for an error message.
    pub(super) fn describe(&self) -> String {
        let Value::Scalar(scalar) = &self.value else {
            return match self.value {
                Value::List(_) => "a list".to_owned(),
                Value::Map(_) => "a map".to_owned(),
                Value::Null | Value::Scalar(_) => "empty".to_owned(),
            };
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

    /// Returns whether this node or anything below it would have an effect if the setting were
    /// supported.
    ///
    /// Empty and false values have no effect, nor does a map with `disabled: true`.
    pub(super) fn takes_effect(&self) -> bool {
        match &self.value {
            Value::Null => false,
            Value::Scalar(scalar) => !scalar.text.is_empty() && scalar.kind != Kind::Boolean(false),
            Value::List(items) => items.iter().any(Self::takes_effect),
            Value::Map(map) => {
                let disabled = map
                    .get("disabled")
                    .is_some_and(|entry| entry.node.is_true());
                !disabled && map.iter().any(|(_, entry)| entry.node.takes_effect())
            }
        }
    }

    /// Returns the type that a scalar would have without quotes, which templates add to booleans
    /// and numbers.
    pub(super) fn unquoted(&self) -> Option<Kind> {
        match &self.value {
            Value::Scalar(scalar) => Some(Scalar::plain(&scalar.text)?.kind),
            Value::Null | Value::List(_) | Value::Map(_) => None,
        }
    }

    fn is_true(&self) -> bool {
        matches!(
            &self.value,
            Value::Scalar(Scalar {
                kind: Kind::Boolean(true),
                ..
            })
        )
    }
}

impl Scalar {
    /// Resolves an unquoted scalar as YAML 1.2 does, but also accepts YAML 1.1 booleans. Returns
    /// `None` for null.
    ///
    /// Distribution's YAML library reads `yes` and `on` as booleans, so existing files use them.
    pub(super) fn plain(text: &str) -> Option<Self> {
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
    pub(super) fn string(text: &str) -> Self {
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
