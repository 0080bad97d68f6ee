//! What a vulnerability rule denies, and its exceptions: the `allow` entries.

use std::collections::{BTreeMap, HashMap};

use roadstead_base::error::RegistryError;
use roadstead_cluster::scans::{self, END_OF_LIFE, Finding};
use roadstead_config::policy_document::{exceptions, push_exception};
use roadstead_proto::rpc::policy::{Allowance, Policy, VulnerabilityRule};
use roadstead_proto::rpc::scans::{Severity, Summary};

use super::rule::covers;

#[derive(Debug)]
pub struct Vulnerabilities {
    deny: Severity,
    pub only_fixable: bool,
    pub allows_unscanned: bool,
    /// By ID in upper case.
    exceptions: HashMap<String, Vec<Exception>>,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Exception {
    pub id: String,
    /// The first instant at which the vulnerability counts again.
    pub expires_at_unix_ms: u64,
    /// Empty for all repositories of the rule.
    pub repositories: Vec<String>,
    pub reason: String,
    /// Whether it is the grace period of a verdict, and not an `allow` entry.
    pub is_grace: bool,
}

impl Exception {
    fn grace(summary: &Summary) -> Option<Self> {
        (summary.grace_until_unix_ms != 0).then(|| Self {
            id: END_OF_LIFE.to_owned(),
            expires_at_unix_ms: summary.grace_until_unix_ms,
            repositories: Vec::new(),
            reason: "grace period of an image that passed before".to_owned(),
            is_grace: true,
        })
    }
}

impl Vulnerabilities {
    pub(crate) fn parse(rule: &VulnerabilityRule) -> Result<Self, RegistryError> {
        let mut by_id = HashMap::<_, Vec<_>>::new();
        for (repositories, entry) in exceptions(rule) {
            let same_id = by_id.entry(entry.id.to_ascii_uppercase()).or_default();
            same_id.push(Exception {
                id: entry.id.clone(),
                expires_at_unix_ms: entry.expires_at_unix_ms,
                repositories: repositories.to_vec(),
                reason: entry.reason.clone(),
                is_grace: false,
            });
        }
        let deny = Severity::from_str_name(&rule.deny.to_ascii_uppercase());
        Ok(Self {
            deny: deny.ok_or_else(|| RegistryError::internal("a rule has an unknown severity"))?,
            only_fixable: rule.only_fixable,
            allows_unscanned: rule.allows_unscanned,
            exceptions: by_id,
        })
    }

    pub fn exceptions(&self) -> impl Iterator<Item = &Exception> {
        self.exceptions.values().flatten()
    }

    fn counts(&self, finding: &Finding) -> bool {
        finding.severity >= self.deny && (finding.is_fixable || !self.only_fixable)
    }

