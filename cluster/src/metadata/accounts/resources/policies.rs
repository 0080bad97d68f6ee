//! The policies of projects, which add to the global policy.

use prost::Message;
use roadstead_proto::rpc::policy::{Policy, Quota, StoredPolicy};
use roadstead_proto::rpc::resources::Project;

use super::is_within;
use crate::metadata::policies::usage;
use crate::metadata::policies::usage::prefixes_of;
use crate::metadata::state::keys::resources as keys;
use crate::metadata::state::moment::Moment;
use crate::metadata::state::transaction::Transaction;
use crate::metadata::state::view::{Fault, View, ViewExt, for_each};

/// The policies of the projects that contain one repository, by prefix.
#[derive(Debug, Clone, Default)]
pub struct Policies(Vec<Option<StoredPolicy>>);

/// Returns the policies of the projects that contain a repository.
pub fn policies<V: View + ?Sized>(view: &V, repository: &str) -> Result<Policies, Fault> {
    if super::revision(view)? == 0 {
        return Ok(Policies::default());
    }
    let prefixes = prefixes_of(repository).filter(|name| !name.is_empty());
    let rows = prefixes.map(|name| view.row(&keys::policy(name)));
    rows.collect::<Result<_, _>>().map(Policies)
}

impl Policies {
    /// Returns each project's document.
    pub fn documents(&self) -> impl Iterator<Item = &Policy> {
        self.0.iter().flatten().flat_map(|row| &row.policy)
    }

    /// Like [`Self::documents`], with the name of each project. `repository` is the one that these
    /// policies were read for.
    pub fn named<'a>(&'a self, repository: &'a str) -> impl Iterator<Item = (&'a str, &'a Policy)> {
        let rows = prefixes_of(repository).zip(&self.0);
        rows.filter_map(|(name, row)| Some((name, row.as_ref()?.policy.as_ref()?)))
    }

    /// Returns a value that changes when any of the documents does.
    pub fn versions(&self) -> Vec<u64> {
        let version = |row: &Option<StoredPolicy>| row.as_ref().map_or(0, |it| it.revision);
        self.0.iter().map(version).collect()
    }

    /// Returns when a document last changed, or 0 if there is none.
    pub fn changed_at_unix_ms(&self) -> u64 {
        let times = self.0.iter().flatten().map(|row| row.applied_at_unix_ms);
        times.max().unwrap_or_default()
    }

    /// Replaces the document of `project`, which must contain `repository`, for a preview.
    pub fn replace(&mut self, repository: &str, project: &str, policy: Policy) {
        if let Some(index) = prefixes_of(repository).position(|name| name == project) {
            // There are no rows before the first resource.
            self.0.resize(self.0.len().max(index + 1), None);
            self.0[index].get_or_insert_default().policy = Some(policy);
        }
    }

    /// Adds the projects' immutability and retention rules to a document. Neither kind of rule can
    /// weaken another: a tag is immutable, or kept, if any rule says so.
    pub fn add_to(&self, policy: &mut Policy) {
        for document in self.documents() {
            policy
                .immutability
                .extend_from_slice(&document.immutability);
            policy.retention.extend_from_slice(&document.retention);
        }
    }
}

/// Returns a project's policy with its quota as a rule, or `None` if it has neither.
pub(super) fn of(name: &str, project: &Project) -> Option<Policy> {
    let mut policy = project.policy.clone().unwrap_or_default();
    policy.quotas.retain(|quota| is_within(&quota.prefix, name));
    policy.quotas.extend(project.quota.map(|size| Quota {
        prefix: name.to_owned(),
        size,
    }));
    (policy.encoded_len() > 0).then_some(policy)
}

/// Returns the quotas of all projects.
pub(in crate::metadata) fn quotas<V: View + ?Sized>(view: &V) -> Result<Vec<Quota>, Fault> {
    let mut quotas = Vec::new();
    for_each(view, &keys::policies(), Vec::new(), |_, row| {
        quotas.extend(row.policy.unwrap_or_default().quotas);
        Ok(())
    })?;
    Ok(quotas)
}

/// Sets the limit of a prefix to the smallest quota that `global` or a project has for it.
pub(in crate::metadata) fn update_limit<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    global: &Policy,
    prefix: &str,
) -> Result<(), Fault> {
    let projects = policies(transaction, prefix)?;
    let quotas = projects
        .documents()
        .chain([global])
        .flat_map(|it| &it.quotas);
    let sizes = quotas.filter(|it| it.prefix == prefix).map(|it| it.size);
    usage::set_limit(transaction, prefix, sizes.min())
}

/// Stores the policy of a project that was changed or deleted.
pub(super) fn store<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    global: &Policy,
    name: &str,
    project: Option<&Project>,
) -> Result<(), Fault> {
    let key = keys::policy(name);
    let previous = transaction.row(&key)?.and_then(|row| row.policy);
    let policy = project.and_then(|project| of(name, project));
    if policy == previous {
        return Ok(());
    }
    // Without its project's rules, the global policy may remove more. An empty row records when that
    // began, so that retention waits as it does after any other change.
    if policy.is_some() || super::has_repositories(transaction, name)? {
        let row = StoredPolicy {
            revision: super::revision(transaction)?,
            applied_at_unix_ms: moment.unix_ms,
            policy: policy.clone(),
        };
        transaction.put(&key, &row);
    } else {
        transaction.delete(&key);
    }
    for quota in previous.iter().chain(&policy).flat_map(|it| &it.quotas) {
        update_limit(transaction, global, &quota.prefix)?;
    }
    Ok(())
}
