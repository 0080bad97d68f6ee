//! The naive model's implementation of each command.

use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::refusal::Reason;
use roadstead_proto::rpc::metadata::response::Outcome;
use roadstead_proto::rpc::metadata::{self as rpc, Response};

use crate::model::facts::{BlobFacts, Name, ObjectState};
use crate::model::naive::{
    Manifest, Naive, Object, Upload, done, name, outcome, refuse, refuse_with_details,
};

/// The number of tags that one deletion step removes.
const TAGS_PER_STEP: usize = 256;

const HOUR_MS: u64 = 3_600_000;

impl Naive {
    pub(crate) fn act(&mut self, action: &Action, unix_ms: u64) -> Response {
        let before = self.clone();
        let response = match action {
            Action::FoundCluster(found) => self.bootstrap(found),
            Action::AdmitNode(admit) => self.admit(admit),
            Action::RemoveNode(remove) => self.remove(remove.node),
            Action::RestoreCluster(restore) => self.restore(restore),
            Action::ConfirmVerified(confirm) => self.verified(confirm.outruns),
            Action::StartNode(start) => self.start(start),
            Action::ConfirmMarker(confirm) => self.confirm(confirm),
            Action::ChangeSettings(change) => self.change(change),
            Action::RaiseFeatureLevel(raise) => self.raise(raise.level),
            Action::BeginUpload(begin) => self.begin(begin, unix_ms),
            Action::CheckpointUpload(at) => self.checkpoint(at, false),
            Action::ReleaseUpload(at) => {
                let at = rpc::CheckpointUpload {
                    upload: at.upload.clone(),
                    epoch: at.epoch,
                    offset: at.offset,
                    hash_state: at.hash_state.clone(),
                    checkpoint: at.checkpoint.clone(),
                };
                self.checkpoint(&at, true)
            }
            Action::ClaimUpload(claim) => self.claim(claim),
            Action::CommitUpload(commit) => self.commit(commit),
            Action::CancelUpload(cancel) => self.cancel(cancel),
            Action::MountBlob(mount) => self.mount(mount),
            Action::DeleteBlob(delete) => self.unlink(delete),
            Action::RenewHold(renew) => self.renew_all(renew),
            Action::MarkDamaged(mark) => self.damage(mark),
            Action::PutManifest(put) => self.put(put),
            Action::DeleteManifest(delete) => self.delete(&delete.repository, &delete.digest),
            Action::ContinueDeletion(step) if step.digest.is_empty() => {
                self.continue_repository_deletion(&step.repository)
            }
            Action::ContinueDeletion(step) => {
                self.continue_deletion(&step.repository, &step.digest)
            }
            Action::DeleteTag(delete) => self.untag(delete),
            Action::Condemn(condemn) => self.condemn(condemn),
            Action::Forget(forget) => self.forget(forget),
            Action::DeleteRepository(delete) => self.delete_repository(&delete.repository),
            Action::ExpireUploads(expire) => self.expire_uploads(expire),
            Action::ExpireManifests(expire) => self.expire_manifests(expire),
            other => unreachable!("the model does not generate {other:?}"),
        };
        self.apply_consequences(&before);
        match response.outcome {
            // The response contains the row after all consequences have been applied.
            Some(Outcome::Claimed(_)) => self.claimed(action),
            _ => response,
        }
    }

    fn begin(&mut self, begin: &rpc::BeginUpload, unix_ms: u64) -> Response {
        if let Some(upload) = self.uploads.get(&begin.upload) {
            let is_repeat = upload.epoch == 1 && upload.key == begin.object_key;
            return if is_repeat {
                done()
            } else {
                refuse(Reason::KeyUsed)
            };
        }
        if self.objects.contains_key(&begin.object_key) {
            return refuse(Reason::KeyUsed);
        }
        if self.deleting_repositories.contains(&begin.repository) {
            return refuse(Reason::Deleting);
        }
        let upload = Upload {
            repository: begin.repository.clone(),
            algorithm: begin.algorithm.clone(),
            key: begin.object_key.clone(),
            former: None,
            owner: begin.owner,
            epoch: 1,
            is_released: false,
            offset: 0,
            hash_state: Vec::new(),
            started_at_unix_ms: unix_ms,
            updated_at_ms: self.now_ms,
            last_claim: None,
        };
        self.uploads.insert(begin.upload.clone(), upload);
        done()
    }

