//! What the vulnerability rules make of each finding of an image.

use std::collections::BTreeMap;
use std::sync::Arc;

use roadstead_base::error::RegistryError;
use roadstead_cluster::scans::{self, Finding, State};
use roadstead_cluster::unix_ms;
use roadstead_proto::RepositoryName;
use roadstead_registry::policy::gate_rules::{Condition, Exception, Rule};

use crate::Gate;

/// By the finding's ID in upper case. A finding that no rule counts is absent.
pub type Rulings = BTreeMap<String, Ruling>;

#[derive(Debug)]
pub struct Ruling {
    /// With the highest severity of its packages, and fixable if one of them is.
    pub finding: Finding,
    /// The rules that count it, each with its exception unless that has expired.
    pub rules: Vec<(Arc<Rule>, Option<Exception>)>,
}

impl Ruling {
    pub fn is_denied(&self) -> bool {
        let mut rules = self.rules.iter();
        rules.any(|(rule, exception)| !rule.is_audit && exception.is_none())
    }

    /// Returns the exception that ends first, unless a rule denies the finding.
    pub fn excused_by(&self) -> Option<&Exception> {
        let exceptions = self.rules.iter().flat_map(|(_, exception)| exception);
        let first = exceptions.min_by_key(|exception| exception.expires_at_unix_ms);
        first.filter(|_| !self.is_denied())
    }

    fn add(&mut self, rule: &Arc<Rule>, finding: &Finding, exception: Option<&Exception>) {
        self.finding.severity = self.finding.severity.max(finding.severity);
        self.finding.is_fixable |= finding.is_fixable;
        let exception = exception.filter(|it| unix_ms() < it.expires_at_unix_ms);
        match self.rules.iter_mut().find(|(known, _)| known.id == rule.id) {
            // An advisory may cover the finding in only one platform.
            Some((_, known)) if exception.is_none() => *known = None,
            Some(_) => {}
            None => self.rules.push((Arc::clone(rule), exception.cloned())),
        }
    }
}

impl Gate {
    /// Covers all platforms of an index.
    pub fn rulings(
        &self,
        repository: &RepositoryName,
        digest: &str,
    ) -> Result<Rulings, RegistryError> {
        let repository = repository.as_str();
        let rules = self.registry.pull_rules().matching(repository)?;
        let mut rulings = Rulings::new();
        for rule in &rules {
            let Condition::Vulnerabilities(limits) = &rule.condition else {
                continue;
            };
            let states = self.registry.read_local(|view| {
                let platforms = scans::platforms(view, repository, digest)?;
                let states = platforms
                    .iter()
                    .map(|it| scans::state(view, repository, it));
                states.collect::<Result<Vec<_>, _>>()
            })?;
            for state in states {
                let State::Scanned(summary) = state else {
                    continue;
                };
                for (finding, exception) in limits.counted(&summary, repository) {
                    let ruling = rulings.entry(finding.id.to_ascii_uppercase());
                    let ruling = ruling.or_insert_with(|| Ruling {
                        finding: finding.clone(),
                        rules: Vec::new(),
                    });
                    ruling.add(rule, &finding, exception.as_ref());
                }
            }
        }
        Ok(rulings)
    }
}
