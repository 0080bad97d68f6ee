//! Reads the untrusted texts and lists of a JSON document in bounded memory.

use std::fmt;
use std::marker::PhantomData;

use serde::de::{SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};

use super::limits::FIELD_CHARS_MAX;

/// One line of bounded length.
pub(super) fn shorten(text: &str) -> String {
    let mut characters = text.chars().map(|c| if c.is_control() { ' ' } else { c });
    let mut short: String = characters.by_ref().take(FIELD_CHARS_MAX).collect();
    if characters.next().is_some() {
        short.push('…');
    }
    short
}

/// A shortened string, which is empty if the field is missing or null.
#[derive(Default, Deserialize)]
#[serde(from = "Option<String>")]
pub(super) struct Text(pub(super) String);

impl From<Option<String>> for Text {
    fn from(text: Option<String>) -> Self {
        Self(shorten(&text.unwrap_or_default()))
    }
}

impl Fold for Text {
    type Total = String;

    fn add_to(self, list: &mut String) {
        if list.is_empty() {
            *list = self.0;
        } else if list.len() <= FIELD_CHARS_MAX {
            list.extend([", ", self.0.as_str()]);
        }
    }
}

/// An item of a list that is summarized instead of stored.
pub(super) trait Fold {
    type Total: Default;

    fn add_to(self, total: &mut Self::Total);
}

/// The summary of a list of `T`. Go encodes an empty list as null.
pub(super) struct Folded<T: Fold>(pub(super) T::Total);

impl<T: Fold> Default for Folded<T> {
    fn default() -> Self {
        Self(T::Total::default())
    }
}

impl<'de, T: Fold + Deserialize<'de>> Deserialize<'de> for Folded<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(Folder(PhantomData))
    }
}

struct Folder<T>(PhantomData<T>);

impl<'de, T: Fold + Deserialize<'de>> Visitor<'de> for Folder<T> {
    type Value = Folded<T>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a list")
    }

    fn visit_unit<E>(self) -> Result<Self::Value, E> {
        Ok(Folded::default())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Self::Value, A::Error> {
        let mut total = T::Total::default();
        while let Some(item) = items.next_element::<T>()? {
            item.add_to(&mut total);
        }
        Ok(Folded(total))
    }
}