    /// Returns the refusal for a command on an unknown upload or with a stale epoch.
    fn refusal(&self, upload: &str, epoch: u64) -> Option<Response> {
        match self.uploads.get(upload) {
            None => Some(refuse(Reason::UploadUnknown)),
            Some(upload) => (upload.epoch != epoch).then(|| refuse(Reason::EpochStale)),
        }
    }

    fn checkpoint(&mut self, at: &rpc::CheckpointUpload, is_release: bool) -> Response {
        if let Some(refusal) = self.refusal(&at.upload, at.epoch) {
            return refusal;
        }
        let upload = self.uploads.get_mut(&at.upload).expect("an upload");
        if at.offset < upload.offset {
            return refuse(Reason::OffsetBehind);
        }
        upload.offset = at.offset;
        upload.hash_state = at.hash_state.to_vec();
        upload.former = None;
        upload.is_released |= is_release;
        upload.updated_at_ms = self.now_ms;
        let object = self.objects.get_mut(&upload.key).expect("its object");
        object.checkpoint = at.checkpoint.to_vec();
        object.size = at.offset;
        done()
    }

    fn claim(&mut self, claim: &rpc::ClaimUpload) -> Response {
        let is_used = self.objects.contains_key(&claim.fresh_key);
        let Some(upload) = self.uploads.get_mut(&claim.upload) else {
            return refuse(Reason::UploadUnknown);
        };
        let claimed = outcome(Outcome::Claimed(rpc::Claimed { upload: None }));
        if upload.last_claim.as_ref() == Some(claim) && upload.key == claim.fresh_key {
            return claimed;
        }
        if upload.epoch != claim.epoch_seen {
            return refuse(Reason::EpochStale);
        }
        if !upload.is_released {
            if is_used {
                return refuse(Reason::KeyUsed);
            }
            let abandoned = std::mem::replace(&mut upload.key, claim.fresh_key.clone());
            // The data is read from the first key that has, or may have, a checkpoint.
            upload.former.get_or_insert(abandoned);
        }
        upload.is_released = false;
        upload.epoch += 1;
        upload.owner = claim.owner;
        upload.updated_at_ms = self.now_ms;
        upload.last_claim = Some(claim.clone());
        claimed
    }

    fn claimed(&self, action: &Action) -> Response {
        let Action::ClaimUpload(claim) = action else {
            unreachable!("only a claim is claimed")
        };
        let upload = Some(self.upload_row(&self.uploads[&claim.upload]));
        outcome(Outcome::Claimed(rpc::Claimed { upload }))
    }

    fn commit(&mut self, commit: &rpc::CommitUpload) -> Response {
        if let Some(refusal) = self.refusal(&commit.upload, commit.epoch) {
            return self.replay_commit(commit).unwrap_or(refusal);
        }
        if self
            .deleting_repositories
            .contains(&self.uploads[&commit.upload].repository)
        {
            return refuse(Reason::Deleting);
        }
        let upload = self.uploads.remove(&commit.upload).expect("an upload");
        // The object is complete, so no unfinished write remains.
        let object = self.objects.get_mut(&upload.key).expect("its object");
        object.checkpoint.clear();
        object.size = commit.size;
        let is_stored = |blob: &BlobFacts| !blob.damaged;
        if !self.blobs.get(&commit.digest).is_some_and(is_stored) {
            let blob = BlobFacts {
                object_key: upload.key,
                size: commit.size,
                damaged: false,
            };
            self.blobs.insert(commit.digest.clone(), blob);
        }
        self.link(&upload.repository, &commit.digest);
        let record = (upload.repository, self.now_ms);
        self.commits
            .insert(name(&commit.upload, &commit.digest), record);
        done()
    }

    fn replay_commit(&mut self, commit: &rpc::CommitUpload) -> Option<Response> {
        let record = self.commits.get(&name(&commit.upload, &commit.digest));
        let (repository, at_ms) = record?.clone();
        if repository != commit.repository || at_ms + HOUR_MS <= self.now_ms {
            return None;
        }
        if !self.is_readable(&name(&repository, &commit.digest)) {
            return Some(refuse_with_details(
                Reason::BlobUnknown,
                vec![commit.digest.clone()],
            ));
        }
        self.renew(&repository, &commit.digest);
        Some(done())
    }

