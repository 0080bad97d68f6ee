//! Matches and bounds untrusted text.

use std::cmp::Ordering;
use std::collections::BTreeSet;

use serde::Serialize;
use utoipa::ToSchema;

use super::limits::{ENTRIES_MAX, NAME_CHARS_MAX, VALUE_CHARS_MAX};

#[derive(Debug, Serialize, ToSchema)]
pub struct Pair {
    pub name: String,
    pub value: String,
}

/// Converts protobuf's empty string or zero to `None`.
pub fn present<T: Default + PartialEq>(value: T) -> Option<T> {
    (value != T::default()).then_some(value)
}

/// The first twelve digits, as Docker shows them.
pub fn short_digest(digest: &str) -> &str {
    let hex = digest.split_once(':').map_or(digest, |(_, hex)| hex);
    hex.get(..12).unwrap_or(hex)
}

/// Substring search that ignores ASCII case.
pub(crate) fn contains(text: &str, part: &str) -> bool {
    part.is_empty()
        || text
            .as_bytes()
            .windows(part.len())
            .any(|window| window.eq_ignore_ascii_case(part.as_bytes()))
}

/// A run of digits or of other characters in a tag. The order of the variants is that of tags.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Run<'a> {
    /// Text after a number, such as `-rc`.
    Suffix(&'a [u8]),
    End,
    /// The number of digits without leading zeros, and those digits.
    Number(usize, &'a [u8]),
    Text(&'a [u8]),
}

/// Orders text so that `2.3.12` follows `2.3.9`, and `1.0.0` follows `1.0.0-rc.1`.
pub(super) fn compare_versions(a: &str, b: &str) -> Ordering {
    fn runs(text: &str) -> impl Iterator<Item = Run<'_>> {
        let runs = text
            .as_bytes()
            .chunk_by(|a, b| a.is_ascii_digit() == b.is_ascii_digit());
        let runs = runs.enumerate().map(|(index, run)| match run[0] {
            b'0'..=b'9' => {
                let zeros = run.iter().take_while(|byte| **byte == b'0').count();
                Run::Number(run.len() - zeros, &run[zeros..])
            }
            // A dot continues a version, and Helm stores the `+` before a build as `_`.
            first if index == 0 || b"._".contains(&first) => Run::Text(run),
            _ => Run::Suffix(run),
        });
        runs.chain([Run::End])
    }
    runs(a).cmp(runs(b)).then_with(|| a.cmp(b))
}

pub(super) fn short_name(text: &str) -> String {
    shortened(text, NAME_CHARS_MAX).unwrap_or_else(|| text.to_owned())
}

fn shortened(text: &str, chars_max: usize) -> Option<String> {
    let (end, _) = text.char_indices().nth(chars_max)?;
    Some(format!("{}…", &text[..end]))
}

/// Applies the limits to an artifact's details, and tells the reader what was left out.
#[derive(Debug, Default)]
pub(super) struct Notices(pub(super) BTreeSet<String>);

impl Notices {
    pub(super) fn add(&mut self, notice: impl Into<String>) {
        self.0.insert(notice.into());
    }

    pub(super) fn value(&mut self, text: &str) -> String {
        let Some(short) = shortened(text, VALUE_CHARS_MAX) else {
            return text.to_owned();
        };
        self.add(format!(
            "Values longer than {VALUE_CHARS_MAX} characters are shortened."
        ));
        short
    }

    pub(super) fn list<T>(&mut self, what: &str, items: impl IntoIterator<Item = T>) -> Vec<T> {
        let mut items: Vec<_> = items.into_iter().take(ENTRIES_MAX + 1).collect();
        if items.len() > ENTRIES_MAX {
            items.pop();
            self.add(format!("Only the first {ENTRIES_MAX} {what} are shown."));
        }
        items
    }

    pub(super) fn pairs(
        &mut self,
        what: &str,
        pairs: impl IntoIterator<Item = (impl AsRef<str>, impl AsRef<str>)>,
    ) -> Vec<Pair> {
        let pairs = self.list(what, pairs).into_iter();
        pairs
            .map(|(name, value)| Pair {
                name: self.value(name.as_ref()),
                value: self.value(value.as_ref()),
            })
            .collect()
    }
}
