//! One form for the rules of all sections that gate pulls.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use roadstead_base::error::RegistryError;
use roadstead_config::signatures;
use roadstead_proto::rpc::policy::Policy;
use roadstead_proto::wildcard;

use super::vulnerabilities::Vulnerabilities;
use super::words;

/// The kinds of rule, in the order in which the gate applies them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Check {
    Blocklist,
    Signatures,
    MinimumAge,
    Vulnerabilities,
}

impl Check {
    pub(crate) const ALL: [Self; 4] = [
        Self::Blocklist,
        Self::Signatures,
        Self::MinimumAge,
        Self::Vulnerabilities,
    ];

    /// The name of the check's section in the policy document.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Blocklist => "blocklist",
            Self::Signatures => "signatures",
            Self::MinimumAge => "minimumage",
            Self::Vulnerabilities => "vulnerabilities",
        }
    }

    /// The log message for a violation in audit mode.
    pub fn audit_message(self) -> &'static str {
        match self {
            Self::Blocklist => "block list would deny the pull",
            Self::Signatures => "signature policy would deny the pull",
            Self::MinimumAge => "minimum age policy would deny the pull",
            Self::Vulnerabilities => "vulnerability policy would deny the pull",
        }
    }
}

/// What a rule requires of a manifest.
#[derive(Debug)]
pub enum Condition {
    /// It contains none of these digests. Each has its reason as a suffix for messages.
    Blocklist(HashMap<String, String>),
    Signatures(Arc<signatures::Rule>),
    /// The registry first saw it at least this many milliseconds ago.
    MinimumAge(u64),
    Vulnerabilities(Vulnerabilities),
    /// The review of a restore does not list it.
    WithheldImages,
    /// No manifest satisfies it, because the review of a restore lists a rule of the repository.
    WithheldRepository,
}

#[derive(Debug)]
pub struct Rule {
    /// Unique in this process, so that no cached result outlives a change of the rule.
    pub id: u64,
    /// The project whose policy has the rule. `None` for the registry's policy.
    pub project: Option<String>,
    /// Empty for all repositories.
    pub repositories: Vec<String>,
    /// What it does, in words.
    effect: String,
    pub is_audit: bool,
    pub exempt: Vec<String>,
    /// The sources whose started images are exempt. Empty for all, and `None` for none.
    pub in_use_sources: Option<Vec<String>>,
    pub condition: Condition,
}

/// The rules of one document, ordered by their check.
pub type Rules = Arc<[Arc<Rule>]>;

impl Rule {
    pub(crate) fn new(
        repositories: &[String],
        is_audit: bool,
        condition: Condition,
        effect: String,
    ) -> Self {
        static NEXT_ID: AtomicU64 = AtomicU64::new(0);
        Self {
            id: NEXT_ID.fetch_add(1, Ordering::Relaxed),
            project: None,
            repositories: repositories.to_vec(),
            effect,
            is_audit,
            exempt: Vec::new(),
            in_use_sources: None,
            condition,
        }
    }

    fn exempting(self, accounts: &[String], in_use_sources: Option<&[String]>) -> Self {
        Self {
            exempt: accounts.to_vec(),
            in_use_sources: in_use_sources.map(<[_]>::to_vec),
            ..self
        }
    }

    pub fn check(&self) -> Check {
        match self.condition {
            Condition::Blocklist(_) | Condition::WithheldImages => Check::Blocklist,
            Condition::Signatures(_) => Check::Signatures,
            // Its exemptions let clients push and sign meanwhile.
            Condition::MinimumAge(_) | Condition::WithheldRepository => Check::MinimumAge,
            Condition::Vulnerabilities(_) => Check::Vulnerabilities,
        }
    }

    /// Returns whether the rule is that of a restore's review, and not of a policy.
    pub fn is_review(&self) -> bool {
        matches!(
            self.condition,
            Condition::WithheldImages | Condition::WithheldRepository
        )
    }

    pub fn covers(&self, repository: &str) -> bool {
        covers(&self.repositories, repository)
    }

    /// States the rule for those who use a repository. It names no other repository and no account.
    pub fn describe(&self, repository: &str) -> String {
        if self.is_review() {
            return self.effect.clone();
        }
        let all = self.repositories.iter();
        let own = words::patterns(all.filter(|it| wildcard::matches_repository(it, repository)));
        let place = match own.as_str() {
            "" => "every repository",
            patterns => patterns,
        };
        let exemption = match self.in_use_sources {
            Some(_) => ", unless they already run",
            None => "",
        };
        let policy = words::policy(self.project.as_deref());
        format!("{policy} says: in {place}, {}{exemption}", self.effect)
    }

    /// Returns `: REASON`, or an empty text, if the rule is a block list that names the digest.
    pub fn blocks(&self, digest: &str) -> Option<&str> {
        match &self.condition {
            Condition::Blocklist(digests) => digests.get(digest).map(String::as_str),
            _ => None,
        }
    }
}

/// Returns whether a repository matches one of the patterns, or there is none.
pub(super) fn covers(patterns: &[String], repository: &str) -> bool {
    let matches = |pattern: &String| wildcard::matches_repository(pattern, repository);
    patterns.is_empty() || patterns.iter().any(matches)
}

/// Parses a validated document. Block list entries with the same scope and mode become one rule.
pub fn parse(policy: &Policy, project: Option<&str>) -> Result<Rules, RegistryError> {
    let mut lists = BTreeMap::<_, HashMap<_, _>>::new();
    for entry in &policy.blocklist {
        let suffix = match entry.reason.as_str() {
            "" => String::new(),
            reason => format!(": {reason}"),
        };
        let list = lists.entry((entry.audit, &entry.repositories)).or_default();
        list.insert(entry.digest.clone(), suffix);
    }
    let mut rules = Vec::new();
    for ((is_audit, repositories), digests) in lists {
        rules.push(Rule::new(
            repositories,
            is_audit,
            Condition::Blocklist(digests),
            words::blocklist(is_audit),
        ));
    }
    for rule in &policy.signatures {
        let signers = signatures::Rule::parse(rule)
            .map_err(|it| RegistryError::internal(String::from(it)))?;
        let condition = Condition::Signatures(Arc::new(signers));
        let effect = words::signatures(rule);
        let parsed = Rule::new(&rule.repositories, rule.audit, condition, effect);
        rules.push(parsed.exempting(&rule.exempt, None));
    }
    for rule in &policy.minimum_age {
        let condition = Condition::MinimumAge(rule.age_ms);
        let effect = words::minimum_age(rule.audit, rule.age_ms);
        let parsed = Rule::new(&rule.repositories, rule.audit, condition, effect);
        let sources = rule.allows_in_use.then_some(&*rule.in_use_sources);
        rules.push(parsed.exempting(&rule.exempt, sources));
    }
    for rule in &policy.vulnerabilities {
        let condition = Condition::Vulnerabilities(Vulnerabilities::parse(rule)?);
        let effect = words::vulnerabilities(rule);
        let parsed = Rule::new(&rule.repositories, rule.audit, condition, effect);
        let sources = rule.allows_in_use.then_some(&*rule.in_use_sources);
        rules.push(parsed.exempting(&rule.exempt, sources));
    }
    for rule in &mut rules {
        rule.project = project.map(str::to_owned);
    }
    Ok(rules.into_iter().map(Arc::new).collect())
}