    fn cancel(&mut self, cancel: &rpc::CancelUpload) -> Response {
        if let Some(refusal) = self.refusal(&cancel.upload, cancel.epoch) {
            return refusal;
        }
        self.uploads.remove(&cancel.upload);
        done()
    }

    /// Returns whether the blob can be read in the repository.
    fn is_readable(&self, link: &Name) -> bool {
        self.links.contains_key(link) && !self.deleting_repositories.contains(&link.0)
    }

    fn link(&mut self, repository: &str, digest: &str) {
        let hold = self.hold();
        self.repositories.insert(repository.to_owned());
        self.links.entry(name(repository, digest)).or_insert(hold);
        self.renew(repository, digest);
    }

    fn renew(&mut self, repository: &str, digest: &str) {
        let (link, hold) = (name(repository, digest), self.hold());
        if !self.is_referenced(&link)
            && let Some(until) = self.links.get_mut(&link)
        {
            *until = hold.max(*until);
        }
    }

    fn mount(&mut self, mount: &rpc::MountBlob) -> Response {
        if self.deleting_repositories.contains(&mount.repository) {
            return refuse(Reason::Deleting);
        }
        let exists = self.is_readable(&name(&mount.from, &mount.digest));
        if !exists || self.blobs[&mount.digest].damaged {
            return refuse_with_details(Reason::BlobUnknown, vec![mount.digest.clone()]);
        }
        self.link(&mount.repository, &mount.digest);
        done()
    }

    fn unlink(&mut self, delete: &rpc::DeleteBlob) -> Response {
        let link = name(&delete.repository, &delete.digest);
        if !self.is_readable(&link) {
            return refuse_with_details(Reason::BlobUnknown, vec![delete.digest.clone()]);
        }
        let manifests = self.pointing_at(&link.0, &link.1);
        if !manifests.is_empty() {
            return refuse_with_details(Reason::StillReferenced, manifests);
        }
        self.links.remove(&link);
        done()
    }

    fn renew_all(&mut self, renew: &rpc::RenewHold) -> Response {
        let mut gone = Vec::new();
        for digest in &renew.digests {
            let at = name(&renew.repository, digest);
            if self.is_readable(&at) {
                self.renew(&renew.repository, digest);
            } else if !self.is_live(&at) {
                gone.push(digest.clone());
            }
            self.renew_unheld(&at);
        }
        if gone.is_empty() {
            done()
        } else {
            refuse_with_details(Reason::BlobUnknown, gone)
        }
    }

    /// Resets the unheld time of a manifest to now, if it is unheld.
    fn renew_unheld(&mut self, at: &Name) {
        if self.is_live(at)
            && let Some(manifest) = self.manifests.get_mut(at)
            && manifest.unheld_since_ms.is_some()
        {
            manifest.unheld_since_ms = Some(self.now_ms);
            manifest.is_parked = false;
        }
    }

    fn damage(&mut self, mark: &rpc::MarkDamaged) -> Response {
        let blob = self.blobs.get_mut(&mark.digest);
        let Some(blob) = blob.filter(|blob| blob.object_key == mark.object_key) else {
            return refuse_with_details(Reason::BlobUnknown, vec![mark.digest.clone()]);
        };
        blob.damaged = !mark.sound;
        done()
    }

    fn is_usable(&self, repository: &str, content: &rpc::Content) -> bool {
        let at = name(repository, &content.digest);
        if content.is_manifest {
            self.is_live(&at)
        } else {
            self.links.contains_key(&at) && !self.blobs[&content.digest].damaged
        }
    }

    fn note_removal(&mut self, at: &Name) {
        if self
            .settings
            .as_ref()
            .is_some_and(|it| it.feature_level >= 3)
        {
            self.removed.insert(at.clone(), self.now_ms);
        }
    }

    /// Returns whether a removal that begins now uses the trash. Its period is two grace periods,
    /// and it stays in use while it has entries.
    fn uses_trash(&self) -> bool {
        let settings = self.settings.as_ref().expect("a founded cluster");
        let is_enabled = settings.feature_level >= 3 && settings.grace_ms > 0;
        is_enabled || !self.pins.is_empty() || !self.trashed.is_empty()
    }

    fn remove_tag(&mut self, tag: &Name, is_trashed: bool) {
        let digest = self.tags.remove(tag).expect("a tag");
        if is_trashed {
            self.trashed.insert((tag.clone(), digest));
        }
    }

