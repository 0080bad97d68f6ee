//! The keys of a file, derived from the JSON Schema of the struct that it is read into.
//!
//! They decide what a file may contain, map variables to keys, and generate the reference.
//!
//! A field's doc comment describes its key. An `Option` may be absent. A list, a map and a boolean
//! are otherwise empty or false, and any other key is required unless it has a default.
//!
//! `#[serde(rename = "a.b")]` reads a field from a subsection, and `#[serde(rename = "..a")]` reads
//! the keys of a struct from the enclosing map. `#[schemars(extend("NAME" = VALUE))]` sets the
//! fields of [`Key`], and `#[schemars(range(min = 1))]` bounds an integer.

use std::any::TypeId;
use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use schemars::JsonSchema;
use schemars::generate::SchemaSettings;
use serde::Deserialize;
use serde_json::Value as Json;

pub(crate) type Keys = BTreeMap<String, Key>;

/// Begins the name of a field whose keys are in the enclosing map.
pub(super) const INLINE: &str = "..";

#[derive(Clone, Debug, Default)]
pub(crate) enum Shape {
    Value(Type),
    /// Any structure; nothing below it is checked.
    #[default]
    Any,
    Section(Keys),
    List(Box<Key>),
    /// A map whose names the user chooses.
    Names(Box<Key>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Type {
    String,
    Boolean,
    Integer,
    Duration,
    Size,
}

/// What happens when a key is set.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Support {
    #[default]
    Read,
    /// Loading warns that the key has no effect.
    Ignored,
    /// Loading fails, because ignoring the key would be unsafe.
    Unsupported,
}

/// What a key without a value means, if not the same as an absent key.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
pub(super) enum Need {
    /// The key is required, and `[]` is a value.
    Given,
    /// The key is required, and `[]` is no value.
    Required,
    /// The key is optional, but an unset template variable must not leave it without a value.
    NonNull,
    /// The same, and `[]` is no value.
    NonEmpty,
    /// The name of the section selects it.
    Name,
}

/// The values that Distribution's templates write for an unset key.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
pub(super) enum Unset {
    Blank,
    /// `false`, and anything empty.
    False,
    Zero,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Key {
    /// Markdown for the reference. For an ignored or unsupported key, the reason.
    pub(super) description: String,
    /// The value of an absent key, spelled as in a file.
    pub(super) default: Option<Json>,
    /// Describes a default that depends on other settings. The section's code applies it.
    otherwise: String,
    pub(super) need: Option<Need>,
    /// A section passes it on to its keys.
    pub(super) unset: Option<Unset>,
    /// The least duration.
    pub(super) shortest: Option<String>,
    /// Refuses a number of nanoseconds as a duration.
    pub(super) needs_unit: bool,
    /// Takes any scalar as text, even an empty one or a boolean. The values of a map always do.
    pub(super) verbatim: bool,
    pub(super) ignores_case: bool,
    /// Takes one value or a list. A string gets the items with commas between them.
    pub(super) one_or_many: bool,
    /// The section can also be written as one word.
    pub(super) has_short_form: bool,
    /// Variables set the names of this map as given, and not in lower case.
    pub(crate) keeps_case: bool,
    /// The name of Distribution's Go field, which its variables use.
    pub(crate) variable: String,
    /// The reference does not list the keys of this section.
    pub(super) is_brief: bool,
    /// A rendered document has this key even with its default.
    pub(super) is_always_shown: bool,
    /// The keys of Distribution that this section does not need, each with the reason.
    ignored: BTreeMap<String, String>,
    /// The keys of Distribution that this section refuses, each with the risk of ignoring it.
    unsupported: BTreeMap<String, String>,
    #[serde(rename = "enum")]
    choices: Vec<Option<String>>,
    pub(super) minimum: Option<i64>,
    pub(super) maximum: Option<i64>,
    #[serde(skip)]
    pub(crate) shape: Shape,
    #[serde(skip)]
    pub(crate) support: Support,
    #[serde(skip)]
    pub(super) is_optional: bool,
    /// The fields that lead from the enclosing struct to the value. A section that exists only in
    /// the names of fields has none.
    #[serde(skip)]
    pub(crate) fields: Vec<String>,
}

/// Returns the keys of a type.
pub(crate) fn of<T: JsonSchema + 'static>() -> &'static Key {
    static KNOWN: Mutex<BTreeMap<TypeId, &Key>> = Mutex::new(BTreeMap::new());
    let mut known = KNOWN.lock().unwrap_or_else(PoisonError::into_inner);
    known.entry(TypeId::of::<T>()).or_insert_with(|| {
        let settings = SchemaSettings::default().with(|it| it.inline_subschemas = true);
        let schema = settings.into_generator().into_root_schema_for::<T>();
        Box::leak(Box::new(Key::new(schema.as_value(), None, false)))
    })
}

impl Key {
    fn new(schema: &Json, unset: Option<Unset>, verbatim: bool) -> Self {
        let mut key = Self::deserialize(schema).expect("the attributes of a key are valid");
        let types = &schema["type"];
        let is = |name| types == name || types[0] == name || types[1] == name;
        key.description = key.description.replace('\n', " ");
        key.is_optional = is("null");
        key.unset = key.unset.or(unset);
        key.verbatim |= verbatim;
        key.shape = if schema["properties"].get("nanos").is_some() {
            Shape::Value(Type::Duration)
        } else if schema["format"] == "size" {
            Shape::Value(Type::Size)
        } else if is("string") {
            Shape::Value(Type::String)
        } else if is("integer") {
            let most = (schema["format"] == "uint32").then_some(u32::MAX.into());
            key.maximum = key.maximum.or(most);
            Shape::Value(Type::Integer)
        } else if is("boolean") {
            key.default = key.default.or((!key.is_optional).then_some(false.into()));
            Shape::Value(Type::Boolean)
        } else if is("array") {
            Shape::List(Self::new(&schema["items"], None, key.verbatim).into())
        } else if let Some(value) = schema.get("additionalProperties") {
            Shape::Names(Self::new(value, None, true).into())
        } else if is("object") {
            Shape::Section(key.children(schema))
        } else {
            Shape::Any
        };
        key
    }

