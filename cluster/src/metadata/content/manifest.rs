//! Commands for manifests and tags.
//!
//! A manifest is *held* while a tag points to it or an index in its repository contains it.
//! Otherwise, `unheld_since_ms` records when it became unheld, for the policies that expire such
//! manifests. The collector finds it through a row in `unheld` that is keyed by that time.

mod replica;

use roadstead_proto::rpc::metadata::refusal::Reason;
use roadstead_proto::rpc::metadata::{DeleteTag, PutManifest, Response, SetTag};
use roadstead_proto::rpc::policy::RecordRefusal;
use roadstead_proto::rpc::state::event::Kind;
use roadstead_proto::rpc::state::{Contents, Event, Manifest, ManifestBody, Presence, Tag};

use self::replica::{add_pull_rule, is_superseded, tag_time, undoes_revocation, update_push_time};
use super::activity;
use super::hold::{renew, repository_or_new, retain};
use crate::metadata::events::{event, notices};
use crate::metadata::level;
use crate::metadata::policies::{immutability, policy, scans, usage};
use crate::metadata::recovery::deleted::Subject;
use crate::metadata::recovery::{deleted, trash};
use crate::metadata::state::moment::Moment;
use crate::metadata::state::read::is_deleting;
use crate::metadata::state::refusal::{done, refuse, refuse_with_details};
use crate::metadata::state::transaction::Transaction;
use crate::metadata::state::view::{Fault, View, ViewExt};
use crate::metadata::state::{keys, read};
use crate::metadata::upkeep::removed;

/// Precedes the name of a pull rule in the credential of its commands.
pub const PULL_RULE_CREDENTIAL: &str = "rule:";

