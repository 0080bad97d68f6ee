//! What the gate would do with an ordinary pull, and why. Asking writes nothing.

use std::sync::Arc;

use roadstead_cluster::read;
use roadstead_proto::{Digest, Reference, RepositoryName};
use serde::Serialize;
use utoipa::ToSchema;

use super::results::Subject;
use super::{Gate, Violation, outcome_of};
use crate::base::error::RegistryError;
use crate::base::remote_registry::sites::Question;
use crate::content::gate_rules::{Check, Rule};

/// What the pull gate does when a client without an exemption pulls a manifest.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Decision {
    /// `allowed`, `audited` (served and logged), `waiting` (for a scan), `refused` or `unknown`.
    pub(crate) result: &'static str,
    pub(crate) violations: Vec<Breach>,
}

/// A rule that a manifest does not satisfy.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Violation)]
pub(crate) struct Breach {
    /// The rule's section in the policy.
    pub(crate) check: &'static str,
    /// `denied`, `waiting` or `audited`.
    pub(crate) result: &'static str,
    /// Continues a sentence about the manifest.
    pub(crate) reason: String,
    /// What a user can do about it.
    pub(crate) remedy: &'static str,
}

impl Decision {
    pub(crate) const UNKNOWN: Self = Self {
        result: "unknown",
        violations: Vec::new(),
    };

    /// Whether a pull would fail now.
    pub(crate) fn stops(&self) -> bool {
        matches!(self.result, "refused" | "waiting")
    }
}

impl Gate {
    /// Applies the rules in effect to a stored manifest.
    pub(crate) async fn decision(
        &self,
        repository: &RepositoryName,
        reference: &Reference,
        digest: &str,
    ) -> Result<Decision, RegistryError> {
        let rules = self.registry.pull_rules().matching(repository.as_str())?;
        let subject = Subject::new(repository, digest);
        let violations = self.breaches(&rules, &subject, reference).await?;
        let any = |result: &str| violations.iter().any(|it| it.result == result);
        let results = [
            ("denied", "refused"),
            ("waiting", "waiting"),
            ("audited", "audited"),
        ];
        let result = results
            .iter()
            .find(|it| any(it.0))
            .map_or("allowed", |it| it.1);
        Ok(Decision { result, violations })
    }

    /// Returns `None` for no. A manifest that is not stored yet is judged only by its signatures.
    pub(crate) async fn answer(
        &self,
        question: Question,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<Option<String>, RegistryError> {
        let mut rules = self.registry.pull_rules().matching(repository.as_str())?;
        rules.retain(|rule| !rule.is_audit);
        match question {
            Question::Rules => Ok((!rules.is_empty()).then(|| "true".to_owned())),
            Question::Blocked => {
                let suffix = rules.iter().find_map(|rule| rule.blocks(digest.as_str()));
                Ok(suffix.map(|suffix| format!("{digest} is blocked{suffix}")))
            }
            Question::Stopped => {
                let row = self
                    .registry
                    .read_rows(|view| read::manifest(view, repository.as_str(), digest.as_str()))?;
                rules.retain(|rule| row.is_some() || rule.check() == Check::Signatures);
                let subject = Subject::new(repository, digest.as_str());
                let reference = Reference::Digest(digest.clone());
                let breaches = self.breaches(&rules, &subject, &reference).await?;
                let first = |result: &str, word: &str| {
                    let breach = breaches.iter().find(|it| it.result == result)?;
                    Some(format!("{word}: it {}", breach.reason))
                };
                Ok(first("denied", "refused").or_else(|| first("waiting", "waiting")))
            }
        }
    }

    pub(super) async fn breaches(
        &self,
        rules: &[Arc<Rule>],
        subject: &Subject<'_>,
        reference: &Reference,
    ) -> Result<Vec<Breach>, RegistryError> {
        let mut breaches = Vec::new();
        for rule in rules
            .iter()
            .filter(|it| it.covers(subject.repository.as_str()))
        {
            if let Err(violation) = self.decide(rule, subject, reference).await? {
                breaches.push(Breach {
                    check: rule.check().as_str(),
                    result: outcome_of(rule, &violation).as_str(),
                    reason: violation.reason(),
                    remedy: remedy(rule.check(), &violation),
                });
            }
        }
        Ok(breaches)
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
            "Push an image that can be scanned, or keep this one where the rule does not apply."
        }
        _ => {
            "Rebuild the image with fixed packages, or ask the owner of the policy for an allow entry."
        }
    }
}
