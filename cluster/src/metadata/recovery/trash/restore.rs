//! Restores tags and images from the trash. A restore is a push: it checks quotas and emits events.

use std::collections::BTreeMap;

use roadstead_proto::digest_tag::cosign_subject;
use roadstead_proto::rpc::metadata::refusal::Reason;
use roadstead_proto::rpc::metadata::response::Outcome;
use roadstead_proto::rpc::metadata::{
    Content, PutManifest, Response, RestoreTrash, TrashChanged, TrashItem, TrashProblem,
};
use roadstead_proto::rpc::state::{Activity, Manifest, Tag, TrashedManifest};

use super::read::{self as trash, Unit};
use super::rows;
use crate::metadata::content::{activity, description, hold, manifest};
use crate::metadata::limits::TRASH_ROWS_PER_STEP;
use crate::metadata::policies::usage;
use crate::metadata::recovery::deleted;
use crate::metadata::state::keys::trash as keys;
use crate::metadata::state::moment::Moment;
use crate::metadata::state::refusal::{refuse, refuse_with_details, respond};
use crate::metadata::state::step_bytes::{StepBytes, step_limit};
use crate::metadata::state::view::ViewExt;
use crate::metadata::state::{keys as live, read};
use crate::metadata::{Fault, Transaction, View, level};
use crate::retention::push_time;

pub(in crate::metadata) fn apply<V: View + ?Sized>(
    transaction: &mut Transaction<'_, V>,
    moment: Moment,
    restore: &RestoreTrash,
) -> Result<Response, Fault> {
    let repository = restore.repository.as_str();
    if read::is_deleting(transaction, repository)? {
        return Ok(refuse(Reason::Deleting));
    }
    let limit = step_limit(transaction, TRASH_ROWS_PER_STEP)?;
    let mut step = Step {
        bytes: StepBytes::at_level(transaction)?,
        transaction,
        moment,
        repository,
        changed: TrashChanged::default(),
        work: 0,
    };
    for item in &restore.items {
        if step.work >= limit || step.bytes.is_spent() {
            break;
        }
        step.item(item)?;
        step.work += 1;
        step.changed.handled += 1;
    }
    Ok(respond(Outcome::TrashChanged(step.changed)))
}

/// The execution of one command.
struct Step<'s, 'v, V: View + ?Sized> {
    transaction: &'s mut Transaction<'v, V>,
    moment: Moment,
    repository: &'s str,
    changed: TrashChanged,
    work: usize,
    bytes: StepBytes,
}

impl<V: View + ?Sized> Step<'_, '_, V> {
    fn item(&mut self, item: &TrashItem) -> Result<(), Fault> {
        let (repository, tag, digest) = (self.repository, &item.tag, &item.digest);
        if digest.is_empty() {
            description::restore(self.transaction, repository, item.at_ms)?;
            rows::drop_repository(self.transaction, repository, item.at_ms);
            return Ok(());
        }
        let removal =
            trash::tag(self.transaction, repository, tag, digest)?.and_then(|it| it.record);
        if !tag.is_empty() && removal.is_none() {
            // It may have come back with its image.
            if read::tag(self.transaction, repository, tag)?.is_none_or(|it| it.digest != *digest) {
                self.report(tag, digest, refuse(Reason::ManifestUnknown));
            }
            return Ok(());
        }
        let unit = Unit::read(self.transaction, repository, digest, removal.as_ref())?;
        // Returning a tag to a live manifest rewrites that manifest's row.
        self.bytes.spend_on(self.transaction, repository, digest)?;
        if let Some(refusal) = self.check(digest, &unit)? {
            self.report(tag, digest, refusal);
            return Ok(());
        }
        for (digest, row) in &unit.manifests {
            self.manifest(item, digest, row)?;
        }
        // Signatures precede the tag in the event log, so that replicas get them in time.
        for (tag, digest) in unit.tags.iter().chain([&(tag.clone(), digest.clone())]) {
            self.tag(item, tag, digest)?;
        }
        for (digest, _) in &unit.manifests {
            manifest::update_unheld(self.transaction, self.moment, repository, digest)?;
        }
        Ok(())
    }

    fn report(&mut self, tag: &str, digest: &str, response: Response) {
        if let Some(Outcome::Refusal(refusal)) = response.outcome {
            self.changed.problems.push(TrashProblem {
                tag: tag.to_owned(),
                digest: digest.to_owned(),
                refusal: Some(refusal),
            });
        }
    }

    /// Returns why the image cannot be restored whole.
    fn check(&self, root: &str, unit: &Unit) -> Result<Option<Response>, Fault> {
        let (view, repository) = (&*self.transaction, self.repository);
        let reason = match view.row(&live::manifest(repository, root))? {
            Some(row) if row.deleting => Some(Reason::Deleting),
            None if trash::manifest(view, repository, root)?.is_none() => {
                Some(Reason::ManifestUnknown)
            }
            _ if unit.is_truncated => Some(Reason::LimitExceeded),
            _ => None,
        };
        if let Some(reason) = reason {
            return Ok(Some(refuse(reason)));
        }
        let (mut added, mut damaged) = (BTreeMap::new(), Vec::new());
        for digest in unit.manifests.iter().flat_map(|(_, row)| rows::blobs(row)) {
            let blob = read::linked_blob(view, digest)?;
            if blob.damaged {
                damaged.push(digest.clone());
            } else {
                added.insert(digest.as_str(), blob.size);
            }
        }
        if !damaged.is_empty() {
            return Ok(Some(refuse_with_details(Reason::BlobUnknown, damaged)));
        }
        usage::check_quotas(view, repository, &Vec::from_iter(added))
    }

