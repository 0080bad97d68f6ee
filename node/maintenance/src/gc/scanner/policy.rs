//! The expiry policy for untagged manifests.
//!
//! The policy is the cluster's replicated copy of `gc.untagged`. `apply` checks the age again. The
//! repository patterns are evaluated only here, because the meaning of a regular expression may
//! change between library versions and `apply` must be deterministic.

use regex::RegexSet;
use roadstead_cluster::metadata::untagged_age_ms;
use roadstead_config::anchored_patterns;
use roadstead_proto::rpc::state::Settings;

/// Determines which untagged manifests expire, and when.
#[derive(Debug)]
pub struct Policy {
    /// How long an untagged manifest is kept, in milliseconds.
    pub(crate) age_ms: u64,
    patterns: RegexSet,
}

impl Policy {
    /// Returns the policy in `settings`, or `None` if untagged manifests never expire.
    ///
    /// # Errors
    /// Fails if this version cannot parse a pattern.
    pub fn of(settings: &Settings) -> Result<Option<Self>, regex::Error> {
        let Some(age_ms) = untagged_age_ms(settings) else {
            return Ok(None);
        };
        let untagged = settings.untagged.as_ref();
        let patterns = untagged.map_or(&[][..], |untagged| &untagged.repositories);
        let patterns = anchored_patterns(patterns)?;
        Ok(Some(Self { age_ms, patterns }))
    }

    /// Returns the cluster time at which a manifest expires that has been unreferenced since
    /// `unheld_since_ms`, or `None` if the policy does not apply to its repository.
    pub fn due_ms(&self, repository: &str, unheld_since_ms: u64) -> Option<u64> {
        let due_ms = unheld_since_ms.saturating_add(self.age_ms);
        self.applies_to(repository).then_some(due_ms)
    }

    /// Returns whether the policy applies to a repository. Without patterns, it applies to all.
    pub(crate) fn applies_to(&self, repository: &str) -> bool {
        self.patterns.is_empty() || self.patterns.is_match(repository)
    }
}

#[cfg(test)]
mod tests {
    use roadstead_proto::rpc::state::Untagged;

    use super::*;

    fn policy(age_ms: u64, patterns: &[&str]) -> Option<Policy> {
        let repositories = patterns.iter().map(|pattern| (*pattern).to_owned());
        let settings = Settings {
            grace_ms: 10,
            untagged: Some(Untagged {
                age_ms,
                repositories: repositories.collect(),
            }),
            ..Settings::default()
        };
        Policy::of(&settings).expect("patterns")
    }

    #[test]
    fn expiry_time_depends_on_the_repository_pattern() {
        let some = policy(100, &["ci/.*", "try|^best$"]).expect("a policy");
        for (repository, expected) in [
            ("ci/app", Some(107)),
            ("try", Some(107)),
            ("best", Some(107)),
            ("try/it", None),
            ("retry", None),
            ("prod/ci/app", None),
        ] {
            assert_eq!(some.due_ms(repository, 7), expected, "{repository}");
        }
        let all = policy(100, &[]).expect("a policy");
        assert_eq!(all.due_ms("prod", 7), Some(107));
        // The age is at least the length of a hold.
        let short = policy(1, &[]).expect("a policy");
        assert_eq!(short.due_ms("prod", 7), Some(27));
        assert_eq!(short.due_ms("prod", u64::MAX), Some(u64::MAX));
        assert!(policy(0, &[]).is_none());
        assert!(Policy::of(&Settings::default()).expect("none").is_none());
    }
}
