//! The rules of the pull gate that apply to a repository: those of the policy and of its projects.
//!
//! This module is below the gate, because blob downloads, mounts and the pull-through cache apply
//! the block list too. It reads local state, so callers pass a read barrier first.

mod limits;
pub mod metrics;
mod review;
mod rule;
mod vulnerabilities;
pub mod words;

use std::sync::{Arc, Mutex, OnceLock, Weak};

use arc_swap::ArcSwap;
use lru::LruCache;
use roadstead_base::error::RegistryError;
use roadstead_base::runtime::mutex::lock;
use roadstead_cluster::{Metadata, policy};
use roadstead_proto::rpc::policy::Policy;
use roadstead_proto::rpc::resources::Entry;
use roadstead_proto::{Digest, RepositoryName};

use self::limits::PROJECTS_CACHED;
use self::metrics::{Counters, Outcome};
use self::review::ReviewRules;
pub use self::rule::{Check, Condition, Rule, Rules, parse};
pub use self::vulnerabilities::{Exception, Vulnerabilities, excuse, withdraw};

/// The pull-through cache, which is in a higher layer.
pub trait Upstreams: Send + Sync {
    /// Returns the remembered refusal of an image, which continues a sentence about it.
    fn refusal(
        self: Arc<Self>,
        repository: &RepositoryName,
        digest: &str,
    ) -> Result<Option<String>, RegistryError>;
}

/// Parses each document once per change.
#[derive(Debug)]
pub struct PullRules {
    metadata: Metadata,
    /// The policy's revision and rules.
    global: ArcSwap<(u64, Rules)>,
    projects: Mutex<LruCache<String, (Arc<Entry>, Rules)>>,
    review: OnceLock<ReviewRules>,
    pub upstreams: OnceLock<Weak<dyn Upstreams>>,
    pub counters: Counters,
}

impl PullRules {
    pub(crate) fn new(metadata: Metadata) -> Self {
        Self {
            metadata,
            global: ArcSwap::default(),
            projects: Mutex::new(LruCache::sparse(PROJECTS_CACHED)),
            review: OnceLock::new(),
            upstreams: OnceLock::new(),
            counters: Counters::default(),
        }
    }

    /// Returns the rules for a repository, ordered by their check. A pull must satisfy each of
    /// them, so a project cannot weaken another document.
    pub fn matching(&self, repository: &str) -> Result<Vec<Arc<Rule>>, RegistryError> {
        let mut found = Vec::new();
        self.for_each_matching(repository, |_, rule| found.push(Arc::clone(rule)))?;
        found.sort_by_key(|rule| rule.check());
        Ok(found)
    }

    /// Visits the rules of a repository, each with its project. The registry's rules have none.
    pub fn for_each_matching(
        &self,
        repository: &str,
        mut visit: impl FnMut(Option<&str>, &Arc<Rule>),
    ) -> Result<(), RegistryError> {
        let mut needs_verdicts = false;
        let mut add = |project: Option<&str>, rules: &Rules| {
            for rule in rules.iter().filter(|it| it.covers(repository)) {
                needs_verdicts |= !rule.is_audit && rule.check() == Check::Vulnerabilities;
                visit(project, rule);
            }
        };
        add(None, &self.global()?.1);
        let resources = self.metadata.resources();
        let resources = resources.map_err(RegistryError::metadata)?;
        for (entry, project) in resources.projects_of(repository) {
            if let Some(policy) = project.policy.as_ref().filter(|it| has_rules(it)) {
                add(Some(entry.name()), &self.of_project(entry, policy)?);
            }
        }
        if let Some(withheld) = resources.withheld() {
            let review = self.review.get_or_init(|| ReviewRules::new(withheld));
            for rule in review.matching(repository, needs_verdicts) {
                visit(None, rule);
            }
        }
        Ok(())
    }

