//! Selects tags for retention, immutability, replication and bundles.
//!
//! Text is checked once, by [`check_pattern`] and [`check_range`]. Selecting applies no limit and
//! cannot fail. The state machine decides immutability with it, so `cluster/tests/golden` pins its
//! results against a change in a library.

mod expression;
mod version;

pub use self::version::{Version, check_range};
use crate::rpc::policy::{ImmutabilityRule, RetentionRule};
use crate::{Tag, wildcard};

/// Why a pattern or a range is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid {kind} `{text:.256}` at character {}: {reason}", offset + 1)]
pub struct SyntaxError {
    kind: &'static str,
    text: String,
    /// Only ASCII precedes it, so it counts both bytes and characters.
    offset: usize,
    reason: String,
}

/// The tags that match one of `tags` and none of `except`, and whose version is in `versions`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct TagSelector<'a> {
    /// Patterns. Empty selects all tags.
    pub tags: &'a [String],
    /// Patterns.
    pub except: &'a [String],
    /// A range. If it is empty, a tag needs no version.
    pub versions: &'a str,
}

/// What the first matching pattern reads from a tag.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Parts<'t> {
    /// The version in the capture `version`, or else in the whole tag.
    pub version: Option<Version>,
    /// The capture `group`.
    pub group: Option<&'t str>,
}

impl<'t> Parts<'t> {
    fn of_whole(tag: &'t str) -> Self {
        Self {
            version: Version::parse(tag),
            group: None,
        }
    }
}

impl TagSelector<'_> {
    /// Returns whether a tag is selected.
    pub fn selects(&self, tag: &str) -> bool {
        if self.versions.is_empty() {
            (self.tags.is_empty() || matches_any(self.tags, tag)) && !matches_any(self.except, tag)
        } else {
            self.parts(tag).is_some()
        }
    }

    /// Returns the parts of a tag, if it is selected.
    pub fn parts<'t>(&self, tag: &'t str) -> Option<Parts<'t>> {
        let read = |pattern: &String| match is_expression(pattern) {
            true => expression::parts(pattern, tag),
            false => wildcard::matches(pattern, tag).then(|| Parts::of_whole(tag)),
        };
        let parts = match self.tags {
            [] => Parts::of_whole(tag),
            patterns => patterns.iter().find_map(read)?,
        };
        let is_in_range =
            self.versions.is_empty() || parts.version.is_some_and(|it| it.is_in(self.versions));
        (is_in_range && !matches_any(self.except, tag)).then_some(parts)
    }

    /// Returns whether it has no pattern and no range.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Returns whether a pattern of `tags` has the capture `group`.
    pub fn has_groups(&self) -> bool {
        let mut expressions = self.tags.iter().filter(|it| is_expression(it));
        expressions.any(|it| expression::has_group(it))
    }
}

/// Returns whether a pattern is a regular expression, and not a glob.
pub fn is_expression(pattern: &str) -> bool {
    pattern.starts_with('/')
}

/// Returns whether one of the patterns matches a whole tag.
pub fn matches_any(patterns: &[String], tag: &str) -> bool {
    patterns.iter().any(|pattern| match is_expression(pattern) {
        true => expression::matches(pattern, tag),
        false => wildcard::matches(pattern, tag),
    })
}

/// Checks a glob, or a regular expression between slashes.
///
/// # Errors
/// The first mistake, with its position.
pub fn check_pattern(pattern: &str) -> Result<(), SyntaxError> {
    let checked = match is_expression(pattern) {
        true => expression::check(pattern),
        false => check_glob(pattern),
    };
    checked.map_err(|(offset, reason)| SyntaxError {
        kind: "tag pattern",
        text: pattern.to_owned(),
        offset,
        reason,
    })
}

fn check_glob(pattern: &str) -> Result<(), (usize, String)> {
    let example = pattern.replace(['*', '?'], "a");
    if example.parse::<Tag>().is_ok() {
        return Ok(());
    }
    let is_foreign = |it: char| !it.is_ascii_alphanumeric() && !"._-".contains(it);
    let reason = "expected a tag with the wildcards `*` and `?`, not a regular expression; write \
                  an expression between slashes, such as `/^v\\d+$/`";
    Err((example.find(is_foreign).unwrap_or(0), reason.to_owned()))
}

impl ImmutabilityRule {
    /// Returns the selector of the tags that the rule protects.
    pub fn selector(&self) -> TagSelector<'_> {
        TagSelector {
            tags: &self.tags,
            except: &self.except,
            versions: &self.versions,
        }
    }
}

impl RetentionRule {
    /// Returns the selector of the tags that the rule may remove.
    pub fn selector(&self) -> TagSelector<'_> {
        TagSelector {
            tags: &self.tags,
            except: &self.except,
            versions: &self.versions,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mistake_is_reported_with_its_position() {
        let long = format!("/^{}$/", "a".repeat(300));
        for (pattern, position, reason) in [
            ("v[0-9]*", 2, "between slashes"),
            ("", 1, "expected a tag"),
            ("/", 2, "start with `/^`"),
            (r"/v\d+$/", 2, "start with `/^`"),
            (r"/^v\d+/", 7, "end with `$/`"),
            (r"/^v\d+$", 7, "end with `$/`"),
            (r"/^v\$/", 6, "end with `$/`"),
            (r"/^v(\d+$/", 4, "unclosed group"),
            ("/^a)(b$/", 4, "unopened group"),
            ("/^(?!rc).*$/", 3, "look-around"),
            (r"/^\pL$/", 3, "Unicode"),
            ("/^a b$/", 4, "ASCII"),
            ("/^aü$/", 4, "ASCII"),
            ("/^v(?<verison>.+)$/", 7, "`version` or `group`"),
            ("/^(.{99}){99}$/", 1, "too complex"),
            (&long, 257, "longer than"),
        ] {
            let error = check_pattern(pattern).unwrap_err().to_string();
            let place = format!("at character {position}: ");
            assert!(error.contains(&place) && error.contains(reason), "{error}");
        }
    }

    #[test]
    fn ordinary_patterns_are_accepted() {
        for pattern in [
            "v*",
            r"/^v?\d+\.\d+\.\d+$/",
            r"/^(?P<group>[\w.-]{1,128})-[0-9a-f]{7,40}$/",
            "/^(?i)[^a]+$/",
        ] {
            assert_eq!(check_pattern(pattern), Ok(()));
        }
    }
}