/// Stores a manifest and points its tags to it, atomically (OCI end-7).
pub(in crate::metadata) fn put<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    put: &PutManifest,
) -> Result<Response, Fault> {
    let (repository, digest) = (put.repository.as_str(), put.digest.as_str());
    let mut counters = repository_or_new(transaction, moment, repository)?;
    let stored = transaction.row(&keys::manifest(repository, digest))?;
    if counters.deleting || stored.as_ref().is_some_and(|row| row.deleting) {
        return Ok(refuse(Reason::Deleting));
    }
    let is_tracked = policy::is_enabled(transaction)?;
    if !is_tracked && (put.is_cached || put.replica_unix_ms.is_some()) {
        return Ok(refuse(Reason::FeatureLevel));
    }
    let has_origin =
        put.replica_unix_ms.is_some() && read::feature_level(transaction)? >= level::PUSH_TIMES;
    if is_superseded(transaction, put, stored.is_some())? {
        if has_origin {
            update_push_time(transaction, moment, put)?;
            add_pull_rule(transaction, put)?;
        }
        return Ok(done());
    }
    if let Some(refusal) = immutability::check_push(transaction, put)? {
        return Ok(refusal);
    }
    let missing = missing_contents(transaction, moment, put)?;
    if !missing.is_empty() {
        return Ok(refuse_with_details(Reason::BlobUnknown, missing));
    }
    let mut uncounted = Vec::new();
    if is_tracked {
        counters.pushed_at_unix_ms = counters.pushed_at_unix_ms.max(moment.unix_ms);
        if stored.is_none() {
            uncounted = usage::uncounted(transaction, put)?;
        } else if put.tags.is_empty() {
            activity::record_repush(transaction, moment, repository, digest)?;
        }
    }
    if let Some(refusal) = usage::check_quotas(transaction, repository, &uncounted)? {
        return notices::report_quota(transaction, repository, digest, refusal);
    }
    let is_new = stored.is_none();
    if is_new
        && let Some(refusal) =
            usage::check_manifest(transaction, repository, put.body.len() as u64)?
    {
        return notices::report_quota(transaction, repository, digest, refusal);
    }
    let is_dated = deleted::is_recorded(transaction)?;
    let is_pushed_again = is_dated && !has_origin;
    let row = match stored {
        Some(mut row)
            if !put.is_cached
                && (row.is_cached || row.is_replica && !has_origin || is_pushed_again) =>
        {
            if is_pushed_again {
                row.dated_unix_ms = row.dated_unix_ms.max(Some(moment.unix_ms));
            }
            row.is_cached = false;
            row.is_replica &= has_origin;
            transaction.put(&keys::manifest(repository, digest), &row);
            row
        }
        Some(row) => row,
        None => {
            counters.manifests += 1;
            store(transaction, moment, put, has_origin)?
        }
    };
    let has_pull_rules = has_origin && read::feature_level(transaction)? >= level::PULL_RULES;
    let pointer = Tag {
        digest: put.digest.clone(),
        // A time in the future would block later replicas.
        updated_at_unix_ms: put.replica_unix_ms.unwrap_or(u64::MAX).min(moment.unix_ms),
        is_replica: put.replica_unix_ms.is_some(),
        media_type: row.media_type.clone(),
        size: row.size,
        pushed_at_ms: is_tracked.then_some(moment.now_ms),
        origin_unix_ms: has_origin.then_some(put.origin_unix_ms.min(moment.unix_ms)),
        arrived_unix_ms: if has_origin { moment.unix_ms } else { 0 },
        has_pull_rules,
        pull_rules: Vec::from_iter(transaction.pull_rule.clone().filter(|_| has_pull_rules)),
        dated_unix_ms: match tag_time(put, moment) {
            Some(unix_ms) if is_dated && unix_ms > moment.unix_ms => unix_ms,
            _ => 0,
        },
    };
    if put.tags.is_empty() {
        transaction.emit(pushed(repository, &pointer));
    }
    for tag in &put.tags {
        let is_new = set_tag(transaction, moment, repository, tag, &pointer)?;
        counters.tags += u64::from(is_new);
    }
    transaction.put(&keys::repository(repository), &counters);
    for (blob, _) in uncounted {
        usage::count(transaction, repository, blob)?;
    }
    if is_new {
        trash::rows::drop_manifest(transaction, moment, repository, digest)?;
    }
    // A tag in this push holds the manifest, which saves a lookup. A manifest that nothing holds
    // counts as unheld from now.
    let is_held = !put.tags.is_empty() || is_held(transaction, repository, digest)?;
    let since_ms = (!is_held).then_some(moment.now_ms);
    if row.unheld_since_ms != since_ms {
        set_unheld(transaction, repository, digest, row, since_ms);
    }
    if is_new || !put.tags.is_empty() {
        scans::notice::pushed(transaction, put)?;
    }
    Ok(done())
}

/// Tags a stored manifest. Like a push, this is refused if one of its blobs is damaged.
pub(in crate::metadata) fn tag_undamaged<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    set: &SetTag,
) -> Result<Response, Fault> {
    if read::feature_level(transaction)? >= level::TAG_DAMAGE_CHECK {
        let contents = transaction.row(&keys::contents(&set.repository, &set.digest))?;
        let mut damaged = Vec::new();
        for digest in contents.unwrap_or_default().digests {
            let blob = transaction.row(&keys::blob(&digest))?;
            if blob.is_some_and(|blob| blob.damaged)
                && transaction.has(&keys::link(&set.repository, &digest))?
            {
                damaged.push(digest);
            }
        }
        if !damaged.is_empty() {
            return Ok(refuse_with_details(Reason::BlobUnknown, damaged));
        }
    }
    tag_existing(transaction, moment, set)
}

/// Tags a stored manifest without checking its content.
pub(in crate::metadata) fn tag_existing<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    set: &SetTag,
) -> Result<Response, Fault> {
    if read::manifest(transaction, &set.repository, &set.digest)?.is_none() {
        return Ok(refuse(Reason::ManifestUnknown));
    }
    let again = PutManifest {
        repository: set.repository.clone(),
        digest: set.digest.clone(),
        tags: vec![set.tag.clone()],
        ..PutManifest::default()
    };
    put(transaction, moment, &again)
}

pub(in crate::metadata) fn pushed(repository: &str, manifest: &Tag) -> Event {
    Event {
        media_type: manifest.media_type.clone(),
        size: manifest.size,
        ..event(Kind::ManifestPush, repository, &manifest.digest)
    }
}

