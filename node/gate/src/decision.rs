//! What the gate would do with an ordinary pull, and why. Asking writes nothing.

mod forecast;
pub(crate) mod preview;
pub(crate) mod upgrade;

use roadstead_cluster::boxed;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::future::BoxFuture;
use roadstead_base::error::RegistryError;
use roadstead_base::format::word;
use roadstead_cluster::read;
use roadstead_proto::{Digest, Reference, RepositoryName};
use roadstead_registry::Registry;
use roadstead_registry::policy::gate_rules::metrics::Outcome;
use roadstead_registry::policy::gate_rules::{Check, Condition, Rule};
use roadstead_remote::sites::Question;
use serde::Serialize;
use utoipa::ToSchema;

use crate::limits::PLATFORMS_NAMED_MAX;
use crate::rules::exemptions::exempts;
use crate::rules::image;
use crate::rules::image::Image;
use crate::rules::results::Subject;
use crate::{Gate, Violation, outcome_of};

/// What the pull gate does when a client without an exemption pulls a manifest.
#[derive(Debug, Serialize, ToSchema)]
pub struct Decision {
    /// `allowed`, `audited` (served and logged), `waiting` (for a scan), `refused` or `unknown`.
    /// For an index, the worst result of any platform.
    #[schema(value_type = String)]
    pub result: Admission,
    pub violations: Vec<Breach>,
    /// The violated rules in words, each with the policy that has it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false)]
    pub(crate) rules: Vec<String>,
    /// The platforms that an index lists, but that are not stored. If a cache has yet to fetch and scan
    /// them, the result is `unknown` at best.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub missing_platforms: Vec<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Admission {
    Allowed,
    Audited,
    Waiting,
    Refused,
    Unknown,
}

/// A rule that a manifest does not satisfy.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Violation)]
pub struct Breach {
    /// The rule's section in the policy.
    pub check: &'static str,
    /// `denied`, `waiting` or `audited`.
    #[schema(value_type = String)]
    pub result: Outcome,
    /// Continues a sentence about the manifest.
    pub reason: String,
    /// What a user can do about it.
    pub remedy: &'static str,
    /// The platform, such as `linux/arm64`, if the rule treats it worse than its index.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) platform: Option<String>,
    /// The digest of that platform's manifest.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) manifest: Option<String>,
    /// The rule in words.
    #[serde(skip)]
    pub rule: String,
    /// The project whose policy has the rule.
    #[serde(skip)]
    pub(crate) project: Option<String>,
}

impl Decision {
    pub const UNKNOWN: Self = Self {
        result: Admission::Unknown,
        violations: Vec::new(),
        rules: Vec::new(),
        missing_platforms: Vec::new(),
    };

    pub(crate) fn of(violations: Vec<Breach>) -> Self {
        let result = match violations.iter().map(|breach| breach.result).max() {
            Some(Outcome::Denied) => Admission::Refused,
            Some(Outcome::Waiting) => Admission::Waiting,
            Some(_) => Admission::Audited,
            None => Admission::Allowed,
        };
        let mut rules = Vec::from_iter(violations.iter().map(|breach| breach.rule.clone()));
        rules.dedup();
        Self {
            result,
            violations,
            rules,
            missing_platforms: Vec::new(),
        }
    }

    /// Returns `refused` or `waiting` and the reason, if a pull would fail now.
    pub fn why_stopped(&self) -> Option<String> {
        let first = self.deciding().next().filter(|_| self.stops());
        first.map(|breach| format!("{}: it {}", word(self.result), breach.reason))
    }

    /// Whether a pull would fail now.
    pub fn stops(&self) -> bool {
        matches!(self.result, Admission::Refused | Admission::Waiting)
    }

    /// Whether a pull would succeed now.
    pub fn serves(&self) -> bool {
        matches!(self.result, Admission::Allowed | Admission::Audited)
    }

    /// The violations that determine the result.
    pub(crate) fn deciding(&self) -> impl Iterator<Item = &Breach> {
        let worst = self.violations.iter().map(|breach| breach.result).max();
        let violations = self.violations.iter();
        violations.filter(move |breach| Some(breach.result) == worst)
    }

    /// The platforms to which the result is due. Empty if it applies to the manifest itself.
    /// If no rule is violated, those that are missing.
    pub fn platforms(&self) -> Vec<String> {
        if matches!(self.result, Admission::Allowed | Admission::Unknown) {
            return self.missing_platforms.clone();
        }
        let names = self.deciding().map(|breach| breach.platform.clone());
        let names: Option<BTreeSet<_>> = names.collect();
        Vec::from_iter(names.unwrap_or_default())
    }

    /// The digest of the first of those, if the gate stops it.
    pub fn stopped_platform(&self) -> Option<String> {
        let first = self.deciding().next()?.manifest.clone();
        first.filter(|_| self.stops() && !self.platforms().is_empty())
    }
}

