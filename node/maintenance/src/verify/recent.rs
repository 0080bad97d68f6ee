//! Notices a store that is an outdated copy, or was reverted to a snapshot.
//!
//! Such a store has the right marker, but lacks the newest blobs, so every node checks that its own
//! store has them. It marks nothing, because the store of the other nodes may be complete.

use roadstead_cluster::boxed;
use std::cmp::Reverse;
use std::collections::HashSet;
use std::time::Duration;

use roadstead_base::conditions;
use roadstead_base::conditions::catalog::BLOB_DAMAGED;
use roadstead_base::conditions::{Found, THIS_NODE};
use roadstead_base::integrity::marker::{GuardError, StoreGuard};
use roadstead_base::integrity::ownership;
use roadstead_cluster::{Metadata, garbage, milliseconds};
use roadstead_crash::bound;
use roadstead_proto::rpc::state::Blob;
use roadstead_storage::{Error as StoreError, ObjectKey};
use tokio::time::sleep;

use super::limits::{
    MISSING_RECHECK_INTERVAL, RECENT_BLOBS, RECENT_CHECK_INTERVAL, SURVEY_DELAY_PER_BLOB,
    SURVEYED_PER_STEP,
};

const SOURCE: &str = "recent blobs";
const REMEDY: &str = "give every node the same store, and copy the missing objects into it if \
                      they exist elsewhere; then run `roadstead verify` on that node to list what \
                      must be pushed again (docs/guides/integrity.md#an-outdated-store)";

/// A blob's record as it was when the check began.
struct Recent {
    digest: String,
    blob: Blob,
}

/// Raises a condition whenever this node's store lacks one of the newest blobs.
#[boxed]
pub async fn watch(guard: StoreGuard) {
    let usual = milliseconds(RECENT_CHECK_INTERVAL);
    let interval = Duration::from_millis(bound("ROADSTEAD_RECENT_CHECK_MS", usual));
    let mut passed = HashSet::new();
    loop {
        sleep(interval).await;
        // A restore has its own verification, and a rehearsal's objects may be deleted by their owner.
        if ownership::check(guard.metadata()).await.is_err() {
            continue;
        }
        match find_missing(&guard, &mut passed).await {
            Ok(missing) if missing.is_empty() => {}
            Ok(missing) => {
                // A share may have cached the absence of a file that exists.
                sleep(interval).await;
                report_while_missing(&guard, &missing).await;
            }
            Err(error) => tracing::debug!(%error, "cannot check the newest blobs; will retry"),
        }
    }
}

/// Returns the newest blobs that the store lacks. `passed` has the keys that passed the last check.
async fn find_missing(
    guard: &StoreGuard,
    passed: &mut HashSet<String>,
) -> Result<Vec<Recent>, GuardError> {
    let mut missing = Vec::new();
    let mut passing = HashSet::new();
    // A store that still has the newest blob of the last check was not reverted to before it.
    let mut is_unchanged = false;
    for recent in newest(guard.metadata()).await? {
        let has_passed = passed.contains(&recent.blob.object_key);
        let is_known = has_passed && is_unchanged;
        if !is_known && is_missing(guard, &recent).await? {
            missing.push(recent);
        } else {
            is_unchanged |= has_passed;
            passing.insert(recent.blob.object_key);
        }
    }
    *passed = passing;
    Ok(missing)
}

/// Returns the latest blobs that are not marked damaged, newest first.
async fn newest(metadata: &Metadata) -> Result<Vec<Recent>, roadstead_cluster::Error> {
    let mut newest: Vec<Recent> = Vec::new();
    let mut from = Vec::new();
    loop {
        let page = metadata.read_local(|view| garbage::blobs(view, &from, SURVEYED_PER_STEP))?;
        let intact = page.items.into_iter().filter(|(_, blob)| !blob.damaged);
        newest.extend(intact.map(|(digest, blob)| Recent { digest, blob }));
        newest.sort_by_key(|recent| Reverse(recent.blob.committed_at_unix_ms));
        newest.truncate(RECENT_BLOBS);
        match page.next {
            Some(next) => from = next,
            None => return Ok(newest),
        }
        sleep(SURVEY_DELAY_PER_BLOB * SURVEYED_PER_STEP as u32).await;
    }
}

/// Returns whether the store denies having an object that the metadata still considers intact.
async fn is_missing(guard: &StoreGuard, recent: &Recent) -> Result<bool, GuardError> {
    let key = ObjectKey::parse(&recent.blob.object_key)?;
    // An unmounted store appears empty, so it must deny the object on both sides of a marker check.
    if !is_absent(guard, &key).await? {
        return Ok(false);
    }
    guard.recheck().await?;
    if !is_absent(guard, &key).await? {
        return Ok(false);
    }
    let metadata = guard.metadata();
    let current = metadata
        .read(|view| garbage::blob(view, &recent.digest))
        .await?;
    Ok(current.is_some_and(|blob| !blob.damaged && blob.object_key == recent.blob.object_key))
}

async fn is_absent(guard: &StoreGuard, key: &ObjectKey) -> Result<bool, StoreError> {
    match guard.store().size(key).await {
        Err(StoreError::NotFound { .. }) => Ok(true),
        Err(error) if error.is_transient() && !error.is_damage() => Err(error),
        // The scrub reports objects that are corrupt or unreadable.
        _ => Ok(false),
    }
}

/// Keeps the condition raised until each blob is back, marked damaged, replaced or collected.
async fn report_while_missing(guard: &StoreGuard, missing: &[Recent]) {
    let board = guard.metadata().board();
    for recent in missing {
        loop {
            match is_missing(guard, recent).await {
                Ok(false) => break,
                Ok(true) => conditions::raise(board, SOURCE, condition(&recent.digest)),
                Err(error) => tracing::debug!(%error, "cannot check a missing blob; will retry"),
            }
            sleep(MISSING_RECHECK_INTERVAL).await;
        }
    }
    conditions::raise(board, SOURCE, Found::default());
}

fn condition(digest: &str) -> Found {
    let cause = format!(
        "its store lacks recently pushed content, such as {digest}; the store may be an outdated \
         copy, or differ from that of other nodes"
    );
    let mut found = Found::default();
    found.add(&BLOB_DAMAGED, THIS_NODE, cause).remedy = REMEDY.to_owned();
    found
}