pub(in crate::metadata) fn tag_deleted(repository: &str, tag: &str, digest: &str) -> Event {
    Event {
        tag: tag.to_owned(),
        previous_digest: digest.to_owned(),
        ..event(Kind::TagDelete, repository, "")
    }
}

/// Returns the digests of required content that is missing or damaged.
fn missing_contents<V: View + ?Sized>(
    transaction: &Transaction<'_, V>,
    moment: Moment,
    put: &PutManifest,
) -> Result<Vec<String>, Fault> {
    let mut missing = Vec::new();
    for content in &put.contents {
        let (repository, digest) = (put.repository.as_str(), content.digest.as_str());
        if put.omitted.contains_key(digest) {
            continue;
        }
        // The cache fetches content after its manifest.
        if !content.is_required
            && (put.is_cached || !removed::is_recent(transaction, moment, repository, digest)?)
        {
            continue;
        }
        let exists = if content.is_manifest {
            let row = transaction.row(&keys::manifest(repository, digest))?;
            row.is_some_and(|row| !row.deleting)
        } else {
            transaction.has(&keys::link(repository, digest))?
                && transaction
                    .row(&keys::blob(digest))?
                    .is_some_and(|blob| !blob.damaged)
        };
        if !exists {
            missing.push(content.digest.clone());
        }
    }
    Ok(missing)
}

/// Writes the rows of a manifest that is new to the repository, and returns its `Manifest` row.
pub(in crate::metadata) fn store<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    put: &PutManifest,
    is_replica: bool,
) -> Result<Manifest, Fault> {
    let (repository, digest) = (put.repository.as_str(), put.digest.as_str());
    let has_pull_rules = is_replica
        && !put.subject.is_empty()
        && read::feature_level(transaction)? >= level::PULL_RULES;
    let mut omitted = put.omitted.clone();
    for child in put.omitted.keys() {
        if read::manifest(transaction, repository, child)?.is_some() {
            omitted.remove(child);
        }
    }
    let row = Manifest {
        media_type: put.media_type.clone(),
        size: put.body.len() as u64,
        subject: put.subject.clone(),
        artifact_type: put.artifact_type.clone(),
        annotations: put.annotations.clone(),
        pushed_at_unix_ms: moment.unix_ms,
        unheld_since_ms: None,
        deleting: false,
        is_cached: put.is_cached,
        is_replica,
        is_counted: usage::is_detailed(transaction, repository)?,
        has_pull_rules,
        pull_rules: Vec::from_iter(transaction.pull_rule.clone().filter(|_| has_pull_rules)),
        is_first_copy: has_pull_rules && !undoes_revocation(transaction, put)?,
        upstream_refusal: None,
        omitted,
        dated_unix_ms: (is_replica && deleted::is_recorded(transaction)?).then(|| {
            tag_time(put, moment).unwrap_or(deleted::plausible(put.origin_unix_ms, moment))
        }),
    };
    usage::count_manifest(transaction, repository, &row, u64::saturating_add)?;
    transaction.put(&keys::manifest(repository, digest), &row);
    transaction.put(&keys::manifest_in(digest, repository), &Presence {});
    let body = put.body.clone();
    transaction.put(
        &keys::manifest_body(repository, digest),
        &ManifestBody { body },
    );
    if !put.subject.is_empty() {
        transaction.put(
            &keys::referrer(repository, &put.subject, digest),
            &Presence {},
        );
    }
    let digests = put
        .contents
        .iter()
        .map(|content| content.digest.clone())
        .collect();
    transaction.put(&keys::contents(repository, digest), &Contents { digests });
    for content in &put.contents {
        retain(transaction, repository, &content.digest)?;
        transaction.put(
            &keys::reference(repository, &content.digest, digest),
            &Presence {},
        );
        update_unheld(transaction, moment, repository, &content.digest)?;
    }
    scans::queue::stored(transaction, moment, put)?;
    Ok(row)
}

