//! The architecture invariants, as assertions about one step: the previous state, the command and
//! the next state. They do not use the model's predictions.

use std::collections::BTreeSet;

use proptest::prelude::{TestCaseError, prop_assert, prop_assert_eq};
use roadstead_proto::rpc::metadata::Command;
use roadstead_proto::rpc::metadata::command::Action;

use crate::model::facts::{Facts, ObjectState};

/// Checks the successive steps of one history.
#[derive(Debug, Default)]
pub(crate) struct InvariantChecker {
    /// Object keys whose records were removed by `Forget`.
    gone: BTreeSet<String>,
}

impl InvariantChecker {
    pub(crate) fn step(
        &mut self,
        before: &Facts,
        command: &Command,
        after: &Facts,
    ) -> Result<(), TestCaseError> {
        let action = command.action.as_ref().expect("an action");
        time_never_decreases(before, after)?;
        every_blob_has_a_live_object(after)?;
        only_unreferenced_and_unheld_links_are_removed(before, action, after)?;
        only_old_unheld_manifests_expire(before, action, after)?;
        only_idle_uploads_expire(before, action, after)?;
        a_claim_keeps_the_key_only_after_a_release(before, after)?;
        acknowledged_offsets_never_decrease(before, after)?;
        self.keys_move_forward_only(before, action, after)
    }

    /// Checks that an object key has one writer, once. Its state only moves from `Uploading`
    /// through `Live` and `Reclaimed` to forgotten.
    fn keys_move_forward_only(
        &mut self,
        before: &Facts,
        action: &Action,
        after: &Facts,
    ) -> Result<(), TestCaseError> {
        for (key, is) in &after.objects {
            prop_assert!(!self.gone.contains(key), "{key} came back");
            let was = before.objects.get(key);
            let is_forward = match (was, is) {
                (None, ObjectState::Uploading(_)) => true,
                (Some(ObjectState::Uploading(_)), ObjectState::Live(_)) => {
                    matches!(action, Action::CommitUpload(_))
                }
                (
                    Some(ObjectState::Uploading(_) | ObjectState::Live(_)),
                    ObjectState::Reclaimed { .. },
                ) => true,
                (was, is) => was == Some(is),
            };
            prop_assert!(is_forward, "{key} went from {was:?} to {is:?}");
        }
        for (key, was) in &before.objects {
            if !after.objects.contains_key(key) {
                let is_forgotten = matches!(
                    (was, action),
                    (ObjectState::Reclaimed { .. }, Action::Forget(_))
                );
                prop_assert!(is_forgotten, "{key} was {was:?} and is gone");
                self.gone.insert(key.clone());
            }
        }
        Ok(())
    }
}

fn time_never_decreases(before: &Facts, after: &Facts) -> Result<(), TestCaseError> {
    prop_assert!(before.now_ms <= after.now_ms);
    Ok(())
}

/// Checks that objects are written before they are linked, and unlinked before they are deleted.
fn every_blob_has_a_live_object(after: &Facts) -> Result<(), TestCaseError> {
    for (digest, blob) in &after.blobs {
        let state = after.objects.get(&blob.object_key);
        prop_assert_eq!(
            state,
            Some(&ObjectState::Live(digest.clone())),
            "object of {}",
            digest
        );
    }
    Ok(())
}

/// Checks that a blob stays usable for at least one grace period after a client has seen it,
/// regardless of what the collector proposes.
fn only_unreferenced_and_unheld_links_are_removed(
    before: &Facts,
    action: &Action,
    after: &Facts,
) -> Result<(), TestCaseError> {
    for (link, hold) in &before.links {
        if after.links.contains_key(link) {
            continue;
        }
        let is_right = match action {
            Action::Condemn(_) => hold.is_some_and(|until| until <= after.now_ms),
            Action::DeleteBlob(_) => hold.is_some(),
            // A repository deletion overrides references and holds.
            Action::DeleteRepository(delete) => delete.repository == link.0,
            Action::ContinueDeletion(_) => before.deleting_repositories.contains(&link.0),
            _ => false,
        };
        prop_assert!(
            is_right,
            "{link:?} with hold {hold:?} went at {}",
            after.now_ms
        );
    }
    Ok(())
}

/// Checks that the collector removes no manifest that may still be needed. Neither a tag nor an
/// existing subject may hold it, and it must have been unheld for longer than a client was
/// promised.
fn only_old_unheld_manifests_expire(
    before: &Facts,
    action: &Action,
    after: &Facts,
) -> Result<(), TestCaseError> {
    let Action::ExpireManifests(_) = action else {
        return Ok(());
    };
    let settings = before.settings.clone().unwrap_or_default();
    let age_ms = settings.untagged.map_or(0, |untagged| untagged.age_ms);
    for (at, was) in &before.manifests {
        let is = after.manifests.get(at);
        if was.deleting || is.is_some_and(|is| !is.deleting) {
            continue;
        }
        prop_assert!(
            !before.deleting_repositories.contains(&at.0),
            "{at:?} goes otherwise"
        );
        prop_assert!(
            !before
                .tags
                .iter()
                .any(|(tag, to)| tag.0 == at.0 && *to == at.1)
        );
        let subject = before.manifests.get(&(at.0.clone(), was.subject.clone()));
        prop_assert!(subject.is_none_or(|it| it.deleting), "{at:?} has a subject");
        let since_ms = was.unheld_since_ms.unwrap_or(u64::MAX);
        let unheld_ms = after.now_ms.saturating_sub(since_ms);
        let is_old = age_ms > 0 && unheld_ms >= age_ms && unheld_ms >= 2 * settings.grace_ms;
        prop_assert!(is_old, "{at:?} went after {unheld_ms} ms");
    }
    Ok(())
}

fn only_idle_uploads_expire(
    before: &Facts,
    action: &Action,
    after: &Facts,
) -> Result<(), TestCaseError> {
    let Action::ExpireUploads(_) = action else {
        return Ok(());
    };
    let settings = before.settings.clone().unwrap_or_default();
    let age_ms = settings.upload_age_ms.unwrap_or_default();
    for (id, was) in &before.uploads {
        let is_old = age_ms > 0 && after.now_ms - was.updated_at_ms >= age_ms;
        prop_assert!(is_old || after.uploads.contains_key(id), "{id} went early");
    }
    Ok(())
}

fn a_claim_keeps_the_key_only_after_a_release(
    before: &Facts,
    after: &Facts,
) -> Result<(), TestCaseError> {
    for (id, was) in &before.uploads {
        let Some(is) = after.uploads.get(id) else {
            continue;
        };
        if is.epoch != was.epoch && is.object_key == was.object_key {
            prop_assert!(was.released, "{id} has two writers on {}", is.object_key);
        }
    }
    Ok(())
}

fn acknowledged_offsets_never_decrease(before: &Facts, after: &Facts) -> Result<(), TestCaseError> {
    for (id, was) in &before.uploads {
        if let Some(is) = after.uploads.get(id) {
            prop_assert!(is.offset >= was.offset, "{id} went back to {}", is.offset);
            // The data up to the offset must be readable, under either the former or the current
            // key.
            prop_assert!(
                is.offset == 0 || !is.checkpoint.is_empty(),
                "{id} lost its bytes"
            );
        }
    }
    Ok(())
}
