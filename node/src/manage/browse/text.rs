//! Matches and bounds untrusted text.

use std::cmp::Ordering;
use std::collections::BTreeSet;

use serde::Serialize;
use utoipa::ToSchema;

use super::limits::{ENTRIES_MAX, NAME_CHARS_MAX, VALUE_CHARS_MAX};

#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Pair {
    pub(crate) name: String,
    pub(crate) value: String,
}

/// Converts protobuf's empty string or zero to `None`.
pub(crate) fn present<T: Default + PartialEq>(value: T) -> Option<T> {
    (value != T::default()).then_some(value)
}

/// The first twelve digits, as Docker shows them.
pub(crate) fn short_digest(digest: &str) -> &str {
    let hex = digest.split_once(':').map_or(digest, |(_, hex)| hex);
    hex.get(..12).unwrap_or(hex)
}

/// Substring search that ignores ASCII case.
pub(super) fn contains(text: &str, part: &str) -> bool {
    part.is_empty()
        || text
            .as_bytes()
            .windows(part.len())
            .any(|window| window.eq_ignore_ascii_case(part.as_bytes()))
}

/// Orders text so that `2.3.12` follows `2.3.9`.
pub(super) fn compare_versions(a: &str, b: &str) -> Ordering {
    fn parts(text: &str) -> impl Iterator<Item = (usize, &[u8])> {
        let runs = text
            .as_bytes()
            .chunk_by(|a, b| a.is_ascii_digit() == b.is_ascii_digit());
        runs.map(|run| match run.iter().position(|byte| *byte != b'0') {
            _ if !run[0].is_ascii_digit() => (usize::MAX, run),
            Some(start) => (run.len() - start, &run[start..]),
            None => (0, &[][..]),
        })
    }
    parts(a).cmp(parts(b)).then_with(|| a.cmp(b))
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
