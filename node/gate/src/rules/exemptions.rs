//! The requests and manifests to which a rule does not apply. Only a deletion, and the `HEAD` with
//! which an import looks at the tag that it replaces, are exempt from the block list.
//!
//! A user agent grants nothing by itself. It keeps every rule in force for a container runtime,
//! even if its account may push.

use std::collections::BTreeMap;

use roadstead_auth::Principal;
use roadstead_auth::accounts::robots::is_other_site;
use roadstead_base::error::RegistryError;
use roadstead_base::net::agent::{Agent, Product};
use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::{image, read, scans};
use roadstead_config::sign_in::Namespace;
use roadstead_proto::rpc::state::Caller;
use roadstead_proto::{Reference, RepositoryName};
use roadstead_registry::policy::gate_rules::metrics::Outcome;
use roadstead_registry::policy::gate_rules::{Check, Rule};

use super::results::Subject;
use crate::signatures::is_attached;
use crate::{Gate, Violation};

/// The clients that run what they pull, or serve it to those that do.
const RUNTIMES: &[Product] = &[Product::Runtime, Product::Ollama, Product::Cache];
/// Builders that send the requests of a runtime.
const LIKE_RUNTIMES: &[Product] = &[Product::Buildx, Product::Engine];

/// A request for a manifest that exists.
pub(crate) struct Pull<'a> {
    pub(crate) repository: &'a RepositoryName,
    pub(crate) reference: &'a Reference,
    /// The digest of the manifest that would be served.
    pub(crate) digest: &'a str,
    pub(crate) principal: &'a Principal,
    pub(crate) agent: Agent,
    /// The client, if it is a [`Product::Engine`].
    pub(crate) engine: Option<&'a Caller>,
    pub(crate) is_head: bool,
    /// Whether `Accept` has a wildcard and at most one type. Runtimes send that before a push.
    pub(crate) accepts_one: bool,
}

impl Pull<'_> {
    fn is_from(&self, products: &[Product]) -> bool {
        products.contains(&self.agent.product)
    }

    /// Pushing takes a `HEAD` of the manifest, and signing takes a `GET`.
    fn is_step_of_push(&self) -> bool {
        if self.is_from(RUNTIMES) || self.is_from(LIKE_RUNTIMES) {
            return self.is_head && self.accepts_one;
        }
        let is_copier = self.is_from(&[Product::Oras, Product::OldOras])
            && matches!(self.reference, Reference::Digest(_));
        self.is_head || is_copier || self.is_from(&[Product::Signer])
    }

    /// `skopeo delete` reads the manifest first. Only its token tells it from `skopeo copy`.
    fn is_step_of_deletion(&self) -> bool {
        self.is_from(&[Product::Skopeo])
            && self.principal.has_token_to_delete(self.repository.as_str())
    }

    fn is_pusher(&self) -> bool {
        self.principal.is_pusher(self.repository.as_str())
    }
}

impl Gate {
    pub(crate) fn is_exempt_client(
        &self,
        rule: &Rule,
        pull: &Pull<'_>,
    ) -> Result<bool, RegistryError> {
        let is_listed = |name: &str| exempts(rule, name);
        if pull.principal.name().is_some_and(is_listed) || pull.is_step_of_deletion() {
            return Ok(true);
        }
        Ok(match rule.check() {
            Check::Blocklist => {
                pull.is_head && pull.is_from(&[Product::Bundle]) && pull.is_pusher()
            }
            Check::Signatures => pull.is_step_of_push() && pull.is_pusher(),
            Check::MinimumAge | Check::Vulnerabilities => {
                (pull.is_step_of_push() || pull.agent.is_replication())
                    && pull.is_pusher()
                    && !self.is_cached(pull)?
            }
        })
    }

    /// Nobody pushes to a pull-through cache, whatever the access rules allow.
    fn is_cached(&self, pull: &Pull<'_>) -> Result<bool, RegistryError> {
        let row = self
            .registry
            .read_rows(|view| read::manifest(view, pull.repository.as_str(), pull.digest))?;
        Ok(row.is_none_or(|row| row.is_cached))
    }

