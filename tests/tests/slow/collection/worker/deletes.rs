//! Operations that delete tags, manifests, blobs and repositories.

use std::time::Instant;

use roadstead_tests::wait::LONG;

use super::super::deleter::Deletion;
use super::{StepError, Worker, count};

impl Worker<'_> {
    pub(super) fn delete_tag(&mut self, which: usize) -> Result<(), StepError> {
        let tags: Vec<_> = self.records[which].tags.clone().into_iter().collect();
        let Some((tag, target)) = self.rng.pick(&tags) else {
            return Ok(());
        };
        self.records[which].unsettle_tag(tag, Instant::now());
        let request = self.request(which, "DELETE", &format!("manifests/{tag}"));
        let related = (target, Vec::new());
        let timed = self.send(which, "DELETE of a tag of the manifest", related, request)?;
        self.expect(which, timed, 202, std::slice::from_ref(target))?;
        self.records[which].settle_tag(tag, None);
        Ok(())
    }

    /// Deletes a manifest by digest, along with its tags. Skips the children of an index, so that
    /// every remaining image is complete.
    pub(super) fn delete_manifest(&mut self, which: usize) -> Result<(), StepError> {
        let Some(manifest) = self.some_manifest(which) else {
            return Ok(());
        };
        let digest = &manifest.digest;
        if self.records[which].is_child(digest) {
            return Ok(());
        }
        let record = &mut self.records[which];
        let until = record.lives_until(digest);
        let tags: Vec<_> = record.tags_of(digest).collect();
        record.mark_maybe_gone(digest, Instant::now());
        let request = self.request(which, "DELETE", &format!("manifests/{digest}"));
        let related = (digest, manifest.references());
        let timed = self.send(which, "DELETE of the manifest", related, request)?;
        let is_gone_already = timed.status() == 404 && !timed.is_before(until);
        if !is_gone_already && timed.status() != 202 {
            return Err(self.unexpected(which, &timed, std::slice::from_ref(digest)));
        }
        let record = &mut self.records[which];
        record.mark_gone(digest);
        for tag in tags {
            record.settle_tag(&tag, None);
        }
        Ok(())
    }

    /// Deletes a blob, which the registry must reject while a manifest references it.
    pub(super) fn delete_blob(&mut self, which: usize) -> Result<(), StepError> {
        let now = Instant::now();
        self.records[which].expire(now);
        let known: Vec<_> = self.records[which].guaranteed().collect();
        let Some((blob, _)) = self.rng.pick(&known) else {
            return Ok(());
        };
        let blob = (*blob).clone();
        let record = &mut self.records[which];
        let until = record.blob_until(&blob);
        // Require the reference to outlast any request.
        let is_referenced = record.is_referenced(&blob, now + LONG);
        if is_referenced != Some(true) {
            if record.is_referenced(&blob, now) == Some(true) {
                // The reference expires soon, so the response is unpredictable.
                return Ok(());
            }
            record.drop_guarantee(&blob);
        }
        let request = self.request(which, "DELETE", &format!("blobs/{blob}"));
        let timed = self.send(which, "DELETE of the blob", (&blob, Vec::new()), request)?;
        let related = std::slice::from_ref(&blob);
        match (timed.status(), is_referenced) {
            (405, Some(true) | None) | (202, Some(false) | None) => Ok(()),
            (404, Some(false) | None) if !timed.is_before(until) => Ok(()),
            (404, _) => Err(self.violation(which, "a blob was collected early", &timed, related)),
            (202, Some(true)) => {
                let what = "a blob was deleted that a manifest needs";
                Err(self.violation(which, what, &timed, related))
            }
            _ => Err(self.unexpected(which, &timed, related)),
        }
    }

    /// Deletes an entire repository, as an operator would.
    pub(super) fn delete_repository(&mut self, which: usize) -> Result<(), StepError> {
        let name = self.records[which].name.clone();
        self.records[which].begin_deletion(Instant::now());
        self.has_sent.set(true);
        match self.common.deleter.delete(&name) {
            Deletion::Done => {
                self.records[which].finish_deletion();
                count(&self.common.counts.repositories);
                Ok(())
            }
            Deletion::Failed(reason) => Err(StepError::NoResponse(reason)),
            Deletion::SpawnFailed(reason) => Err(StepError::Violation(format!("{name}: {reason}"))),
        }
    }
}
