//! Reads typed values from the tree and reports invalid ones.
//!
//! Reading continues with the default after an error, so one run finds every problem. When a
//! [`Section`] is dropped it reports each key that was not both declared and read, so a key can
//! be neither undocumented nor accepted and then forgotten.

use std::fmt::Write as _;
use std::ops::RangeInclusive;
use std::time::Duration;

use super::duration;
use super::error::Report;
use super::nearest::nearest;
use super::schema::{Key, Support};
use super::tree::{Entry, Kind, Map, Node, Origin, Scalar, Value};
use super::unsupported;

/// A description of the expected value, for error messages.
#[derive(Clone, Copy, Debug)]
pub(super) struct Expected {
    /// The kind of value, such as `a duration`.
    pub(super) what: &'static str,
    /// An example of a valid value, such as `60s`.
    pub(super) example: &'static str,
}

/// Creates an [`Expected`].
pub(super) const fn expected(what: &'static str, example: &'static str) -> Expected {
    Expected { what, example }
}

/// A reader for one map of the configuration. A missing map reads as an empty one.
#[derive(Debug)]
pub(super) struct Section<'t> {
    report: &'t Report,
    /// The full name of the section; empty for the root.
    path: String,
    origin: Origin,
    map: Option<&'t Map>,
    /// Whether the value is not a map. That error suppresses reports of missing keys.
    is_broken: bool,
    /// The declared keys.
    keys: &'static [Key],
    /// The keys read so far.
    known: Vec<&'static str>,
    /// Declared keys that messages do not offer.
    hidden: Vec<&'static str>,
}

impl<'t> Section<'t> {
    /// Creates the root section.
    pub(super) fn root(node: &'t Node, keys: &'static [Key], report: &'t Report) -> Self {
        // A missing top-level key has no line number.
        let mut section = Self::of(node, keys, String::new(), report);
        section.origin = Origin::Whole;
        section
    }

    /// Creates the root section of one of several documents. A missing key has the document's line.
    pub(super) fn document(node: &'t Node, keys: &'static [Key], report: &'t Report) -> Self {
        Self::of(node, keys, String::new(), report)
    }

    fn of(node: &'t Node, keys: &'static [Key], path: String, report: &'t Report) -> Self {
        let map = match &node.value {
            Value::Map(map) => Some(map),
            Value::Null => None,
            Value::Scalar(_) | Value::List(_) => {
                let name = if path.is_empty() {
                    "the configuration"
                } else {
                    &path
                };
                let found = node.describe();
                let message = format!("{name} is {found}; expected a map of keys and values");
                report.error(&node.origin, message);
                None
            }
        };
        Self {
            report,
            path,
            origin: node.origin.clone(),
            map,
            is_broken: map.is_none() && !node.is_null(),
            keys,
            known: Vec::new(),
            hidden: Vec::new(),
        }
    }

    /// Leaves a key that the caller refuses out of the valid keys and the suggestions.
    pub(super) fn hide(&mut self, key: &'static str) {
        self.hidden.push(key);
    }