    fn manifest(
        &mut self,
        item: &TrashItem,
        digest: &str,
        trashed: &TrashedManifest,
    ) -> Result<(), Fault> {
        let is_part = self.returns_with_subject(item, digest, rows::subject(trashed))?;
        let (transaction, moment, repository) =
            (&mut *self.transaction, self.moment, self.repository);
        for blob in rows::blobs(trashed) {
            hold::link(transaction, moment, repository, blob)?;
        }
        let former = trashed.manifest.clone().unwrap_or_default();
        self.bytes.spend(former.size);
        let body = transaction.row(&keys::body(repository, digest))?;
        let content = |digest: &String| Content {
            digest: digest.clone(),
            ..Content::default()
        };
        let put = PutManifest {
            repository: repository.to_owned(),
            digest: digest.to_owned(),
            media_type: former.media_type,
            body: body.unwrap_or_default().body,
            subject: former.subject,
            artifact_type: former.artifact_type,
            annotations: former.annotations,
            contents: trashed.contents.iter().map(content).collect(),
            is_cached: former.is_cached,
            omitted: former.omitted,
            ..PutManifest::default()
        };
        let uncounted = usage::uncounted(transaction, &put)?;
        // An image is no longer a replica, so a pull rule does not delete it again. A referrer still
        // is, so that its source can revoke it.
        let is_referrer =
            !put.subject.is_empty() && read::feature_level(transaction)? >= level::PULL_RULES;
        let is_replica = former.is_replica && is_referrer;
        let row = Manifest {
            // Like a tag, a referrer wins against its own deletion at other sites.
            pushed_at_unix_ms: match is_referrer && !is_part {
                true => moment.unix_ms,
                false => former.pushed_at_unix_ms,
            },
            dated_unix_ms: deleted::is_recorded(transaction)?.then_some(moment.unix_ms),
            is_first_copy: former.is_first_copy && is_part,
            has_pull_rules: former.has_pull_rules,
            pull_rules: former.pull_rules,
            ..manifest::store(transaction, moment, &put, is_replica)?
        };
        transaction.put(&live::manifest(repository, digest), &row);
        let mut counters = hold::repository_or_new(transaction, moment, repository)?;
        counters.manifests += 1;
        counters.pushed_at_unix_ms = counters.pushed_at_unix_ms.max(row.pushed_at_unix_ms);
        transaction.put(&live::repository(repository), &counters);
        for (blob, _) in uncounted {
            usage::count(transaction, repository, blob)?;
        }
        rows::drop_manifest(transaction, moment, repository, digest)?;
        let pointer = Tag {
            digest: digest.to_owned(),
            media_type: row.media_type,
            size: row.size,
            ..Tag::default()
        };
        transaction.emit(manifest::pushed(repository, &pointer));
        self.changed.manifests += 1;
        self.work += 1 + trashed.contents.len();
        self.mark_restored(digest, trashed.activity.unwrap_or_default(), is_part);
        Ok(())
    }

    fn tag(&mut self, item: &TrashItem, tag: &str, digest: &str) -> Result<(), Fault> {
        let (moment, repository) = (self.moment, self.repository);
        let Some(former) =
            trash::tag(self.transaction, repository, tag, digest)?.and_then(|it| it.tag)
        else {
            return Ok(());
        };
        let refusal = match self.transaction.row(&live::tag(repository, tag))? {
            Some(current) => Some(refuse_with_details(Reason::TagMoved, vec![current.digest])),
            None if read::manifest(self.transaction, repository, digest)?.is_none() => {
                Some(refuse(Reason::ManifestUnknown))
            }
            None => None,
        };
        if let Some(refusal) = refusal {
            self.report(tag, digest, refusal);
            return Ok(());
        }
        let subject = cosign_subject(tag).map(|it| it.to_string());
        let is_part = self.returns_with_subject(item, digest, &subject.unwrap_or_default())?;
        // The tag wins against its own deletion at other sites, but keeps its place for retention.
        let row = Tag {
            updated_at_unix_ms: if is_part {
                former.updated_at_unix_ms
            } else {
                moment.unix_ms
            },
            origin_unix_ms: Some(push_time(&former).unwrap_or(0)),
            is_replica: false,
            ..former
        };
        manifest::set_tag(self.transaction, moment, repository, tag, &row)?;
        manifest::update_unheld(self.transaction, moment, repository, digest)?;
        let mut counters = hold::repository_or_new(self.transaction, moment, repository)?;
        counters.tags += 1;
        self.transaction
            .put(&live::repository(repository), &counters);
        self.changed.tags += 1;
        let activity = activity::of(self.transaction, repository, digest)?;
        self.mark_restored(digest, activity, is_part);
        Ok(())
    }

    /// Returns whether an attachment was not asked for by itself. It then neither counts as new nor is
    /// protected, so that replication can still update or revoke it. Its subject keeps it.
    fn returns_with_subject(
        &self,
        item: &TrashItem,
        digest: &str,
        subject: &str,
    ) -> Result<bool, Fault> {
        let view = &*self.transaction;
        // The restore of a repository can reach an attachment before its subject.
        Ok(!subject.is_empty()
            && read::feature_level(view)? >= level::PULL_RULES
            && (digest != item.digest
                || trash::manifest(view, self.repository, subject)?.is_some()))
    }

    fn mark_restored(&mut self, digest: &str, activity: Activity, is_part: bool) {
        let row = Activity {
            restored_at_ms: if is_part { 0 } else { self.moment.now_ms },
            ..activity
        };
        self.transaction
            .put(&live::policy::activity(self.repository, digest), &row);
    }
}