    /// Returns the findings that count. Each has the exception for its ID or one of its advisories
    /// that lasts longest in this repository, even if that has expired.
    pub fn counted(
        &self,
        summary: &Summary,
        repository: &str,
    ) -> Vec<(Finding, Option<Exception>)> {
        let named = |id: &str| {
            let all = self.exceptions.get(&id.to_ascii_uppercase());
            let all = all.into_iter().flatten();
            all.filter(|exception| covers(&exception.repositories, repository))
        };
        let mut by_advisory = BTreeMap::<_, Vec<_>>::new();
        for (advisory, id) in scans::aliases(summary) {
            for exception in named(advisory) {
                by_advisory.entry(id).or_default().push(exception);
            }
        }
        let findings = scans::findings(summary).filter(|finding| self.counts(finding));
        let grace = Exception::grace(summary);
        let with_exception = |finding: Finding| {
            let inherited = by_advisory.get(finding.id.as_str()).into_iter().flatten();
            let grace = grace.as_ref().filter(|it| it.id == finding.id);
            let all = named(&finding.id).chain(inherited.copied()).chain(grace);
            let longest = all.max_by_key(|exception| exception.expires_at_unix_ms);
            (finding, longest.cloned())
        };
        findings.map(with_exception).collect()
    }
}

/// Adds an exception to each rule of a policy that counts a finding in `repository`. It replaces one
/// with the same ID and `scope`. An empty scope stands for all repositories of the rule.
pub fn excuse(
    policy: &mut Policy,
    repository: &str,
    finding: &Finding,
    scope: &[String],
    entry: &Allowance,
) -> Result<(), RegistryError> {
    let is_same = |other: &Allowance| other.id.eq_ignore_ascii_case(&entry.id);
    for rule in &mut policy.vulnerabilities {
        if covers(&rule.repositories, repository) && Vulnerabilities::parse(rule)?.counts(finding) {
            if scope.is_empty() {
                rule.allow.retain(|other| !is_same(other));
            }
            rule.scoped_allow.retain(|other| {
                other.repositories != scope || !other.allowance.as_ref().is_some_and(is_same)
            });
            push_exception(rule, scope.to_vec(), entry.clone());
        }
    }
    Ok(())
}

/// Removes the entries with the ID and the scope of an exception from the rules for `repository`.
pub fn withdraw(policy: &mut Policy, repository: &str, exception: &Exception) {
    let is_same = |entry: &Allowance| entry.id.eq_ignore_ascii_case(&exception.id);
    let rules = policy.vulnerabilities.iter_mut();
    for rule in rules.filter(|rule| covers(&rule.repositories, repository)) {
        if exception.repositories.is_empty() {
            rule.allow.retain(|entry| !is_same(entry));
        }
        rule.scoped_allow.retain(|scoped| {
            scoped.repositories != exception.repositories
                || !scoped.allowance.as_ref().is_some_and(is_same)
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn finding() -> Finding {
        Finding {
            id: "CVE-2099-0001".to_owned(),
            severity: Severity::High,
            is_fixable: false,
        }
    }

    fn rule(repositories: &str, deny: &str) -> VulnerabilityRule {
        VulnerabilityRule {
            repositories: vec![repositories.to_owned()],
            deny: deny.to_owned(),
            ..VulnerabilityRule::default()
        }
    }

    fn until(expires_at_unix_ms: u64) -> Allowance {
        Allowance {
            id: "cve-2099-0001".to_owned(),
            expires_at_unix_ms,
            reason: String::new(),
        }
    }

    #[test]
    fn the_longest_exception_for_the_repository_applies() {
        let mut rule = rule("prod/**", "high");
        push_exception(&mut rule, Vec::new(), until(5));
        push_exception(&mut rule, vec!["prod/web".to_owned()], until(9));
        push_exception(&mut rule, vec!["prod/a*".to_owned()], until(2));
        let rule = Vulnerabilities::parse(&rule).unwrap();
        let summary = scans::encode([&finding()]).unwrap();
        let ends = ["prod/web", "prod/api", "prod/web/x"].map(|repository| {
            let counted = rule.counted(&summary, repository);
            counted[0].1.as_ref().unwrap().expires_at_unix_ms
        });
        assert_eq!(ends, [9, 5, 5]);
    }

    #[test]
    fn an_exception_goes_to_the_rules_that_count_the_finding_and_replaces_its_like() {
        let mut policy = Policy {
            vulnerabilities: vec![
                rule("prod/**", "high"),
                rule("prod/**", "critical"),
                rule("test/**", "low"),
            ],
            ..Policy::default()
        };
        let web = ["prod/web".to_owned()];
        for (scope, end) in [(&web[..], 1), (&[], 2), (&web, 3), (&[], 4)] {
            excuse(&mut policy, "prod/web", &finding(), scope, &until(end)).unwrap();
        }
        let ends = |rule| {
            let all = exceptions(rule);
            Vec::from_iter(all.map(|(scope, entry)| (scope.len(), entry.expires_at_unix_ms)))
        };
        assert_eq!(
            Vec::from_iter(policy.vulnerabilities.iter().map(ends)),
            [vec![(0, 4), (1, 3)], vec![], vec![]]
        );
    }
}
