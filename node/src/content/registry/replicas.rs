//! The queries that replication makes about this site's images.

use roadstead_cluster::in_use::Awaited;
use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::{activity, events, image, policy, read, retention, scans, unix_ms};
use roadstead_proto::digest_tag::is_attachment_tag;
use roadstead_proto::rpc::state::event::Kind;
use roadstead_proto::{Algorithm, Digest, Reference, RepositoryName, Tag};

use super::damage::damaged_blobs;
use super::{Registry, attachments};
use crate::base::error::RegistryError;
use crate::base::remote_registry::Head;
use crate::base::remote_registry::sites::State;

/// Resolves a reference, with everything that replication compares.
pub(crate) fn head(
    view: &dyn View,
    repository: &str,
    reference: &Reference,
) -> Result<Option<Head>, Fault> {
    let (digest, tag) = match reference {
        Reference::Digest(digest) => (digest.to_string(), None),
        Reference::Tag(tag) => match read::tag(view, repository, tag.as_str())? {
            Some(row) => (row.digest.clone(), Some(row)),
            None => return Ok(None),
        },
    };
    let (Some(manifest), Some(mut image), Ok(digest)) = (
        read::manifest(view, repository, &digest)?,
        image::find(view, repository, &digest)?,
        digest.parse(),
    ) else {
        return Ok(None);
    };
    // The reports of built-in scans are not replicated.
    for member in std::mem::take(&mut image.members) {
        if !read::manifest(view, repository, &member)?.is_some_and(|row| scans::is_own(&row)) {
            image.members.push(member);
        }
    }
    let (holds, pulled) = (image.holds, image.used.pulled_at_unix_ms);
    let stored_unix_ms = match manifest.is_replica && manifest.is_first_copy {
        true => 0,
        false => manifest.pushed_at_unix_ms,
    };
    // The deletion of an attachment may revoke it, and cannot wait.
    let is_attachment = !manifest.subject.is_empty()
        || matches!(reference, Reference::Tag(tag) if is_attachment_tag(tag.as_str()));
    let may_be_used = !is_attachment && Awaited::read(view, unix_ms())?.covers(repository);
    let state = State {
        // A cache knows only when it fetched a tag.
        push_time: tag
            .as_ref()
            .filter(|_| !manifest.is_cached)
            .and_then(retention::push_time),
        is_cached: manifest.is_cached,
        stores_push_time: true,
        pulled,
        pulled_until: match pulled {
            0 => 0,
            pulled => pulled.saturating_add(activity::resolution_ms(view)?),
        },
        is_replica: match &tag {
            Some(tag) => Some(tag.is_replica),
            None => Some(manifest.is_replica),
        },
        stored: Some(stored_unix_ms),
        is_needed: holds.by_tag || holds.by_index || holds.by_platform || holds.by_use,
        is_protected: holds.by_use || may_be_used,
        is_immutable: match reference {
            Reference::Tag(tag) => policy::is_immutable(view, repository, tag.as_str())?,
            Reference::Digest(_) => false,
        },
        damaged: damaged_blobs(view, repository, &image.members)?.len(),
        members: Algorithm::Sha256
            .digest(image.members.concat().as_bytes())
            .to_string(),
    };
    let mut head = Head::new(digest, &manifest.media_type, None);
    head.tag_time = tag.map(|tag| tag.updated_at_unix_ms);
    head.state = Some(Box::new(state));
    Ok(Some(head))
}

/// Returns whether this registry has a record that it deleted an absent tag or manifest after the time
/// of another site's copy. Without one it may have lost it, or never have had it.
pub(crate) fn confirms_absence(
    view: &dyn View,
    repository: &str,
    reference: &Reference,
    copy_unix_ms: u64,
) -> Result<bool, Fault> {
    let deleted_unix_ms = match reference {
        Reference::Tag(tag) => events::tag_history(view, repository, tag.as_str(), u64::MAX, 1)?
            .pop()
            .filter(|event| event.kind() == Kind::TagDelete)
            .map(|event| event.at_unix_ms),
        Reference::Digest(digest) => {
            attachments::last_removal(view, repository, digest.as_str(), copy_unix_ms)?
                .map(|removal| removal.at_unix_ms)
        }
    };
    Ok(deleted_unix_ms >= Some(copy_unix_ms))
}

impl Registry {
    /// See [`retention::has_expired`].
    pub(crate) async fn has_expired(
        &self,
        repository: &RepositoryName,
        tag: &Tag,
        digest: &Digest,
        push_time: Option<u64>,
    ) -> Result<bool, RegistryError> {
        let (name, tag, digest) = (repository.as_str(), tag.as_str(), digest.as_str());
        self.metadata
            .read(|view| retention::has_expired(view, name, tag, digest, push_time))
            .await
            .map_err(RegistryError::metadata)
    }
}
