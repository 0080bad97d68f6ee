//! Selects one page from rows that arrive in any order.
//!
//! A cursor holds the sort key of a row, so changes to other rows do not shift later pages.

use std::cmp::Ordering;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use roadstead_cluster::metadata::Fault;
use serde::Serialize;
use utoipa::ToSchema;

use crate::browse::Error;
use crate::browse::limits::{BULK_PAGE_MAX, PAGE_DEFAULT, PAGE_MAX, QUERY_BYTES_MAX};
use crate::browse::text::compare_versions;

/// One page of a counted list.
#[derive(Debug, Serialize, ToSchema)]
pub struct Page<T> {
    pub items: Vec<T>,
    /// The number of matches that the caller may see.
    pub total: u64,
    /// The number of matches before this page.
    pub offset: u64,
    /// Whether `total` and `offset` are only lower bounds. A large trash is not counted in full.
    pub is_partial: bool,
    /// The cursor of the previous page.
    pub previous: Option<String>,
    /// The cursor of the next page; null on the last one.
    pub next: Option<String>,
}

impl<T> Page<T> {
    pub fn end(&self) -> u64 {
        self.offset + self.items.len() as u64
    }
}

/// One page of a list that is not counted. It can be empty without being the last.
#[derive(Debug, Serialize, ToSchema)]
pub struct Batch<T> {
    pub items: Vec<T>,
    /// The cursor of the next page; null on the last one.
    pub next: Option<String>,
}

impl<T> Batch<T> {
    /// Builds a page of a list that is ordered by name, whose cursor is the last name.
    pub fn by_name(items: Vec<T>, has_more: bool, name: impl Fn(&T) -> &str) -> Self {
        let next = items.last().filter(|_| has_more).map(name);
        Self {
            next: next.map(str::to_owned),
            items,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sort {
    Name,
    /// By name, comparing numbers by their value.
    Version,
    Pushed,
    Pulled,
    Size,
    Tags,
}

impl Sort {
    /// The orders of each listing. The first is its default.
    pub const REPOSITORIES: &[Self] = &[Self::Name, Self::Pushed, Self::Size, Self::Tags];
    pub const TAGS: &[Self] = &[
        Self::Pushed,
        Self::Name,
        Self::Version,
        Self::Size,
        Self::Pulled,
    ];
    pub const TAGS_OF_IMAGE: &[Self] = &[Self::Version];
    pub const TRASH: &[Self] = &[Self::Pushed];
    pub const SEARCH: &[Self] = &[Self::Name];

    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Name => "name",
            Self::Version => "version",
            Self::Pushed => "pushed",
            Self::Pulled => "pulled",
            Self::Size => "size",
            Self::Tags => "tags",
        }
    }
}

/// A listing as a client requests it. Empty values select the defaults.
#[derive(Debug, Default)]
pub struct Parameters<'a> {
    pub text: &'a str,
    pub sort: &'a str,
    pub order: &'a str,
    pub cursor: &'a str,
    pub limit: Option<usize>,
}

impl Parameters<'_> {
    pub fn limit(&self) -> Result<usize, Error> {
        match self.limit.unwrap_or(PAGE_DEFAULT) {
            limit @ 1..=PAGE_MAX => Ok(limit),
            _ => Err(Error::Invalid(format!(
                "limit must be an integer from 1 to {PAGE_MAX}"
            ))),
        }
    }

    /// The cursor of a listing of events.
    pub fn sequence(&self) -> Result<Option<u64>, Error> {
        let cursor = crate::browse::present(self.cursor);
        cursor
            .map(|text| text.parse().map_err(|_| invalid_cursor()))
            .transpose()
    }

    pub fn listing(&self, sorts: &[Sort]) -> Result<Listing, Error> {
        if self.text.len() > QUERY_BYTES_MAX {
            return Err(Error::Invalid(format!(
                "the search text is longer than {QUERY_BYTES_MAX} bytes"
            )));
        }
        let sort = sorts
            .iter()
            .find(|sort| self.sort.is_empty() || sort.as_str() == self.sort);
        let sort = *sort.ok_or_else(|| {
            let names: Vec<_> = sorts.iter().map(|sort| sort.as_str()).collect();
            Error::Invalid(format!("sort must be one of: {}", names.join(", ")))
        })?;
        let (is_backward, cursor) = match self.cursor {
            "" => (false, None),
            text => parse_cursor(text, sort).ok_or_else(invalid_cursor)?,
        };
        Ok(Listing {
            text: self.text.trim().to_ascii_lowercase(),
            sort,
            is_descending: match self.order {
                "" => !matches!(sort, Sort::Name | Sort::Version),
                "asc" => false,
                "desc" => true,
                _ => return Err(Error::Invalid("order must be asc or desc".to_owned())),
            },
            is_backward,
            cursor,
            limit: self.limit()?,
        })
    }
}

/// The sorted value of a row, and the name that identifies it.
type Key = (u64, String);

fn parse_cursor(text: &str, sort: Sort) -> Option<(bool, Option<Key>)> {
    let json = URL_SAFE_NO_PAD.decode(text).ok()?;
    let (sorted_by, is_backward, key): (&str, bool, Key) = serde_json::from_slice(&json).ok()?;
    (sorted_by == sort.as_str()).then_some((is_backward, Some(key)))
}

