//! Recognizes a signature or other attachment that was deleted on purpose, and not with its image.
//!
//! The trash and the audit log have the evidence, so a revocation is forgotten when they expire.

mod lists;

use roadstead_cluster::metadata::limits::REMOVED_EVENTS_SEARCHED;
use roadstead_cluster::metadata::{Fault, View, carry, trash};
use roadstead_cluster::{events, read};
use roadstead_proto::Reference;
use roadstead_proto::digest_tag::{Suffix, lists_signatures, subject_of};
use roadstead_proto::rpc::state::event::Kind;
use roadstead_proto::rpc::state::trash_record::Cause;
use roadstead_proto::rpc::state::{Event, TrashRecord};

pub(crate) use self::lists::signature_history;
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
                true => Revocation::Replicated(event.at_unix_ms),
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
                Cause::Replication => Some(Revocation::Replicated(record.at_unix_ms)),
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
            // Cosign appends to a list, so a longer one would bring the deleted signatures back.
            let covers = |last: &Event| {
                last.kind() == Kind::TagDelete
                    && subject_of(tag, &[Suffix::Signatures]).is_some()
                    && Removal::from(last).origin == Some(Revocation::Local)
            };
            let last = history.first().filter(|it| it.digest != digest);
            if had_digest
                && last.is_some_and(|last| last.kind() != Kind::TagDelete)
                && lists::was_overwritten(view, repository, tag, digest)?
            {
                return Ok(None);
            }
            last.filter(|it| had_digest || covers(it))
                .map(Removal::from)
        }
        Reference::Digest(_) if read::manifest(view, repository, digest)?.is_some() => None,
        Reference::Digest(_) => match trash::removal_of(view, repository, digest)? {
            Some(record) => Some(record.into()),
            None => {
                let (mut found, _) =
                    deletions(view, repository, digest, pushed_unix_ms.unwrap_or(0))?;
                found.retain(|event| event.kind() == Kind::ManifestDelete);
                found.first().map(Removal::from)
            }
        },
    };
    match removal {
        Some(removal) => unless_with_image(view, repository, subject, &removal),
        None => Ok(None),
    }
}

/// Returns the revocation that a removal amounts to, unless the attachment only followed its image.
fn unless_with_image(
    view: &dyn View,
    repository: &str,
    subject: &str,
    removal: &Removal,
) -> Result<Option<Revocation>, Fault> {
    if removal.origin.is_none() {
        return Ok(None);
    }
    let pushed_unix_ms = read::manifest(view, repository, subject)?.map(|it| it.pushed_at_unix_ms);
    if removal.is_from_restore || pushed_unix_ms.is_some_and(|it| it <= removal.at_unix_ms) {
        return Ok(removal.origin);
    }
    // The image was deleted too. If it has been pushed again since, only the audit log has that time.
    let trashed = trash::removed_manifest(view, repository, subject)?;
    let mut image_ms = trash::removal_of(view, repository, subject)?.map(|it| it.at_ms);
    let since_unix_ms = removal.at_unix_ms.saturating_sub(trash::TOGETHER_MS);
    if trashed.is_none_or(|(row, _)| row.pushed_at_unix_ms > removal.at_unix_ms)
        && let (found, true) = deletions(view, repository, subject, since_unix_ms)?
    {
        image_ms = found.last().map(|event| event.at_ms);
    }
    Ok(removal.origin.filter(|_| image_ms > Some(removal.at_ms)))
}