    fn children(&self, schema: &Json) -> Keys {
        let mut keys = Keys::new();
        for (field, schema) in schema["properties"].as_object().into_iter().flatten() {
            let mut key = Self::new(schema, self.unset, false);
            if field.starts_with(INLINE) {
                merge(&mut keys, key.keys(), Some(field));
                continue;
            }
            key.fields.push(field.clone());
            let mut names = field.rsplit('.').map(str::to_owned);
            let leaf = Keys::from([(names.next().unwrap_or_default(), key)]);
            let nested = names.fold(leaf, |keys, name| Keys::from([(name, Self::section(keys))]));
            merge(&mut keys, &nested, None);
        }
        for (support, reasons) in [
            (Support::Ignored, &self.ignored),
            (Support::Unsupported, &self.unsupported),
        ] {
            for (name, reason) in reasons {
                let key = keys.entry(name.clone()).or_default();
                (key.support, key.description) = (support, reason.clone());
            }
        }
        keys
    }

    pub(crate) fn section(keys: Keys) -> Self {
        Self {
            shape: Shape::Section(keys),
            ..Self::default()
        }
    }

    /// Returns the keys of a section, or of each item in a list of sections.
    pub(crate) fn keys(&self) -> &Keys {
        static NONE: Keys = Keys::new();
        match &self.shape {
            Shape::Section(keys) => keys,
            Shape::List(item) => item.keys(),
            Shape::Value(_) | Shape::Any | Shape::Names(_) => &NONE,
        }
    }

    /// Like [`Self::keys`], without those that are ignored or unsupported.
    pub(crate) fn read_keys(&self) -> impl Iterator<Item = (&String, &Self)> {
        let keys = self.keys().iter();
        keys.filter(|(_, key)| key.support == Support::Read)
    }

    pub(super) fn choices(&self) -> Vec<&str> {
        self.choices.iter().flatten().map(String::as_str).collect()
    }

    pub(super) fn is_required(&self) -> bool {
        let is_value = matches!(self.shape, Shape::Value(_));
        matches!(self.need, Some(Need::Given | Need::Required))
            || is_value && !self.is_optional && self.default.is_none()
    }

    pub(super) fn default_text(&self) -> Option<String> {
        let default = self.default.as_ref()?;
        Some(default.as_str().map_or(default.to_string(), str::to_owned))
    }

    /// Returns the default, if it is the same in every configuration.
    pub(crate) fn fixed_default(&self) -> Option<String> {
        self.default_text()
            .filter(|text| !text.is_empty() && self.otherwise.is_empty())
    }

    /// Returns the description for a reference.
    pub(super) fn describe(&self) -> String {
        let required = if self.is_required() { " Required." } else { "" };
        format!("{}{required}", self.description)
    }

    /// Describes the default in Markdown. It is empty if there is none.
    pub(super) fn describe_default(&self) -> String {
        match self.default_text().filter(|text| !text.is_empty()) {
            None => self.otherwise.clone(),
            Some(text) if self.otherwise.is_empty() => format!("`{text}`"),
            Some(text) => format!("`{text}`; {}", self.otherwise),
        }
    }
}

/// Adds keys to a section. They are those of the inline `field`, if one is given.
fn merge(section: &mut Keys, keys: &Keys, field: Option<&String>) {
    for (name, key) in keys {
        if let (Shape::Section(below), []) = (&key.shape, key.fields.as_slice()) {
            let merged = section.entry(name.clone());
            let merged = merged.or_insert(Key::section(Keys::new()));
            if let Shape::Section(merged) = &mut merged.shape {
                merge(merged, below, field);
            }
        } else {
            let mut key = key.clone();
            key.fields.splice(..0, field.cloned());
            section.insert(name.clone(), key);
        }
    }
}