    /// Whether the client's account has just pushed this manifest, and may read it back.
    pub(crate) fn is_read_back(
        &self,
        rule: &Rule,
        pull: &Pull<'_>,
        violation: &Violation,
    ) -> Result<bool, RegistryError> {
        // A pipeline must not take an image past the gate by copying it right after its push.
        if pull.is_from(RUNTIMES) || pull.is_from(&[Product::ImageCopy, Product::Bundle]) {
            return Ok(false);
        }
        let is_waiting = matches!(violation, Violation::Waiting(..));
        let is_buildx = pull.is_from(LIKE_RUNTIMES);
        let is_by_digest = matches!(pull.reference, Reference::Digest(_));
        let may_be_anonymous = match rule.check() {
            // Anonymous clients include the runtimes that the rule is for. Helm is not one.
            Check::Signatures => pull.is_from(&[Product::Helm]),
            Check::MinimumAge | Check::Vulnerabilities
                if pull.is_from(&[Product::Helm, Product::Builder]) =>
            {
                true
            }
            Check::MinimumAge if is_buildx => false,
            Check::Vulnerabilities if is_waiting && (is_by_digest || is_buildx) => false,
            _ => return Ok(false),
        };
        let user = match pull.principal.name() {
            Some(name) if !name.is_empty() => name,
            _ if may_be_anonymous && pull.is_pusher() => "",
            _ => return Ok(false),
        };
        let (repository, pushes) = (pull.repository.as_str(), &self.pushes);
        self.registry
            .read_local(|view| pushes.contains(view, repository, pull.digest, user, pull.engine))
    }

    /// Returns why every client may pull a manifest despite a violation, if it may.
    pub(crate) async fn exempt_content(
        &self,
        rule: &Rule,
        subject: &Subject<'_>,
        reference: &Reference,
        violation: &Violation,
    ) -> Result<Option<Outcome>, RegistryError> {
        let (registry, repository) = (&self.registry, subject.repository);
        let place = subject.place();
        if rule.in_use_sources.is_some()
            && registry.read_local(|view| is_running(view, rule, place, subject.digest))?
        {
            return Ok(Some(Outcome::Exempt));
        }
        let may_be_documents = match rule.check() {
            Check::Blocklist => false,
            Check::Signatures | Check::MinimumAge => {
                is_attached(registry, repository.as_str(), reference)?
            }
            // BuildKit's attestations are not attached, but need no scan either.
            Check::Vulnerabilities => {
                matches!(violation, Violation::Waiting(..) | Violation::Unscanned(_))
            }
        };
        if !may_be_documents {
            return Ok(None);
        }
        let is_inert = self
            .inspector
            .is_inert(registry, repository, subject.digest.parse()?);
        Ok(is_inert.await?.then_some(Outcome::Attachment))
    }

    /// The sources that report the manifest, an index that lists it, or one of its platforms, and
    /// whether a container of theirs has started from it.
    pub(crate) fn users(
        &self,
        subject: &Subject<'_>,
    ) -> Result<BTreeMap<String, bool>, RegistryError> {
        let (repository, digest) = (subject.repository.as_str(), subject.digest);
        self.registry
            .read_local(|view| users(view, repository, digest))
    }
}

/// Returns whether a rule lists an account as exempt. The other site of a pair always is, because it
/// has the same rules.
pub(crate) fn exempts(rule: &Rule, account: &str) -> bool {
    let mut listed = rule.exempt.iter();
    listed.any(|name| Namespace::canonical(name) == account) || is_other_site(account)
}

fn users(view: &dyn View, repository: &str, digest: &str) -> Result<BTreeMap<String, bool>, Fault> {
    let mut users = scans::workloads(view, repository, digest)?;
    users.extend(image::users(view, repository, digest)?);
    let mut sources = BTreeMap::new();
    for (source, image) in users {
        *sources.entry(source).or_default() |= !image.is_pending;
    }
    Ok(sources)
}

/// Returns whether a rule exempts a manifest because it is in use.
pub(crate) fn is_running(
    view: &dyn View,
    rule: &Rule,
    repository: &str,
    digest: &str,
) -> Result<bool, Fault> {
    let Some(sources) = &rule.in_use_sources else {
        return Ok(false);
    };
    let counts = |(source, has_started): (String, bool)| {
        has_started && (sources.is_empty() || sources.contains(&source))
    };
    Ok(users(view, repository, digest)?.into_iter().any(counts))
}