/// Returns the revoked attachments in the trash, unless their images have left the trash.
pub(crate) fn in_trash(
    view: &dyn View,
    repository: &str,
) -> Result<Vec<(Attachment, Revocation)>, Fault> {
    let mut revoked = Vec::new();
    for (reference, digest, subject) in trash::attachments(view, repository)? {
        if (read::manifest(view, repository, &subject)?.is_some()
            || trash::removal_of(view, repository, &subject)?.is_some())
            && let (Ok(reference), Ok(digest), Ok(subject)) =
                (reference.parse(), digest.parse(), subject.parse())
            && let attachment = (Attachment {
                reference,
                digest,
                subject,
            })
            && let Some(revocation) = find(view, repository, &attachment)?
        {
            revoked.push((attachment, revocation));
        }
    }
    Ok(revoked)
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

/// Returns the recent deletions of a manifest or its repository since a time, newest first, and
/// whether the search reached that time.
fn deletions(
    view: &dyn View,
    repository: &str,
    digest: &str,
    since_unix_ms: u64,
) -> Result<(Vec<Event>, bool), Fault> {
    let bounds = events::bounds(view)?;
    let oldest = bounds.last.saturating_sub(REMOVED_EVENTS_SEARCHED as u64);
    let (oldest, mut end, mut found) = (oldest.max(bounds.trimmed), bounds.last, Vec::new());
    while end > oldest {
        let start = end.saturating_sub(EVENTS_PER_SEARCH_STEP).max(oldest);
        for event in events::between(view, start, end)?.into_iter().rev() {
            if event.at_unix_ms < since_unix_ms {
                return Ok((found, true));
            }
            let is_match = event.kind() == Kind::RepositoryDelete
                || event.kind() == Kind::ManifestDelete && event.digest == digest;
            if is_match && event.repository == repository {
                found.push(event);
            }
        }
        end = start;
    }
    Ok((found, oldest == 0))
}

#[cfg(test)]
mod tests {
    use roadstead_proto::rpc::metadata::command::Action;
    use roadstead_proto::rpc::metadata::{DeleteManifest, DeleteRepository, PutManifest};
    use roadstead_proto::rpc::state::Caller;
    use roadstead_proto::{Digest, media_type};

    use super::*;
    use crate::testing::state::State;

    const MINUTE_MS: u64 = 60_000;

    fn digest(number: usize) -> Digest {
        format!("sha256:{number:064x}").parse().unwrap()
    }

    fn delete(state: &mut State, delay_ms: u64, number: usize) {
        let action = Action::DeleteManifest(DeleteManifest {
            repository: "app".into(),
            digest: digest(number).to_string(),
            ..DeleteManifest::default()
        });
        state.apply_after(delay_ms, Some(Caller::default()), action);
    }

    /// Returns image 1, with the signatures 2 and 3.
    fn signed() -> (State, [Attachment; 2]) {
        let mut state = State::with_projects();
        state.push("app", 1);
        let tag = format!("sha256-{}.sig", digest(1).hex());
        for (number, tags, subject) in [
            (2, vec![tag.clone()], String::new()),
            (3, Vec::new(), digest(1).to_string()),
        ] {
            state.apply(Action::PutManifest(PutManifest {
                repository: "app".into(),
                digest: digest(number).to_string(),
                media_type: media_type::OCI_IMAGE_MANIFEST.into(),
                body: "{}".into(),
                tags,
                subject,
                ..PutManifest::default()
            }));
        }
        let tagged = Attachment::tag(&tag.parse().unwrap(), &digest(2)).unwrap();
        (
            state,
            [tagged, Attachment::referrer(&digest(3), &digest(1))],
        )
    }

    #[track_caller]
    fn expect(state: &State, signatures: &[Attachment; 2], expected: Option<Revocation>) {
        for signature in signatures {
            assert_eq!(find(state, "app", signature).unwrap(), expected);
        }
    }

    #[test]
    fn a_revocation_outlasts_a_later_deletion_of_its_image() {
        let local = Some(Revocation::Local);
        for delay_ms in [2 * MINUTE_MS, 5] {
            let (mut state, signatures) = signed();
            expect(&state, &signatures, None);
            delete(&mut state, 1, 2);
            delete(&mut state, 1, 3);
            expect(&state, &signatures, local);
            delete(&mut state, delay_ms, 1);
            expect(&state, &signatures, local);
            state.push("app", 1);
            expect(&state, &signatures, local);
        }
    }

    #[test]
    fn a_signature_that_followed_its_image_is_not_revoked_by_a_later_deletion() {
        let (mut state, signatures) = signed();
        state.push("app", 4);
        for number in 1..=3 {
            delete(&mut state, 1, number);
        }
        expect(&state, &signatures, None);
        let action = Action::DeleteRepository(DeleteRepository {
            repository: "app".into(),
            ..DeleteRepository::default()
        });
        state.apply_after(2 * MINUTE_MS, Some(Caller::default()), action);
        expect(&state, &signatures, None);
    }
}
