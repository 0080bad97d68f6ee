//! The deletions in the audit log of a later state that can concern signatures.

use std::collections::{BTreeSet, HashMap};

use roadstead_base::net::agent::CACHE_AGENT;
use roadstead_cluster::metadata::recovery::{carry, trash};
use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::read;
use roadstead_gate::signatures::format_of;
use roadstead_proto::digest_tag::{Suffix, subject_of};
use roadstead_proto::rpc::state::Manifest;
use roadstead_proto::rpc::state::event::Kind;
use roadstead_registry::manifests::attachments;
use roadstead_remote::sites::history::Trace;

use crate::history::each_event;

/// The key is a repository with a digest or cosign's tag, or with an empty name for the repository.
pub(crate) struct Removals(HashMap<(String, String), Removal>);

#[derive(Default)]
pub(crate) struct Removal {
    /// The cluster time of the last removal, other than in a restore.
    at_ms: Option<u64>,
    at_unix_ms: u64,
    last: attachments::Removal,
    /// Whether a restore made the last removal. A restore removes only signatures.
    pub(crate) is_from_restore: bool,
    /// The manifests that the name has lost, other than in a cache.
    pub(crate) digests: BTreeSet<String>,
}

impl Removals {
    pub(crate) fn read(later: &dyn View, restored: &dyn View) -> Result<Self, Fault> {
        let mut removals = HashMap::<_, Removal>::new();
        each_event(later, restored, |event| {
            let moves_list = !event.previous_digest.is_empty()
                && subject_of(&event.tag, &[Suffix::Signatures]).is_some();
            let is_from_restore = carry::is_from_restore(&event);
            let (caller, last) = (event.caller.as_ref(), attachments::Removal::from(&event));
            let is_cached =
                caller.is_some_and(|it| it.user_agent == CACHE_AGENT && it.address.is_empty());
            let (name, digest) = match event.kind() {
                Kind::TagDelete | Kind::ManifestPush if moves_list => {
                    (event.tag, Some(event.previous_digest))
                }
                Kind::ManifestDelete => (event.digest.clone(), Some(event.digest)),
                Kind::RepositoryDelete => (String::new(), None),
                _ => return,
            };
            let removal = removals.entry((event.repository, name)).or_default();
            (removal.is_from_restore, removal.last) = (is_from_restore, last);
            removal.digests.extend(digest.filter(|_| !is_cached));
            if !is_from_restore {
                (removal.at_ms, removal.at_unix_ms) = (Some(event.at_ms), event.at_unix_ms);
            }
        })?;
        Ok(Self(removals))
    }

    /// Returns each repository and name with its removal.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, &str, &Removal)> {
        let entries = self.0.iter();
        entries.map(|((repository, name), removal)| (repository.as_str(), name.as_str(), removal))
    }

    /// Returns when each image, by repository and digest, last lost a signature outside a restore.
    pub(crate) fn by_image(
        &self,
        later: &dyn View,
        restored: &dyn View,
    ) -> Result<HashMap<(&str, String), u64>, Fault> {
        let mut times = HashMap::new();
        for (repository, name, removal) in self.iter() {
            let subject = match subject_of(name, &[Suffix::Signatures]) {
                Some(subject) => Some(subject.to_string()),
                None => trash::removed_manifest(later, repository, name)?
                    .map(|(row, _)| row)
                    .or(read::manifest(restored, repository, name)?)
                    .filter(is_signature)
                    .map(|row| row.subject),
            };
            if let Some(subject) = subject {
                let time = times.entry((repository, subject)).or_default();
                *time = removal.at_unix_ms.max(*time);
            }
        }
        Ok(times)
    }

    fn get(&self, repository: &str, name: &str) -> Option<&Removal> {
        self.0.get(&(repository.to_owned(), name.to_owned()))
    }

    /// The deletion of a repository removes all its content at the time at which it begins.
    pub(crate) fn time_of(&self, repository: &str, name: &str) -> Option<u64> {
        let time = |name: &str| self.get(repository, name)?.at_ms;
        time(name).into_iter().chain(time("")).min()
    }

    /// Returns whether the deletion of a signature holds in `later`. `None` if it has no record of one.
    pub(crate) fn holds(
        &self,
        later: &dyn View,
        repository: &str,
        (signature, subject): (&str, &str),
    ) -> Result<Option<bool>, Fault> {
        let Some(removal) = self.get(repository, signature) else {
            return Ok(None);
        };
        let trace = attachments::trace(later, repository, subject, &removal.last)?;
        Ok(trace.map(|trace| matches!(trace, Trace::Deleted { .. })))
    }
}

/// Returns whether a referrer claims to be a signature.
pub(crate) fn is_signature(row: &Manifest) -> bool {
    format_of(&row.artifact_type, |name| row.annotations.get(name)).is_some()
}