/// Points a tag to a manifest of the repository, and returns whether the tag is new. The caller
/// must update that manifest's unheld state and the repository's tag count.
pub(in crate::metadata) fn set_tag<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    repository: &str,
    tag: &str,
    row: &Tag,
) -> Result<bool, Fault> {
    let (key, digest) = (keys::tag(repository, tag), row.digest.as_str());
    let former = transaction.row(&key)?;
    let previous = former.as_ref().map(|former| former.digest.clone());
    transaction.emit(Event {
        tag: tag.to_owned(),
        previous_digest: previous.unwrap_or_default(),
        ..pushed(repository, row)
    });
    transaction.put(&key, row);
    trash::rows::drop_tag(transaction, repository, tag, digest)?;
    transaction.put(&keys::tagged_by(repository, digest, tag), &Presence {});
    let Some(former) = former else {
        return Ok(true);
    };
    if former.digest != digest {
        detach_tag(transaction, moment, repository, &former.digest, tag)?;
    }
    Ok(false)
}

/// Removes the reverse index entry of a tag. The manifest becomes unheld if nothing else holds it.
fn detach_tag<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    repository: &str,
    digest: &str,
    tag: &str,
) -> Result<(), Fault> {
    let pointer = keys::tagged_by(repository, digest, tag);
    transaction.delete(&pointer);
    if transaction.any_left(&keys::tags_of(repository, digest), &pointer)? {
        return Ok(());
    }
    update_unheld(transaction, moment, repository, digest)
}

/// Removes a tag. The manifest remains, and becomes unheld if nothing else holds it.
pub(in crate::metadata) fn remove_tag<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    repository: &str,
    tag: &str,
    digest: &str,
) -> Result<(), Fault> {
    trash::rows::add_tag(transaction, repository, tag)?;
    let key = keys::tag(repository, tag);
    let row = transaction.row(&key)?.unwrap_or_default();
    transaction.delete(&key);
    transaction.emit(tag_deleted(repository, tag, digest));
    deleted::record(transaction, moment, repository, Subject::Tag(tag, &row))?;
    let mut counters = repository_or_new(transaction, moment, repository)?;
    counters.tags = counters.tags.checked_sub(1).ok_or_else(|| {
        Fault::Corrupt(format!(
            "the tag count of repository {repository} is too low"
        ))
    })?;
    transaction.put(&keys::repository(repository), &counters);
    detach_tag(transaction, moment, repository, digest, tag)
}

/// Returns whether a tag points to the manifest or an index contains it.
fn is_held<V: View + ?Sized>(
    transaction: &Transaction<'_, V>,
    repository: &str,
    digest: &str,
) -> Result<bool, Fault> {
    Ok(
        transaction.any_written_or_stored(&keys::tags_of(repository, digest))?
            || transaction.any(&keys::references(repository, digest))?,
    )
}

/// Updates `unheld_since_ms` to match whether the manifest is held.
pub(in crate::metadata) fn update_unheld<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    repository: &str,
    digest: &str,
) -> Result<(), Fault> {
    let key = keys::manifest(repository, digest);
    let Some(row) = transaction.row(&key)? else {
        return Ok(());
    };
    let is_held = is_held(transaction, repository, digest)?;
    if is_held == row.unheld_since_ms.is_some() {
        let since_ms = (!is_held).then_some(moment.now_ms);
        set_unheld(transaction, repository, digest, row, since_ms);
    }
    Ok(())
}

/// Sets a manifest's `unheld_since_ms` and the matching row in the `unheld` queue.
fn set_unheld<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    repository: &str,
    digest: &str,
    mut row: Manifest,
    since_ms: Option<u64>,
) {
    if let Some(former_ms) = row.unheld_since_ms {
        transaction.delete(&keys::unheld(former_ms, repository, digest));
    }
    if let Some(since_ms) = since_ms {
        transaction.put(&keys::unheld(since_ms, repository, digest), &Presence {});
    }
    row.unheld_since_ms = since_ms;
    transaction.put(&keys::manifest(repository, digest), &row);
}