    fn declared(&self, name: &str) -> Option<&'static Key> {
        self.keys.iter().find(|key| key.name == name)
    }

    fn keys_below(&self, name: &str) -> &'static [Key] {
        self.declared(name).map_or(&[], |key| key.shape.keys())
    }

    /// In tests, asserts that the declared default is the one applied.
    fn check_default<T: PartialEq>(&self, key: &str, applied: T, parse: fn(&str) -> Option<T>) {
        if cfg!(test)
            && let Some(declared) = self.declared(key).and_then(Key::literal_default)
        {
            assert!(
                parse(declared) == Some(applied),
                "{} does not apply its declared default {declared}",
                self.name(key)
            );
        }
    }

    /// Returns the report that collects this section's errors and warnings.
    pub(super) fn report(&self) -> &'t Report {
        self.report
    }

    /// Returns whether the section's value is not a map, which has already been reported.
    pub(super) fn is_broken(&self) -> bool {
        self.is_broken
    }

    /// Returns the location of the section.
    pub(super) fn origin(&self) -> &Origin {
        &self.origin
    }

    /// Returns the full name of a key of this section.
    pub(super) fn name(&self, key: &str) -> String {
        if self.path.is_empty() {
            key.to_owned()
        } else {
            format!("{}.{key}", self.path)
        }
    }

    /// Marks a key as read and returns its entry, even if the value is null.
    pub(super) fn entry(&mut self, key: &'static str) -> Option<&'t Entry> {
        self.known.push(key);
        self.map.and_then(|map| map.get(key))
    }

    /// Returns the value of a key. A null value counts as a missing key.
    pub(super) fn node(&mut self, key: &'static str) -> Option<&'t Node> {
        self.entry(key)
            .map(|entry| &entry.node)
            .filter(|node| !node.is_null())
    }

    /// Returns the entries that have not been read, for a reader that declares other keys.
    pub(super) fn take_rest(&mut self) -> Node {
        let mut map = self.map.take().cloned().unwrap_or_default();
        map.retain(|key, _| !self.known.contains(&key));
        Node {
            value: Value::Map(map),
            origin: self.origin.clone(),
        }
    }

    /// Returns a subsection.
    pub(super) fn section(&mut self, key: &'static str) -> Section<'t> {
        let path = self.name(key);
        let report = self.report;
        let keys = self.keys_below(key);
        match self.entry(key) {
            Some(entry) => Section::of(&entry.node, keys, path, report),
            None => Section {
                report,
                path,
                origin: self.origin.clone(),
                map: None,
                is_broken: self.is_broken,
                keys,
                known: Vec::new(),
                hidden: Vec::new(),
            },
        }
    }

    /// Reads a list of maps.
    pub(super) fn sections(&mut self, key: &'static str) -> Vec<Section<'t>> {
        let path = self.name(key);
        let report = self.report;
        let keys = self.keys_below(key);
        let items = self.items(key, expected("a list of maps", "`- key: value`"));
        let item = |(index, node)| Section::of(node, keys, format!("{path}[{index}]"), report);
        items.iter().enumerate().map(item).collect()
    }

    /// Reads a list of strings.
    pub(super) fn strings(&mut self, key: &'static str, wanted: Expected) -> Vec<String> {
        let path = self.name(key);
        let items = self.items(key, wanted);
        items
            .iter()
            .filter_map(|node| self.string_of(node, &path, wanted))
            .collect()
    }

    /// Reads a list of any values.
    pub(super) fn items(&mut self, key: &'static str, wanted: Expected) -> &'t [Node] {
        match self.node(key).map(|node| (&node.value, node)) {
            Some((Value::List(items), _)) => items,
            Some((_, node)) => {
                self.refuse(node, key, wanted);
                &[]
            }
            None => &[],
        }
    }

    /// Returns the entries of a map whose keys the operator chooses.
    pub(super) fn names(&mut self, key: &'static str) -> Vec<(&'t str, &'t Entry)> {
        match self.node(key).map(|node| (&node.value, node)) {
            Some((Value::Map(map), _)) => map.iter().collect(),
            Some((_, node)) => {
                self.refuse(node, key, expected("a map", "`name: value`"));
                Vec::new()
            }
            None => Vec::new(),
        }
    }

    /// Reads a boolean.
    pub(super) fn boolean(&mut self, key: &'static str, default: bool) -> bool {
        self.check_default(key, default, |text| text.parse().ok());
        let Some(node) = self.node(key) else {
            return default;
        };
        if let Some(Kind::Boolean(value)) = node.unquoted() {
            return value;
        }
        self.refuse(node, key, expected("true or false", "true"));
        default
    }

    /// Reads an integer within `bounds`.
    pub(super) fn integer(
        &mut self,
        key: &'static str,
        bounds: RangeInclusive<u32>,
        default: u32,
        wanted: Expected,
    ) -> u32 {
        self.check_default(key, default, |text| text.parse().ok());
        let Some(node) = self.node(key) else {
            return default;
        };
        if let Some(Kind::Integer(value)) = node.unquoted()
            && let Ok(value) = u32::try_from(value)
            && bounds.contains(&value)
        {
            return value;
        }
        self.refuse(node, key, wanted);
        default
    }

    /// Reads a string, which the file may also write as a number.
    pub(super) fn string(&mut self, key: &'static str, wanted: Expected) -> Option<String> {
        let node = self.node(key)?;
        let path = self.name(key);
        self.string_of(node, &path, wanted)
    }

    /// Reads a string and converts it with `parse`. Reports an error if that fails.
    pub(super) fn parsed<T>(
        &mut self,
        key: &'static str,
        wanted: Expected,
        parse: impl FnOnce(&str) -> Option<T>,
    ) -> Option<T> {
        let text = self.string(key, wanted)?;
        let parsed = parse(&text);
        if parsed.is_none()
            && let Some(node) = self.node(key)
        {
            self.refuse(node, key, wanted);
        }
        parsed
    }

    /// Reads a duration in Go's syntax that is at least `minimum`.
    pub(super) fn duration(
        &mut self,
        key: &'static str,
        minimum: Duration,
        default: Duration,
    ) -> Duration {
        self.check_default(key, default, duration::parse);
        let Some(node) = self.node(key) else {
            return default;
        };
        let found = match &node.value {
            Value::Scalar(Scalar {
                kind: Kind::Integer(count),
                ..
            }) => {
                let found = u128::try_from(*count)
                    .ok()
                    .and_then(duration::from_nanoseconds);
                if found.is_some_and(|found| found > Duration::ZERO) {
                    let path = self.name(key);
                    let message = format!(
                        "{path} is {count}, which means nanoseconds, as in Distribution; use \
                         {count}s for seconds"
                    );
                    self.report.warn(&node.origin, message);
                }
                found
            }
            Value::Scalar(Scalar {
                kind: Kind::String,
                text,
            }) => duration::parse(text),
            Value::Null | Value::Scalar(_) | Value::List(_) | Value::Map(_) => None,
        };
        match found {
            Some(found) if found >= minimum => found,
            Some(_) => {
                let (path, found) = (self.name(key), node.describe());
                let minimum = duration::show(minimum);
                let message = format!("{path} is {found}; expected at least {minimum}");
                self.report.error(&node.origin, message);
                default
            }
            None => {
                self.refuse(node, key, expected("a duration of zero or more", "1h30m"));
                default
            }
        }
    }

    /// Reads a duration for which zero selects the default, as in Distribution's health checks.
    pub(super) fn interval(&mut self, key: &'static str, default: Duration) -> Duration {
        let found = self.duration(key, Duration::ZERO, default);
        if found.is_zero() { default } else { found }
    }

    fn string_of(&self, node: &Node, path: &str, wanted: Expected) -> Option<String> {
        let is_literal = matches!(node.origin, Origin::Variable(_));
        if let Value::Scalar(scalar) = &node.value
            && (is_literal || !matches!(scalar.kind, Kind::Boolean(_)))
            && !scalar.text.is_empty()
        {
            return Some(scalar.text.clone());
        }
        self.report_invalid(node, path, wanted);
        None
    }

    /// Reports that a key's value is not what was expected.
    pub(super) fn refuse(&self, node: &Node, key: &str, wanted: Expected) {
        self.report_invalid(node, &self.name(key), wanted);
    }

    fn report_invalid(&self, node: &Node, path: &str, wanted: Expected) {
        let Expected { what, example } = wanted;
        let found = node.describe();
        let message = format!("{path} is {found}; expected {what}, for example {example}");
        self.report.error(&node.origin, message);
    }

    /// Reports that a key is missing.
    pub(super) fn missing(&self, key: &str, wanted: Expected) {
        if self.is_broken {
            return;
        }
        let path = self.name(key);
        let Expected { what, example } = wanted;
        let message = format!("{path} is missing; expected {what}, for example {example}");
        self.report.error(&self.origin, message);
    }

    fn unknown(&self, key: &str) -> String {
        let mut message = format!("{} is not a known key", self.name(key));
        let offered = self
            .keys
            .iter()
            .filter(|key| !self.hidden.contains(&key.name));
        let supported = offered.clone().filter(|key| key.support == Support::Read);
        let mut known: Vec<_> = supported.map(|key| key.name).collect();
        known.sort_unstable();
        // Writing into a string cannot fail.
        let _ = if let Some(suggestion) = nearest(key, offered.map(|key| key.name)) {
            write!(message, "; did you mean {}?", self.name(suggestion))
        } else if known.is_empty() {
            write!(message, "; {} takes no keys", self.path)
        } else {
            write!(message, "; valid keys: {}", known.join(", "))
        };
        message
    }
}

impl Drop for Section<'_> {
    fn drop(&mut self) {
        for (key, entry) in self.map.into_iter().flat_map(Map::iter) {
            match self.declared(key).map(|key| (key.support, key.description)) {
                Some(_) if self.known.contains(&key) => {}
                Some((Support::Ignored, reason)) => {
                    if !entry.node.is_null() {
                        let message = format!("{} is ignored: {reason}", self.name(key));
                        self.report.warn(&entry.node.origin, message);
                    }
                }
                Some((Support::Unsupported, risk)) => {
                    if entry.node.takes_effect() {
                        let message = unsupported::refusal(&self.name(key), risk);
                        self.report.error(&entry.origin, message);
                    }
                }
                Some((Support::Read, _)) | None => {
                    self.report.error(&entry.origin, self.unknown(key))
                }
            }
        }
    }
}