impl Gate {
    /// Applies the rules in effect to a stored manifest.
    #[boxed]
    pub async fn decision(
        &self,
        repository: &RepositoryName,
        reference: &Reference,
        digest: &str,
    ) -> Result<Decision, RegistryError> {
        let rules = self.registry.pull_rules().matching(repository.as_str())?;
        let subject = Subject::new(repository, digest);
        let decision = self.decision_under(&rules, &subject, reference).await?;
        self.with_upstream(&subject, decision)
    }

    /// Adds the refusal that a cache remembers, which no policy of this registry can change.
    fn with_upstream(
        &self,
        subject: &Subject<'_>,
        mut decision: Decision,
    ) -> Result<Decision, RegistryError> {
        let rules = self.registry.pull_rules();
        if let Some(reason) = rules.upstream_refusal(subject.repository, subject.digest)? {
            let rule = "a cache refuses what its upstream's pull gate refuses";
            decision.result = Admission::Refused;
            decision.rules.push(rule.to_owned());
            decision.violations.push(Breach {
                check: "remote",
                result: Outcome::Denied,
                reason,
                remedy: "Use another image, or pull this one again once the upstream serves it.",
                platform: None,
                manifest: None,
                rule: rule.to_owned(),
                project: None,
            });
        }
        Ok(decision)
    }

    /// Like [`Self::decision`], without the rules that exempt an account. Each policy that has rules
    /// decides separately, and is named by its project. That of the registry has none.
    #[boxed]
    pub async fn decisions_for(
        &self,
        account: &str,
        repository: &RepositoryName,
        reference: &Reference,
        digest: &str,
    ) -> Result<Vec<(Option<String>, Decision)>, RegistryError> {
        let mut policies = BTreeMap::<_, Vec<_>>::from([(None, Vec::new())]);
        let all = self.registry.pull_rules();
        all.for_each_matching(repository.as_str(), |project, rule| {
            if !exempts(rule, account) {
                let rules = policies.entry(project.map(str::to_owned)).or_default();
                rules.push(Arc::clone(rule));
            }
        })?;
        let (subject, mut decisions) = (Subject::new(repository, digest), Vec::new());
        for (project, rules) in policies {
            let mut decision = self.decision_under(&rules, &subject, reference).await?;
            if project.is_none() {
                decision = self.with_upstream(&subject, decision)?;
            }
            decisions.push((project, decision));
        }
        Ok(decisions)
    }

    pub fn has_enforced_rule(&self, name: &RepositoryName) -> Result<bool, RegistryError> {
        let rules = self.registry.pull_rules().matching(name.as_str())?;
        Ok(rules.iter().any(|rule| !rule.is_audit))
    }