    /// Removes a manifest. If it goes to the trash, it pins the blobs that its repository links.
    fn remove_manifest(&mut self, at: &Name, is_trashed: bool) {
        let manifest = self.manifests.remove(at).expect("a manifest");
        self.trashing.remove(at);
        if is_trashed {
            let contents = manifest.contents.into_iter().map(|it| it.digest);
            let linked = contents.filter(|digest| self.links.contains_key(&name(&at.0, digest)));
            self.pins.insert(at.clone(), linked.collect());
        }
    }

    fn put(&mut self, put: &rpc::PutManifest) -> Response {
        let at = name(&put.repository, &put.digest);
        let is_deleting = self.manifests.get(&at).is_some_and(|it| it.is_deleting);
        if is_deleting || self.deleting_repositories.contains(&put.repository) {
            return refuse(Reason::Deleting);
        }
        let required = put.contents.iter().filter(|content| {
            let removed_ms = self.removed.get(&name(&put.repository, &content.digest));
            content.is_required || removed_ms.is_some_and(|it| self.now_ms - it < 86_400_000)
        });
        let missing: Vec<String> = required
            .filter(|content| !self.is_usable(&put.repository, content))
            .map(|content| content.digest.clone())
            .collect();
        if !missing.is_empty() {
            return refuse_with_details(Reason::BlobUnknown, missing);
        }
        self.repositories.insert(put.repository.clone());
        self.renew_unheld(&at);
        self.pins.remove(&at);
        self.manifests.entry(at).or_insert_with(|| Manifest {
            contents: put.contents.clone(),
            subject: put.subject.clone(),
            unheld_since_ms: None,
            is_deleting: false,
            is_parked: false,
        });
        for tag in &put.tags {
            let tag = name(&put.repository, tag);
            self.trashed.remove(&(tag.clone(), put.digest.clone()));
            self.tags.insert(tag, put.digest.clone());
        }
        done()
    }

    fn delete(&mut self, repository: &str, digest: &str) -> Response {
        let at = name(repository, digest);
        if !self.is_live(&at) {
            return refuse(Reason::ManifestUnknown);
        }
        self.manifests.get_mut(&at).expect("a manifest").is_deleting = true;
        if self.uses_trash() {
            self.trashing.insert(at);
        }
        self.continue_deletion(repository, digest)
    }

    fn continue_deletion(&mut self, repository: &str, digest: &str) -> Response {
        let at = name(repository, digest);
        let mut is_finished = true;
        if self.manifests.get(&at).is_some_and(|it| it.is_deleting) {
            let tags = self
                .tags
                .iter()
                .filter(|(tag, to)| tag.0 == at.0 && **to == at.1);
            let tags: Vec<_> = tags.map(|(tag, _)| tag.clone()).collect();
            is_finished = tags.len() <= TAGS_PER_STEP;
            for tag in tags.iter().take(TAGS_PER_STEP) {
                self.remove_tag(tag, self.trashing.contains(&at));
            }
            if is_finished {
                self.remove_manifest(&at, self.trashing.contains(&at));
                self.release_referrers(&at);
            }
        }
        outcome(Outcome::Deletion(rpc::Deletion { is_finished }))
    }

    /// Releases the referrers of a deleted subject, so that their own age starts now.
    fn release_referrers(&mut self, subject: &Name) {
        let all = self.manifests.iter();
        let referrers = all.filter(|(at, it)| at.0 == subject.0 && it.subject == subject.1);
        let referrers: Vec<Name> = referrers.map(|(at, _)| at.clone()).collect();
        for at in referrers {
            self.renew_unheld(&at);
        }
    }

    fn delete_repository(&mut self, repository: &str) -> Response {
        if !self.repositories.contains(repository)
            || self.deleting_repositories.contains(repository)
        {
            return refuse(Reason::RepositoryUnknown);
        }
        self.deleting_repositories.insert(repository.to_owned());
        if self.uses_trash() {
            self.trashing.insert(name(repository, ""));
            if self.manifests.keys().any(|at| at.0 == repository) {
                self.trashed.insert((name(repository, ""), String::new()));
            }
        }
        self.continue_repository_deletion(repository)
    }

