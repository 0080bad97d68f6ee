//! The part of the registry that a query needs to read, as ranges of repository names.
//!
//! Most tables are ordered by repository, so a query for one team can skip the rows of all others.

use super::keys::{self, Table};
use super::view::{Fault, Row, View};
use crate::metadata::limits::{ROWS_AFTER_SKIP, ROWS_PER_WALK};

/// Sorts after every character of a name.
const END: u8 = 0x7f;

/// Ordered, disjoint ranges that contain at least the wanted repositories. A reach only saves work:
/// the caller still checks each name that it gets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reach(Vec<(Vec<u8>, Vec<u8>)>);

impl Reach {
    /// Returns the reach of all repositories.
    pub fn everything() -> Self {
        Self::of(["**"])
    }

    /// Returns the reach of repository names and patterns.
    pub fn of(patterns: impl IntoIterator<Item = impl AsRef<str>>) -> Self {
        let mut ranges = Vec::from_iter(patterns.into_iter().map(|pattern| {
            // A name in a key is followed by a zero byte, or by nothing.
            let (start, end) = match pattern.as_ref().split_once(['*', '?']) {
                Some((start, _)) => (start.as_bytes(), END),
                None => (pattern.as_ref().as_bytes(), 1),
            };
            (start.to_vec(), [start, &[end]].concat())
        }));
        ranges.sort_unstable();
        ranges.dedup_by(|next, range| {
            let overlaps = next.0 <= range.1;
            if overlaps && next.1 > range.1 {
                range.1 = std::mem::take(&mut next.1);
            }
            overlaps
        });
        Self(ranges)
    }

    /// Returns the part of the reach in which a pattern can match.
    #[must_use]
    pub fn within(self, pattern: &str) -> Self {
        let (low, high) = Self::of([pattern]).0.swap_remove(0);
        let ranges = self.0.into_iter();
        let clamped = ranges.map(|(start, end)| (start.max(low.clone()), end.min(high.clone())));
        Self(clamped.filter(|(start, end)| start < end).collect())
    }

    /// Returns whether the reach excludes nothing.
    pub fn is_everything(&self) -> bool {
        *self == Self::everything()
    }

    /// Returns the start of the first range that ends after `name`.
    fn start_for(&self, name: &[u8]) -> Option<&[u8]> {
        let at = self.0.partition_point(|(_, end)| end.as_slice() <= name);
        self.0.get(at).map(|(start, _)| start.as_slice())
    }

    /// Examines at most `limit` rows from the key `from`, in a table whose keys consist of `front`,
    /// a repository and any other parts. Returns those in reach, and where the next page starts.
    ///
    /// # Errors
    /// Returns [`Fault::Read`] if the database fails.
    pub fn page<V: View + ?Sized>(
        &self,
        view: &V,
        (table, front): (Table, &[u8]),
        from: &[u8],
        mut limit: usize,
    ) -> Result<(Vec<Row>, Option<Vec<u8>>), Fault> {
        let from = from.strip_prefix(front).unwrap_or_default();
        let Some(start) = self.start_for(from) else {
            return Ok((Vec::new(), None));
        };
        if start > from {
            limit = limit.min(ROWS_AFTER_SKIP);
        }
        let mut rows = view.scan(table, front, &[front, start.max(from)].concat(), limit)?;
        let last = rows.last().filter(|_| rows.len() == limit);
        let next = last.map(|(key, _)| keys::after(key));
        rows.retain(|(key, _)| {
            let name = &key[front.len()..];
            self.start_for(name).is_some_and(|start| start <= name)
        });
        Ok((rows, next))
    }

    /// Visits the rows of all pages, in constant memory.
    ///
    /// # Errors
    /// Returns the fault of the database or of `visit`.
    pub fn for_each<V: View + ?Sized>(
        &self,
        view: &V,
        rows: (Table, &[u8]),
        mut visit: impl FnMut(&[u8], Vec<u8>) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        let mut next = Some(Vec::new());
        while let Some(from) = next {
            let page;
            (page, next) = self.page(view, rows, &from, ROWS_PER_WALK)?;
            for (key, row) in page {
                visit(&key, row)?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use roadstead_proto::wildcard::matches_repository;

    use super::super::view::Memory;
    use super::*;

    const NAMES: [&str; 8] = ["a", "a-b", "a.b/c", "a/b", "a/b/c", "a/bc", "ab", "b/a"];
    const PATTERNS: [&str; 9] = [
        "a", "a/**", "a/b", "a/b*", "a?", "a/**/c", "b/*", "**/a", "c",
    ];

    #[test]
    fn every_match_is_visited_once_and_in_order() {
        let mut state = Memory::default();
        for (name, number) in NAMES.iter().flat_map(|it| (0..40).map(move |n| (it, n))) {
            let key = format!("x\0{name}\0{number:02}").into_bytes();
            state.write([((Table::Counters, key), Some(Vec::new()))].into());
        }
        for choice in 0..1_usize << PATTERNS.len() {
            let chosen = (0..PATTERNS.len()).filter(|at| choice >> at & 1 == 1);
            let chosen = Vec::from_iter(chosen.map(|at| PATTERNS[at]));
            let filter = ["**", "a/**", "a"][choice % 3];
            let is_wanted = |name: &str| {
                matches_repository(filter, name)
                    && chosen.iter().any(|it| matches_repository(it, name))
            };
            let mut visited = Vec::new();
            let reach = Reach::of(&chosen).within(filter);
            let walked = reach.for_each(&state, (Table::Counters, b"x\0"), |key, _| {
                visited.push(keys::parts(key).swap_remove(1));
                Ok(())
            });
            walked.unwrap();
            visited.retain(|it| is_wanted(it));
            let expected = NAMES.iter().filter(|it| is_wanted(it));
            let expected = Vec::from_iter(expected.flat_map(|it| [*it; 40]));
            assert_eq!(visited, expected, "{chosen:?} within {filter}");
        }
    }
}