fn invalid_cursor() -> Error {
    Error::Invalid("the cursor does not belong to this list; start from the first page".to_owned())
}

/// A validated request for one page.
#[derive(Debug, Clone)]
pub struct Listing {
    /// The filter, in lowercase.
    pub text: String,
    pub(crate) sort: Sort,
    pub is_descending: bool,
    /// Whether the page precedes the cursor.
    is_backward: bool,
    cursor: Option<Key>,
    limit: usize,
}

impl Listing {
    /// Returns the listing with pages of another size.
    pub(crate) fn with_limit(self, limit: usize) -> Self {
        Self { limit, ..self }
    }

    /// Applies the `bulk_limit` of a gRPC request.
    pub fn with_bulk_limit(self, limit: u32) -> Self {
        match limit as usize {
            0 => self,
            limit => self.with_limit(limit.min(BULK_PAGE_MAX)),
        }
    }

    /// Returns the sorted value and the name of the row at the cursor.
    pub(crate) fn position(&self) -> Option<(u64, &str)> {
        self.cursor.as_ref().map(|it| (it.0, it.1.as_str()))
    }

    /// Returns whether the page has lower keys than the cursor.
    pub(crate) fn travels_down(&self) -> bool {
        self.is_descending != self.is_backward
    }

    fn ascending(&self, number: u64, name: &str, other: &Key) -> Ordering {
        match self.sort {
            Sort::Version => compare_versions(name, &other.1),
            _ => (number, name).cmp(&(other.0, other.1.as_str())),
        }
    }

    /// Returns whether a row is listed before another, whichever page is requested.
    pub(crate) fn precedes(&self, number: u64, name: &str, other: &Key) -> bool {
        self.ascending(number, name, other).is_gt() == self.is_descending
    }

    /// Compares keys in the direction of travel.
    fn compare(&self, number: u64, name: &str, other: &Key) -> Ordering {
        let ascending = self.ascending(number, name, other);
        if self.travels_down() {
            ascending.reverse()
        } else {
            ascending
        }
    }

    fn cursor_at(&self, key: &Key, is_backward: bool) -> String {
        let json = serde_json::json!([self.sort.as_str(), is_backward, key]);
        URL_SAFE_NO_PAD.encode(json.to_string())
    }
}

/// Counts all rows and keeps those nearest to the cursor, at most two pages of them.
pub(crate) struct Selection<'a> {
    listing: &'a Listing,
    kept: Vec<Key>,
    /// The nearest row that is known not to fit on the page.
    bound: Option<Key>,
    /// Rows on the other side of the cursor.
    passed: u64,
    pub(crate) total: u64,
}

impl<'a> Selection<'a> {
    pub(crate) fn new(listing: &'a Listing) -> Self {
        Self {
            listing,
            kept: Vec::new(),
            bound: None,
            passed: 0,
            total: 0,
        }
    }

    pub(crate) fn offer(&mut self, number: u64, name: &str) {
        let listing = self.listing;
        let precedes = |key: &Key| listing.compare(number, name, key).is_le();
        self.total += 1;
        if listing.cursor.as_ref().is_some_and(precedes) {
            self.passed += 1;
        } else if self.bound.as_ref().is_none_or(precedes) {
            self.kept.push((number, name.to_owned()));
            if self.kept.len() == 2 * listing.limit {
                self.trim();
            }
        }
    }

    /// Returns whether further rows on one side of the cursor would change only the counts, if the
    /// nearest were offered first.
    pub(crate) fn has_enough(&self, is_ahead: bool) -> bool {
        if is_ahead {
            self.total - self.passed > self.listing.limit as u64
        } else {
            self.passed > 0
        }
    }

    fn trim(&mut self) {
        let listing = self.listing;
        self.kept.sort_by(|a, b| listing.compare(a.0, &a.1, b));
        self.bound = self.kept.drain(listing.limit.min(self.kept.len())..).next();
    }

    /// Loads the selected rows.
    pub(crate) fn finish<T>(
        mut self,
        mut load: impl FnMut(u64, &str) -> Result<Option<T>, Fault>,
    ) -> Result<Page<T>, Fault> {
        self.trim();
        let (listing, total, count) = (self.listing, self.total, self.kept.len() as u64);
        let mut offset = self.passed;
        if listing.is_backward {
            self.kept.reverse();
            offset = total - self.passed - count;
        }
        let first = self.kept.first().filter(|_| offset > 0);
        let last = self.kept.last().filter(|_| offset + count < total);
        let items = self
            .kept
            .iter()
            .filter_map(|(number, name)| load(*number, name).transpose());
        Ok(Page {
            items: items.collect::<Result<_, _>>()?,
            total,
            offset,
            is_partial: false,
            previous: first.map(|key| listing.cursor_at(key, true)),
            next: last.map(|key| listing.cursor_at(key, false)),
        })
    }
}

impl Listing {
    /// Returns the `aria-sort` value of a column.
    pub fn direction(&self, column: &str) -> Option<&'static str> {
        let direction = if self.is_descending {
            "descending"
        } else {
            "ascending"
        };
        (self.sort.as_str() == column).then_some(direction)
    }
}