    /// Returns the rules of all policies that are not in audit mode.
    pub fn enforced(&self) -> Result<Vec<Arc<Rule>>, RegistryError> {
        let mut rules = self.global()?.1.to_vec();
        let resources = self.metadata.resources();
        let resources = resources.map_err(RegistryError::metadata)?;
        for (entry, project) in resources.projects() {
            if let Some(policy) = project.policy.as_ref().filter(|it| has_rules(it)) {
                rules.extend_from_slice(&self.of_project(entry, policy)?);
            }
        }
        rules.retain(|rule| !rule.is_audit);
        Ok(rules)
    }

    /// See [`Upstreams::refusal`].
    pub fn upstream_refusal(
        &self,
        repository: &RepositoryName,
        digest: &str,
    ) -> Result<Option<String>, RegistryError> {
        let upstreams = self.upstreams.get().and_then(Weak::upgrade);
        upstreams.map_or(Ok(None), |it| it.refusal(repository, digest))
    }

    fn global(&self) -> Result<Arc<(u64, Rules)>, RegistryError> {
        let known = self.global.load_full();
        let revision = self.metadata.read_rows(|view| policy::revision(view));
        if revision.map_err(RegistryError::metadata)? == known.0 {
            return Ok(known);
        }
        let stored = self.metadata.read_local(|view| policy::current(view));
        let stored = stored.map_err(RegistryError::metadata)?;
        let rules = parse(&stored.policy.unwrap_or_default(), None)?;
        let current = Arc::new((stored.revision, rules));
        self.global.store(Arc::clone(&current));
        Ok(current)
    }

    fn of_project(&self, entry: &Arc<Entry>, policy: &Policy) -> Result<Rules, RegistryError> {
        if let Some((known, rules)) = lock(&self.projects).get(entry.name())
            && Arc::ptr_eq(known, entry)
        {
            return Ok(Arc::clone(rules));
        }
        let rules = parse(policy, Some(entry.name()))?;
        let parsed = (Arc::clone(entry), Arc::clone(&rules));
        lock(&self.projects).put(entry.name().to_owned(), parsed);
        Ok(rules)
    }

    /// Returns whether an enforced entry of a block list names the digest.
    pub fn is_blocked(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<bool, RegistryError> {
        let rules = self.matching(repository.as_str())?;
        Ok(rules
            .iter()
            .any(|rule| !rule.is_audit && rule.blocks(digest.as_str()).is_some()))
    }

    /// Denies a request for a digest that a block list names.
    pub fn check_digest(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<(), RegistryError> {
        let mut is_audited = false;
        for rule in self.matching(repository.as_str())? {
            let Some(suffix) = rule.blocks(digest.as_str()) else {
                continue;
            };
            let reason = format!("is blocked{suffix}");
            if !rule.is_audit {
                self.counters.count(Check::Blocklist, Outcome::Denied);
                let message = describe(repository, digest.as_str(), &reason);
                return Err(RegistryError::denied(message));
            }
            tracing::warn!(%repository, %digest, reason, "{}", Check::Blocklist.audit_message());
            is_audited = true;
        }
        if is_audited {
            self.counters.count(Check::Blocklist, Outcome::Audited);
        }
        Ok(())
    }
}

fn has_rules(policy: &Policy) -> bool {
    policy::has_gate_rules(policy) || !policy.signatures.is_empty()
}

/// Adds to a refusal that it is about an attachment. `label` is its type or tag.
pub fn describe_attachment(label: &str, refusal: &str) -> String {
    let label = match label {
        "" => "without a type",
        label => label,
    };
    format!(
        "the pull gate refuses an attachment ({label}), not the image: {refusal}; delete the \
         attachment, or sign it if it lacks a signature"
    )
}

/// The message of every refusal: the content, followed by what is wrong with it.
pub fn describe(repository: &RepositoryName, digest: &str, reason: &str) -> String {
    format!("{repository}@{digest} {reason}")
}