/// Resets the unheld time of a manifest to now, if it is unheld. Returns whether the manifest
/// exists, held or not.
pub(in crate::metadata) fn renew_unheld<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    repository: &str,
    digest: &str,
) -> Result<bool, Fault> {
    let key = keys::manifest(repository, digest);
    let Some(row) = transaction.row(&key)?.filter(|row| !row.deleting) else {
        return Ok(false);
    };
    if row.unheld_since_ms.is_some() {
        set_unheld(transaction, repository, digest, row, Some(moment.now_ms));
    }
    Ok(true)
}

/// Deletes a tag (OCI end-9, by tag).
pub(in crate::metadata) fn delete_tag<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    delete: &DeleteTag,
) -> Result<Response, Fault> {
    let (repository, tag) = (&delete.repository, &delete.tag);
    if is_deleting(transaction, repository)? {
        return Ok(refuse(Reason::TagUnknown));
    }
    let Some(row) = transaction.row(&keys::tag(repository, tag))? else {
        return Ok(refuse(Reason::TagUnknown));
    };
    if let Some(refusal) = immutability::check_tag_deletion(transaction, repository, tag)? {
        return Ok(refusal);
    }
    let subject = (repository.as_str(), Subject::Tag(tag, &row));
    if !deleted::forward(transaction, subject, delete.forwarded.as_ref())? {
        return Ok(refuse(Reason::Protected));
    }
    if let Some(refusal) =
        trash::begin_deletion(transaction, moment, delete.cause(), repository, &row.digest)?
    {
        return Ok(refusal);
    }
    // In the trash, the tag must not outlast a manifest that is already being deleted.
    if let Some(deletion) = transaction.row(&keys::deletion(repository, &row.digest))? {
        trash::resume(transaction, deletion.record.as_ref())?;
    }
    remove_tag(transaction, moment, repository, tag, &row.digest)?;
    Ok(done())
}

/// Moves an untagged manifest to the trash and releases the content that it references. Returns the
/// number of references.
pub(in crate::metadata) fn remove<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    repository: &str,
    digest: &str,
) -> Result<usize, Fault> {
    let key = keys::manifest(repository, digest);
    let absent = || Fault::Corrupt(format!("manifest {digest} of {repository} has no row"));
    let row = transaction.row(&key)?.ok_or_else(absent)?;
    trash::rows::add_manifest(transaction, repository, digest, &row)?;
    usage::count_manifest(transaction, repository, &row, u64::saturating_sub)?;
    transaction.delete(&key);
    if let Some(since_ms) = row.unheld_since_ms {
        transaction.delete(&keys::unheld(since_ms, repository, digest));
    }
    transaction.delete(&keys::manifest_in(digest, repository));
    transaction.delete(&keys::manifest_body(repository, digest));
    activity::remove(transaction, repository, digest)?;
    scans::queue::removed(transaction, moment, repository, digest)?;
    if !row.subject.is_empty() {
        transaction.delete(&keys::referrer(repository, &row.subject, digest));
    }
    let contents = keys::contents(repository, digest);
    let digests = transaction.row(&contents)?.unwrap_or_default().digests;
    for content in &digests {
        let reference = keys::reference(repository, content, digest);
        transaction.delete(&reference);
        if transaction.any_left(&keys::references(repository, content), &reference)? {
            continue;
        }
        usage::release(transaction, repository, content)?;
        // A new hold begins when the last referencing manifest is removed.
        renew(transaction, moment, repository, content)?;
        update_unheld(transaction, moment, repository, content)?;
    }
    transaction.delete(&contents);
    let mut counters = repository_or_new(transaction, moment, repository)?;
    counters.manifests = counters.manifests.checked_sub(1).ok_or_else(|| {
        Fault::Corrupt(format!(
            "the manifest count of repository {repository} is too low"
        ))
    })?;
    transaction.put(&keys::repository(repository), &counters);
    Ok(digests.len())
}

pub(in crate::metadata) fn record_refusal<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    record: &RecordRefusal,
) -> Result<Response, Fault> {
    for digest in &record.digests {
        let key = keys::manifest(&record.repository, digest);
        if let Some(mut row) = transaction.row(&key)? {
            row.upstream_refusal.clone_from(&record.reason);
            transaction.put(&key, &row);
        }
    }
    Ok(done())
}
