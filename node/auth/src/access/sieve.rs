//! Decides one action for many repositories, at a cost that does not grow with the access rules.

use std::collections::BTreeMap;

use roadstead_config::Action;
use roadstead_proto::RepositoryGlob;

use crate::Principal;

/// The patterns of one client, by the length and the text of what precedes their first wildcard.
type Patterns<'a> = BTreeMap<usize, BTreeMap<&'a str, Vec<&'a RepositoryGlob>>>;

/// What a client may do, prepared for a listing.
pub struct Sieve<'a> {
    principal: &'a Principal,
    action: Action,
    /// `None` if no rules limit the client.
    patterns: Option<Patterns<'a>>,
}

impl Principal {
    pub fn sieve(&self, action: Action) -> Sieve<'_> {
        Sieve {
            principal: self,
            action,
            patterns: self.patterns(action).map(by_start),
        }
    }
}

impl Sieve<'_> {
    /// The same as [`Principal::may`].
    pub fn may(&self, repository: &str) -> bool {
        self.is_granted(repository) && self.principal.is_in_scope(self.action, repository)
    }

    /// Whether the catalog may show the repository's name.
    pub fn may_list(&self, repository: &str) -> bool {
        self.is_granted(repository) && self.principal.has_scope("registry", "catalog", "*")
    }

    fn is_granted(&self, repository: &str) -> bool {
        let (principal, action) = (self.principal, self.action);
        let is_granted = match &self.patterns {
            Some(patterns) => candidates(patterns, repository).any(|it| it.matches(repository)),
            None => principal.is_granted_by_rules(action, repository),
        };
        (is_granted || principal.is_granted_by_projects(action, repository))
            && principal.is_within_limits(action, repository)
    }
}

fn by_start<'a>(globs: impl Iterator<Item = &'a RepositoryGlob>) -> Patterns<'a> {
    let mut patterns = Patterns::new();
    for glob in globs {
        let start = glob.as_str().split(['*', '?']).next().unwrap_or_default();
        let alike = patterns.entry(start.len()).or_default().entry(start);
        alike.or_default().push(glob);
    }
    patterns
}

/// Returns the patterns that start as `name` does.
fn candidates<'a>(
    patterns: &'a Patterns<'_>,
    name: &'a str,
) -> impl Iterator<Item = &'a RepositoryGlob> {
    let found = (patterns.iter()).filter_map(|(length, starts)| starts.get(name.get(..*length)?));
    found.flatten().copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_pattern_that_matches_is_a_candidate() {
        let globs = [
            "a", "a/**", "a/b*", "a?", "a/**/c", "*/b", "**/a", "ab/c", "**",
        ];
        let globs = globs.map(|it| it.parse::<RepositoryGlob>().unwrap());
        let patterns = by_start(globs.iter());
        for name in ["a", "ab", "a/b", "a/bc", "a/c", "a/b/c", "ab/c", "b/a", "é"] {
            for glob in globs.iter().filter(|it| it.matches(name)) {
                assert!(candidates(&patterns, name).any(|it| it == glob), "{name}");
            }
        }
    }

    #[test]
    fn a_name_is_compared_with_one_of_a_thousand_patterns() {
        let globs = (0..1_000).map(|team| format!("team-{team}/**").parse().unwrap());
        let globs: Vec<RepositoryGlob> = globs.collect();
        let patterns = by_start(globs.iter());
        assert_eq!(candidates(&patterns, "team-777/app").count(), 1);
        assert_eq!(candidates(&patterns, "other/app").count(), 0);
    }
}
