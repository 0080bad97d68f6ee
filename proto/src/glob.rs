//! Patterns that select repositories by name.

use std::fmt;
use std::str::FromStr;

use crate::wildcard;

const PATTERN_BYTES_MAX: usize = 255;

/// A pattern for whole repository names. `*` and `?` match within one path component, and `**`
/// matches any number of components. `team/**` does not match `team` itself.
#[derive(Clone, PartialEq, Eq)]
pub struct RepositoryGlob(String);

/// An error from parsing a [`RepositoryGlob`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid repository pattern {pattern:?}: {reason}")]
pub struct GlobError {
    pattern: String,
    reason: &'static str,
}

impl RepositoryGlob {
    /// Returns whether the pattern matches the whole name.
    pub fn matches(&self, repository: &str) -> bool {
        wildcard::matches_repository(&self.0, repository)
    }

    /// Returns the pattern as written.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl FromStr for RepositoryGlob {
    type Err = GlobError;

    fn from_str(text: &str) -> Result<Self, GlobError> {
        let invalid = |reason| GlobError {
            pattern: text.chars().take(PATTERN_BYTES_MAX).collect(),
            reason,
        };
        if text.len() > PATTERN_BYTES_MAX {
            return Err(invalid("it is longer than 255 bytes"));
        }
        let is_allowed =
            |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || b"._-/*?".contains(&b);
        if !text.bytes().all(is_allowed) {
            return Err(invalid(
                "use lowercase letters, digits, `._-/` and the wildcards `*`, `**` and `?`",
            ));
        }
        for component in text.split('/') {
            if component.is_empty() || component.starts_with(['.', '_', '-']) {
                return Err(invalid(
                    "each path component must start with a letter, digit or wildcard",
                ));
            }
            if component != "**" && component.contains("**") {
                return Err(invalid(
                    "`**` must be a whole path component, as in `team/**`",
                ));
            }
        }
        Ok(Self(text.to_owned()))
    }
}

impl fmt::Debug for RepositoryGlob {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.as_str().fmt(formatter)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wildcards_respect_path_components() {
        let names = ["a", "ab", "a/b", "a/b/c", "ab/c", "b/a"];
        for (pattern, expected) in [
            ("**", "a ab a/b a/b/c ab/c b/a"),
            ("*", "a ab"),
            ("a", "a"),
            ("a?", "ab"),
            ("a?b", ""),
            ("a.b", ""),
            ("a/*", "a/b"),
            ("a/**", "a/b a/b/c"),
            ("**/c", "a/b/c ab/c"),
        ] {
            let glob: RepositoryGlob = pattern.parse().unwrap();
            let found: Vec<_> = names
                .into_iter()
                .filter(|name| glob.matches(name))
                .collect();
            assert_eq!(found.join(" "), expected, "{pattern}");
        }
    }

    #[test]
    fn misleading_patterns_are_refused() {
        for pattern in [
            "",
            "/a",
            "a/",
            "A",
            "a**",
            "a/.*",
            "!a",
            "a:v1",
            &"a".repeat(256),
        ] {
            assert!(pattern.parse::<RepositoryGlob>().is_err(), "{pattern}");
        }
    }
}
