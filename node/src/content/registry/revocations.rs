//! Recognizes a signature or other attachment that was deleted on purpose, and not with its image.
//!
//! The trash and the audit log have the evidence, so a revocation is forgotten when they expire.

use roadstead_cluster::metadata::limits::REMOVED_EVENTS_SEARCHED;
use roadstead_cluster::metadata::{Fault, View, carry, trash};
use roadstead_cluster::{events, read};
use roadstead_proto::Reference;
use roadstead_proto::digest_tag::lists_signatures;
use roadstead_proto::rpc::state::event::Kind;
use roadstead_proto::rpc::state::trash_record::Cause;
use roadstead_proto::rpc::state::{Event, TrashRecord};

use super::limits::{ATTACHMENT_HISTORY_MAX, EVENTS_PER_SEARCH_STEP, FORMER_LISTS_MAX};
use crate::base::agent::{Agent, CACHE_AGENT};
use crate::base::remote_registry::sites::{Attachment, Revocation};

struct Removal {
    at_ms: u64,
    at_unix_ms: u64,
    /// `None` if the registry removed it by itself.
    origin: Option<Revocation>,
    is_from_restore: bool,
}

impl From<&Event> for Removal {
    fn from(event: &Event) -> Self {
        let caller = event.caller.as_ref();
        let client = caller.filter(|it| it.user_agent != CACHE_AGENT || !it.address.is_empty());
        Self {
            at_ms: event.at_ms,
            at_unix_ms: event.at_unix_ms,
            origin: client.map(|it| match Agent::parse(&it.user_agent).is_replication() {
                true => Revocation::Replicated,
                false => Revocation::Local,
            }),
            is_from_restore: carry::is_from_restore(event),
        }
    }
}

impl From<TrashRecord> for Removal {
    fn from(record: TrashRecord) -> Self {
        Self {
            at_ms: record.at_ms,
            at_unix_ms: record.at_unix_ms,
            origin: match record.cause() {
                Cause::Request => Some(Revocation::Local),
                Cause::Replication => Some(Revocation::Replicated),
                _ => None,
            },
            is_from_restore: false,
        }
    }
}

/// Returns how an attachment was revoked, if it was.
pub(crate) fn find(
    view: &dyn View,
    repository: &str,
    attachment: &Attachment,
) -> Result<Option<Revocation>, Fault> {
    let (subject, digest) = (attachment.subject.as_str(), attachment.digest.as_str());
    let pushed_unix_ms = read::manifest(view, repository, subject)?.map(|it| it.pushed_at_unix_ms);
    let removal = match &attachment.reference {
        Reference::Tag(tag) => {
            let (tag, limit) = (tag.as_str(), ATTACHMENT_HISTORY_MAX);
            let history = events::tag_history(view, repository, tag, u64::MAX, limit)?;
            let had_digest = history.iter().any(|it| it.previous_digest == digest);
            let last = history
                .first()
                .filter(|it| had_digest && it.digest != digest);
            last.map(Removal::from)
        }
        Reference::Digest(_) if read::manifest(view, repository, digest)?.is_some() => None,
        Reference::Digest(_) => removal_of(view, repository, digest, pushed_unix_ms.unwrap_or(0))?,
    };
    let Some(removal) = removal else {
        return Ok(None);
    };
    let was_alone = removal.is_from_restore
        || pushed_unix_ms.is_some_and(|pushed| pushed <= removal.at_unix_ms)
        || trash::removal_of(view, repository, subject)?
            .is_some_and(|image| removal.at_ms < image.at_ms);
    Ok(removal.origin.filter(|_| was_alone))
}

/// Returns the last few digests that cosign's tag has lost, other than in a cache.
pub(crate) fn former_lists(
    view: &dyn View,
    repository: &str,
    tag: &str,
) -> Result<Vec<String>, Fault> {
    let limit = if lists_signatures(tag) {
        FORMER_LISTS_MAX
    } else {
        0
    };
    let mut history = events::tag_history(view, repository, tag, u64::MAX, limit)?;
    history.retain(|it| !it.previous_digest.is_empty() && Removal::from(it).origin.is_some());
    Ok(history.into_iter().map(|it| it.previous_digest).collect())
}

/// Finds the last removal of a manifest in the trash, or else in the recent events since a time.
fn removal_of(
    view: &dyn View,
    repository: &str,
    digest: &str,
    since_unix_ms: u64,
) -> Result<Option<Removal>, Fault> {
    if let Some(record) = trash::removal_of(view, repository, digest)? {
        return Ok(Some(record.into()));
    }
    let bounds = events::bounds(view)?;
    let oldest = bounds.last.saturating_sub(REMOVED_EVENTS_SEARCHED as u64);
    let (oldest, mut end) = (oldest.max(bounds.trimmed), bounds.last);
    while end > oldest {
        let start = end.saturating_sub(EVENTS_PER_SEARCH_STEP).max(oldest);
        for event in events::between(view, start, end)?.iter().rev() {
            if event.at_unix_ms < since_unix_ms {
                return Ok(None);
            }
            if event.kind() == Kind::ManifestDelete
                && event.repository == repository
                && event.digest == digest
            {
                return Ok(Some(event.into()));
            }
        }
        end = start;
    }
    Ok(None)
}