    /// Returns the reason if an enforced block list names a manifest or blob.
    pub fn why_blocked(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<Option<String>, RegistryError> {
        let rules = self.registry.pull_rules().matching(repository.as_str())?;
        let mut enforced = rules.iter().filter(|rule| !rule.is_audit);
        let suffix = enforced.find_map(|rule| rule.blocks(digest.as_str()));
        Ok(suffix.map(|suffix| format!("{digest} is blocked{suffix}")))
    }

    /// See [`Decision::why_stopped`]. A manifest that is not stored is judged only by its signatures.
    #[boxed]
    pub async fn why_stopped(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<Option<String>, RegistryError> {
        let is_stored = self.is_stored(repository, digest)?;
        let mut rules = self.registry.pull_rules().matching(repository.as_str())?;
        rules.retain(|rule| !rule.is_audit && (is_stored || rule.check() == Check::Signatures));
        let subject = Subject::new(repository, digest.as_str());
        let reference = Reference::Digest(digest.clone());
        let decision = self.decision_under(&rules, &subject, &reference).await?;
        Ok(self.with_upstream(&subject, decision)?.why_stopped())
    }

    /// Returns whether an enforced rule refuses a stored image for want of a trusted signature.
    #[boxed]
    pub async fn is_unsigned(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<bool, RegistryError> {
        let mut rules = self.registry.pull_rules().matching(repository.as_str())?;
        rules.retain(|rule| rule.check() == Check::Signatures);
        let subject = Subject::new(repository, digest.as_str());
        let reference = Reference::Digest(digest.clone());
        Ok(self.is_stored(repository, digest)?
            && self
                .decision_under(&rules, &subject, &reference)
                .await?
                .stops())
    }

    pub fn is_stored(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<bool, RegistryError> {
        let (name, digest) = (repository.as_str(), digest.as_str());
        let row = (self.registry).read_rows(|view| read::manifest(view, name, digest))?;
        Ok(row.is_some())
    }

    /// The answer behind every listing, copy and dry run. A client pulls an index and then one of its
    /// platforms, so both count.
    pub(crate) async fn decision_under(
        &self,
        rules: &[Arc<Rule>],
        subject: &Subject<'_>,
        reference: &Reference,
    ) -> Result<Decision, RegistryError> {
        let repository = subject.repository.as_str();
        let mut violations = Vec::new();
        let mut needs_scan = false;
        for rule in rules.iter().filter(|rule| rule.covers(repository)) {
            violations.extend(self.breaches(rule, subject, reference).await?);
            if let Condition::Vulnerabilities(limits) = &rule.condition {
                needs_scan |= !rule.is_audit && !limits.allows_unscanned;
            }
        }
        let (is_cached, missing_platforms) = self.registry.read_local(|view| {
            let row = read::manifest(view, repository, subject.digest)?.unwrap_or_default();
            // A cache serves what it lacks, unless that must be scanned first.
            if row.is_cached && !needs_scan {
                return Ok((true, Vec::new()));
            }
            Ok((
                row.is_cached,
                image::missing_platforms(view, repository, subject.digest)?,
            ))
        })?;
        for breach in &mut violations {
            if is_cached && breach.check == Check::Signatures.as_str() {
                breach.remedy = "If the upstream has a trusted signature, the next pull fetches it \
                                 and succeeds. Otherwise use an image that is signed.";
            }
        }
        let mut decision = Decision::of(violations);
        if decision.serves() && is_cached && !missing_platforms.is_empty() {
            decision.result = Admission::Unknown;
        }
        decision.missing_platforms = missing_platforms;
        Ok(decision)
    }

    /// Applies one rule to a manifest and its platforms.
    pub(crate) async fn breaches(
        &self,
        rule: &Rule,
        subject: &Subject<'_>,
        reference: &Reference,
    ) -> Result<Vec<Breach>, RegistryError> {
        let mut breaches = Vec::from_iter(self.breach(rule, subject, reference).await?);
        let outcome = breaches.first().map_or(Outcome::Passed, |it| it.result);
        if matches!(outcome, Outcome::Passed | Outcome::Waiting) {
            breaches.extend(Box::pin(self.worse_platforms(rule, subject, outcome)).await?);
        }
        Ok(breaches)
    }

    /// Returns the breaches of the platforms that a rule treats worse than their index, worst first.
    async fn worse_platforms(
        &self,
        rule: &Rule,
        index: &Subject<'_>,
        outcome: Outcome,
    ) -> Result<Vec<Breach>, RegistryError> {
        let repository = index.repository;
        let children = self.registry.read_local(|view| {
            let image = Image::read(view, repository.as_str(), index.digest)?;
            image
                .unwrap_or_default()
                .children(view, repository.as_str())
        })?;
        let mut breaches = Vec::new();
        for (digest, name) in children {
            let subject = Subject::new(repository, &digest).bound_for(index.destination);
            let reference = Reference::Digest(digest.parse()?);
            let breach = self.breach(rule, &subject, &reference).await?;
            if let Some(breach) = breach.filter(|breach| breach.result > outcome) {
                breaches.push(Breach {
                    reason: format!("includes {name} ({digest}), which {}", breach.reason),
                    platform: Some(name),
                    manifest: Some(digest),
                    ..breach
                });
            }
            tokio::task::coop::consume_budget().await;
        }
        breaches.sort_by_key(|breach| Reverse(breach.result));
        breaches.truncate(PLATFORMS_NAMED_MAX);
        Ok(breaches)
    }

    async fn breach(
        &self,
        rule: &Rule,
        subject: &Subject<'_>,
        reference: &Reference,
    ) -> Result<Option<Breach>, RegistryError> {
        let violation = self.decide(rule, subject, reference).await?.err();
        Ok(violation.map(|violation| Breach::of(rule, subject.place(), &violation)))
    }
}

/// Answers [`Question::Stopped`] and [`Question::Unsigned`] for the layers below the gate.
pub fn ask<'a>(
    registry: &'a Registry,
    question: Question,
    repository: &'a RepositoryName,
    digest: &'a Digest,
) -> BoxFuture<'a, Result<Option<String>, RegistryError>> {
    Box::pin(async move {
        let gate = Gate::detached(registry);
        match question {
            Question::Stopped => gate.why_stopped(repository, digest).await,
            Question::Unsigned => Ok(gate
                .is_unsigned(repository, digest)
                .await?
                .then(String::new)),
            _ => Ok(None),
        }
    })
}

impl Breach {
    pub(crate) fn of(rule: &Rule, repository: &str, violation: &Violation) -> Self {
        let (check, remedy) = match rule.is_review() {
            true => ("restore", "Ask an administrator to review the restore."),
            false => (rule.check().as_str(), remedy(rule.check(), violation)),
        };
        Self {
            check,
            result: outcome_of(rule, violation),
            reason: violation.reason(),
            remedy,
            platform: None,
            manifest: None,
            rule: rule.describe(repository),
            project: rule.project.clone(),
        }
    }
}

fn remedy(check: Check, violation: &Violation) -> &'static str {
    match (check, violation) {
        (Check::Blocklist, _) => {
            "Use another image, or ask the owner of the policy to remove the entry."
        }
        (Check::Signatures, _) => {
            "Sign the image with a key or an identity that the policy trusts."
        }
        (Check::MinimumAge, _) => "Wait until then, or use an older image.",
        (_, Violation::Waiting(..)) => {
            "Wait for the scan. If it does not start, ask an administrator to check the scanner."
        }
        (_, Violation::Unscanned(_)) => {
            "A failed scan is retried. If it cannot succeed, push an image that can be scanned, or keep \
             this one where the rule does not apply."
        }
        _ => {
            "Rebuild the image with fixed packages, or ask the owner of the policy for an allow entry."
        }
    }
}