    /// Runs one step of a repository's deletion. Only tags need several steps, because the model
    /// never has enough manifests or links.
    fn continue_repository_deletion(&mut self, repository: &str) -> Response {
        let mut is_finished = true;
        if self.deleting_repositories.contains(repository) {
            let tags = self.tags.keys().filter(|tag| tag.0 == repository);
            let tags: Vec<_> = tags.cloned().collect();
            is_finished = tags.len() <= TAGS_PER_STEP;
            for tag in tags.iter().take(TAGS_PER_STEP) {
                self.remove_tag(tag, self.trashing.contains(&name(repository, "")));
            }
        }
        if is_finished && self.deleting_repositories.remove(repository) {
            let contents = self.manifests.keys().chain(self.links.keys());
            for at in Vec::from_iter(contents.filter(|at| at.0 == repository).cloned()) {
                self.note_removal(&at);
            }
            let is_trashed = self.trashing.remove(&name(repository, ""));
            let manifests = self.manifests.keys().filter(|at| at.0 == repository);
            for at in Vec::from_iter(manifests.cloned()) {
                self.remove_manifest(&at, is_trashed);
            }
            self.links.retain(|at, _| at.0 != repository);
            self.repositories.remove(repository);
        }
        outcome(Outcome::Deletion(rpc::Deletion { is_finished }))
    }

    fn expire_uploads(&mut self, expire: &rpc::ExpireUploads) -> Response {
        let mut count = 0;
        for named in &expire.uploads {
            let Some(upload) = self.uploads.get(&named.upload) else {
                continue;
            };
            let is_due = self
                .upload_due_ms(upload)
                .is_some_and(|due_ms| due_ms <= self.now_ms);
            if is_due && upload.epoch == named.epoch {
                self.uploads.remove(&named.upload);
                count += 1;
            }
        }
        outcome(Outcome::Expired(rpc::Expired { count }))
    }

    /// Expires a batch, with the same result as expiring its manifests one at a time.
    fn expire_manifests(&mut self, expire: &rpc::ExpireManifests) -> Response {
        let mut count = 0;
        for named in &expire.manifests {
            let before = self.clone();
            count += u64::from(self.expire(&name(&named.repository, &named.digest)));
            self.apply_consequences(&before);
        }
        outcome(Outcome::Expired(rpc::Expired { count }))
    }

    fn expire(&mut self, at: &Name) -> bool {
        if !self.is_live(at) {
            return false;
        }
        let manifest = &self.manifests[at];
        let due_ms = self.manifest_due_ms(manifest);
        if due_ms.is_none_or(|due_ms| due_ms > self.now_ms) {
            return false;
        }
        if self.is_live(&name(&at.0, &manifest.subject)) {
            self.manifests.get_mut(at).expect("a manifest").is_parked = true;
            return false;
        }
        self.note_removal(at);
        self.delete(&at.0, &at.1);
        true
    }

    fn untag(&mut self, delete: &rpc::DeleteTag) -> Response {
        if self.deleting_repositories.contains(&delete.repository) {
            return refuse(Reason::TagUnknown);
        }
        let tag = name(&delete.repository, &delete.tag);
        let Some(digest) = self.tags.get(&tag) else {
            return refuse(Reason::TagUnknown);
        };
        let manifest = name(&delete.repository, digest);
        let is_trashed = if self.is_live(&manifest) {
            self.uses_trash()
        } else {
            self.trashing.contains(&manifest)
        };
        self.remove_tag(&tag, is_trashed);
        done()
    }

    fn condemn(&mut self, condemn: &rpc::Condemn) -> Response {
        let mut counts = rpc::Condemned::default();
        for link in &condemn.links {
            let link = name(&link.repository, &link.digest);
            let is_due = self
                .links
                .get(&link)
                .is_some_and(|until| *until <= self.now_ms);
            if is_due && !self.is_referenced(&link) {
                self.links.remove(&link);
                self.note_removal(&link);
                counts.links += 1;
                counts.objects += u64::from(!self.is_kept(&link.1));
            }
        }
        outcome(Outcome::Condemned(counts))
    }

    fn forget(&mut self, forget: &rpc::Forget) -> Response {
        for key in &forget.object_keys {
            let is_reclaimed = |it: &Object| matches!(it.state, ObjectState::Reclaimed { .. });
            if self.objects.get(key).is_some_and(is_reclaimed) {
                self.objects.remove(key);
            }
        }
        done()
    }
}
