//! Lists the images that a policy would refuse to an ordinary client. It writes nothing.

use roadstead_base::error::RegistryError;
use roadstead_base::format::word;
use roadstead_cluster::boxed;
use roadstead_cluster::metadata::state::keys;
use roadstead_cluster::metadata::state::view::ViewExt;
use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::read;
use roadstead_proto::rpc::policy::{self as rpc, DeniedImage, Policy};
use roadstead_proto::{Reference, RepositoryName};
use roadstead_registry::Registry;
use roadstead_registry::policy::gate_rules::metrics::Counters;
use roadstead_registry::policy::gate_rules::{Rules, parse};
use roadstead_remote::image::Signatures;
use tokio::task::yield_now;

use crate::limits::{PREVIEW_PAGE, PREVIEW_TAGS_MAX};
use crate::rules::results::Subject;
use crate::{Breach, Gate};

/// One pass over the registry, or over one project.
pub struct Preview {
    gate: Gate,
    rules: Rules,
    /// How the names of the repositories begin.
    prefix: String,
    /// The repositories that are left of the current page, in reverse order.
    repositories: Vec<String>,
    /// Where the next page of repositories starts. `None` after the last.
    next_page: Option<Option<String>>,
    /// The last manifest that was read from the current repository.
    last_digest: String,
}

impl Preview {
    pub fn new(registry: Registry, policy: &Policy, project: &str) -> Result<Self, RegistryError> {
        let project = Some(project).filter(|name| !name.is_empty());
        let rules = parse(policy, project)?;
        let prefix = project.map(|name| format!("{name}/"));
        Ok(Self {
            gate: Gate::with(registry, &Counters::default()),
            repositories: Vec::from_iter(project.map(str::to_owned)),
            prefix: prefix.clone().unwrap_or_default(),
            next_page: (!rules.is_empty()).then_some(prefix),
            last_digest: String::new(),
            rules,
        })
    }

    /// Returns the denied images among the next manifests, or `None` at the end.
    #[boxed]
    pub async fn next(&mut self) -> Result<Option<Vec<DeniedImage>>, RegistryError> {
        let Some(name) = self.next_repository().await? else {
            return Ok(None);
        };
        let prefix = keys::manifests(name.as_str());
        let from = prefix.start_after(&std::mem::take(&mut self.last_digest));
        let registry = &self.gate.registry;
        let rows = registry.read_local(|view| view.rows(&prefix, &from, PREVIEW_PAGE))?;
        match rows.get(PREVIEW_PAGE - 1) {
            Some((key, _)) => self.last_digest = keys::last_part(key),
            None => drop(self.repositories.pop()),
        }
        let mut denied = Vec::new();
        for (key, _) in rows.iter().filter(|(_, row)| !row.deleting) {
            denied.extend(self.judge(&name, keys::last_part(key)).await?);
            yield_now().await;
        }
        Ok(Some(denied))
    }

    async fn next_repository(&mut self) -> Result<Option<RepositoryName>, RegistryError> {
        while self.repositories.is_empty()
            && let Some(last) = self.next_page.take()
        {
            let mut page = self
                .gate
                .registry
                .catalog(last.as_deref(), PREVIEW_PAGE)
                .await?;
            let listed = page.items.len();
            page.items.retain(|name| name.starts_with(&self.prefix));
            let has_more = page.has_more && page.items.len() == listed;
            self.next_page = has_more.then(|| page.items.last().cloned());
            let names = page.items.into_iter().rev();
            let is_covered = |name: &String| self.rules.iter().any(|rule| rule.covers(name));
            self.repositories = names.filter(is_covered).collect();
            yield_now().await;
        }
        Ok(self
            .repositories
            .last()
            .map(|name| name.parse())
            .transpose()?)
    }

    async fn judge(
        &self,
        repository: &RepositoryName,
        digest: String,
    ) -> Result<Option<DeniedImage>, RegistryError> {
        let (gate, name) = (&self.gate, repository.as_str());
        let (tags, is_listed) = gate.registry.read_local(|view| {
            let tags = view.keys(&keys::tags_of(name, &digest), &[], PREVIEW_TAGS_MAX)?;
            Ok((tags, view.any(&keys::references(name, &digest))?))
        })?;
        let (subject, reference) = (
            Subject::new(repository, &digest),
            Reference::Digest(digest.parse()?),
        );
        let sources = Vec::from_iter(gate.users(&subject)?.into_keys());
        // Its index stands for a platform, unless a workload may depend on that platform.
        if is_listed && tags.is_empty() && sources.is_empty() {
            return Ok(None);
        }
        if tags.is_empty()
            && sources.is_empty()
            && gate
                .registry
                .read_local(|view| is_cosign_list(view, name, &digest))?
        {
            return Ok(None);
        }
        let violation = |breach: Breach| rpc::Violation {
            check: breach.check.to_owned(),
            result: word(breach.result),
            reason: breach.reason,
            remedy: breach.remedy.to_owned(),
            platform: breach.platform,
            manifest: breach.manifest,
        };
        let decision = gate.decision_under(&self.rules, &subject, &reference);
        let breaches = decision.await?.violations;
        let violations = Vec::from_iter(breaches.into_iter().map(violation));
        Ok((!violations.is_empty()).then(|| DeniedImage {
            repository: name.to_owned(),
            digest: digest.clone(),
            tags: tags.iter().map(|key| keys::last_part(key)).collect(),
            sources,
            violations,
        }))
    }
}

/// Signing again leaves the former list of signatures without a tag. Nobody pulls it.
fn is_cosign_list(view: &dyn View, repository: &str, digest: &str) -> Result<bool, Fault> {
    if read::manifest(view, repository, digest)?.is_none_or(|row| !row.subject.is_empty()) {
        return Ok(false);
    }
    let body = read::manifest_body(view, repository, digest)?;
    Ok(Signatures::of(&body).are_from_cosign())
}
