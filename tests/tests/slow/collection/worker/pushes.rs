//! Operations that push images, indexes and referrers, reuse blobs after `HEAD`, mount blobs and
//! move tags.

use std::sync::Arc;
use std::time::{Duration, Instant};

use roadstead_proto::Digest;
use roadstead_tests::wait;

use super::super::content::Manifest;
use super::super::record::{GRACE, HOLD, MARGIN};
use super::{StepError, TimedResponse, Worker, count};

/// The number of tags per repository.
const TAGS: usize = 3;
/// The maximum number of layers per image.
const LAYERS: usize = 3;

impl Worker<'_> {
    fn any_tag(&mut self) -> String {
        format!("tag-{}", self.rng.below(TAGS))
    }

    fn any_blob(&mut self) -> Digest {
        let contents = &self.common.contents;
        if self.rng.percent(20) {
            contents.config(&mut self.rng)
        } else {
            contents.layer(&mut self.rng, self.steps)
        }
    }

    /// Picks a config and distinct layers.
    fn any_blobs(&mut self) -> Vec<Digest> {
        let contents = &self.common.contents;
        let mut blobs = vec![contents.config(&mut self.rng)];
        for _ in 0..=self.rng.below(LAYERS) {
            let layer = contents.layer(&mut self.rng, self.steps);
            if !blobs.contains(&layer) {
                blobs.push(layer);
            }
        }
        blobs
    }

    pub(super) fn push_image(&mut self, which: usize) -> Result<(), StepError> {
        let blobs = self.any_blobs();
        for blob in &blobs {
            if !self.head(which, blob)? {
                self.push_or_mount(which, blob)?;
            }
        }
        let manifest = self.common.contents.image(blobs, None);
        let tag = self.rng.percent(70).then(|| self.any_tag());
        self.put_manifest(which, &manifest, tag)
    }

    /// Returns whether the blob exists. A successful `HEAD` guarantees it for one grace period.
    pub(super) fn head(&mut self, which: usize, blob: &Digest) -> Result<bool, StepError> {
        let until = self.records[which].blob_until(blob);
        let request = self.request(which, "HEAD", &format!("blobs/{blob}"));
        let timed = self.send(which, "HEAD of the blob", (blob, Vec::new()), request)?;
        match timed.status() {
            200 => {
                self.records[which].guarantee(blob, timed.sent + GRACE);
                count(&self.common.counts.found);
                Ok(true)
            }
            404 if !timed.is_before(until) => {
                self.records[which].drop_guarantee(blob);
                Ok(false)
            }
            404 => Err(self.violation(
                which,
                "a blob was collected early",
                &timed,
                std::slice::from_ref(blob),
            )),
            _ => Err(self.unexpected(which, &timed, std::slice::from_ref(blob))),
        }
    }

    /// Pushes the blob, or sometimes tries to mount it from another repository first.
    fn push_or_mount(&mut self, which: usize, blob: &Digest) -> Result<(), StepError> {
        if self.rng.percent(20) {
            return self.mount_or_push(which, blob);
        }
        self.push(which, blob)
    }

    /// Pushes the blob, whether or not it exists.
    fn push(&mut self, which: usize, blob: &Digest) -> Result<(), StepError> {
        let content = self.common.contents.bytes(blob);
        let related = || (blob, Vec::new());
        let style = self.rng.below(3);
        let timed = if style == 0 {
            let path = format!("blobs/uploads/?digest={blob}");
            let request = self.request(which, "POST", &path).body(content);
            self.send(which, "POST of the blob", related(), request)?
        } else {
            let request = self.request(which, "POST", "blobs/uploads/");
            let begun = self.send(which, "POST of an upload", related(), request)?;
            if begun.status() != 202 {
                return Err(self.unexpected(which, &begun, std::slice::from_ref(blob)));
            }
            let mut upload = self.repository(which).upload(&begun.response);
            let half = content.len() / 2 * (style - 1);
            let (first, last) = content.split_at(half);
            if !first.is_empty() {
                let request = upload.request("PATCH").body(first);
                let taken = self.send(which, "PATCH of half", related(), request)?;
                if taken.status() != 202 {
                    return Err(self.unexpected(which, &taken, std::slice::from_ref(blob)));
                }
                upload = self.repository(which).upload(&taken.response);
            }
            let request = upload.final_put(blob.as_str()).body(last);
            self.send(which, "PUT of the blob", related(), request)?
        };
        if timed.status() != 201 {
            return Err(self.unexpected(which, &timed, std::slice::from_ref(blob)));
        }
        // The hold started when the last request was applied, which was after it was sent.
        self.records[which].guarantee(blob, timed.sent + HOLD);
        count(&self.common.counts.pushed);
        Ok(())
    }

    /// Starts an upload without completing it, and sometimes cancels it.
    pub(super) fn abandon(&mut self, which: usize) -> Result<(), StepError> {
        let blob = self.any_blob();
        let request = self.request(which, "POST", "blobs/uploads/");
        let related = || (&blob, Vec::new());
        let begun = self.send(which, "POST of an upload", related(), request)?;
        if begun.status() != 202 {
            return Err(self.unexpected(which, &begun, &[blob]));
        }
        let mut upload = self.repository(which).upload(&begun.response);
        if self.rng.percent(80) {
            let content = self.common.contents.bytes(&blob);
            let request = upload.request("PATCH").body(content);
            let taken = self.send(which, "PATCH of all", related(), request)?;
            if taken.status() != 202 {
                return Err(self.unexpected(which, &taken, &[blob]));
            }
            upload = self.repository(which).upload(&taken.response);
        }
        if self.rng.percent(40) {
            let request = upload.request("DELETE");
            let gone = self.send(which, "DELETE of the upload", related(), request)?;
            if gone.status() != 204 {
                return Err(self.unexpected(which, &gone, &[blob]));
            }
        }
        Ok(())
    }

    pub(super) fn mount(&mut self, which: usize) -> Result<(), StepError> {
        let blob = self.any_blob();
        self.mount_or_push(which, &blob)
    }

    /// Mounts the blob from another repository, or pushes it if the source does not have it.
    fn mount_or_push(&mut self, which: usize, blob: &Digest) -> Result<(), StepError> {
        // The source is one of this client's repositories, whose content is known, or any client's.
        let own = self.rng.below(self.records.len());
        let (from, until) = if own != which && self.rng.percent(50) {
            let record = &self.records[own];
            (record.name.clone(), Some(record.blob_until(blob)))
        } else {
            let names = &self.common.names;
            (names[self.rng.below(names.len())].clone(), None)
        };
        let path = format!("blobs/uploads/?mount={blob}&from={from}");
        let request = self.request(which, "POST", &path);
        let timed = self.send(which, "mount of the blob", (blob, Vec::new()), request)?;
        match timed.status() {
            201 => {
                self.records[which].guarantee(blob, timed.sent + HOLD);
                count(&self.common.counts.mounted);
                Ok(())
            }
            202 if until.is_some_and(|until| timed.is_before(until)) => {
                let what = format!("a blob was not mounted from {from}, which has it");
                Err(self.violation(which, &what, &timed, std::slice::from_ref(blob)))
            }
            202 => {
                let upload = self.repository(which).upload(&timed.response);
                let content = self.common.contents.bytes(blob);
                let request = upload.final_put(blob.as_str()).body(content);
                let put = self.send(which, "PUT of the blob", (blob, Vec::new()), request)?;
                if put.status() != 201 {
                    return Err(self.unexpected(which, &put, std::slice::from_ref(blob)));
                }
                self.records[which].guarantee(blob, put.sent + HOLD);
                Ok(())
            }
            _ => Err(self.unexpected(which, &timed, std::slice::from_ref(blob))),
        }
    }

    /// Sends `HEAD` for blobs near their deadline, and references those that exist from a manifest:
    /// immediately, or just before the grace period ends if `late` is set.
    pub(super) fn head_then_manifest(&mut self, which: usize, late: bool) -> Result<(), StepError> {
        const NEAR: Duration = Duration::from_millis(700);
        const OVER: Duration = Duration::from_millis(1500);
        const SPARE: Duration = Duration::from_millis(120);
        let now = Instant::now();
        let near = |(blob, until): (&Digest, &Instant)| {
            let is_near = *until < now + NEAR && now < *until + OVER;
            is_near.then(|| blob.clone())
        };
        let mut near: Vec<_> = self.records[which].guaranteed().filter_map(near).collect();
        let wanted = 1 + self.rng.below(2);
        let mut blobs = Vec::new();
        for _ in 0..wanted {
            if near.is_empty() {
                break;
            }
            let blob = near.swap_remove(self.rng.below(near.len()));
            if self.head(which, &blob)? {
                count(&self.common.counts.found_late);
                blobs.push(blob);
            } else {
                count(&self.common.counts.missed_late);
            }
        }
        if blobs.is_empty() {
            return Ok(());
        }
        if late {
            let _ = wait::poll(GRACE.saturating_sub(now.elapsed() + SPARE), || None::<()>);
        }
        let manifest = self.common.contents.image(blobs, None);
        let tag = self.rng.percent(40).then(|| self.any_tag());
        self.put_manifest(which, &manifest, tag)
    }

    /// References a blob at its deadline without a `HEAD`, so that the manifest push races with the
    /// collector. Either may win, but if the push does, the blob must stay.
    pub(super) fn race_with_collector(&mut self, which: usize) -> Result<(), StepError> {
        const NEAR: Duration = Duration::from_millis(300);
        const AROUND: usize = 40_000;
        let now = Instant::now();
        let record = &self.records[which];
        let ends = record.guaranteed().filter(|(blob, until)| {
            (now..now + NEAR).contains(*until) && record.blob_until(blob) == **until
        });
        let Some((blob, until)) = ends.min_by_key(|(_, until)| **until) else {
            return Ok(());
        };
        let (blob, until) = (blob.clone(), *until);
        let around = Duration::from_micros(self.rng.below(AROUND) as u64);
        let left = (until + around).saturating_duration_since(now);
        let _ = wait::poll(left.saturating_sub(MARGIN), || None::<()>);
        let manifest = self.common.contents.image(vec![blob], None);
        let tag = self.rng.percent(70).then(|| self.any_tag());
        self.put_manifest(which, &manifest, tag)?;
        if self.records[which].manifest(&manifest.digest).is_none() {
            return Ok(());
        }
        count(&self.common.counts.raced);
        self.pull(which, &manifest, None)
    }

    /// Re-pushes an earlier manifest with all of its blobs, without checking whether they exist.
    pub(super) fn push_again(&mut self, which: usize) -> Result<(), StepError> {
        let record = &self.records[which];
        let unsure: Vec<_> = record.unsure.values().cloned().collect();
        let gone: Vec<_> = record.gone.iter().cloned().collect();
        let from = if self.rng.percent(50) { &unsure } else { &gone };
        let Some(manifest) = self.rng.pick(from).cloned() else {
            return self.push_image(which);
        };
        if !manifest.children.is_empty() {
            return Ok(());
        }
        for blob in &manifest.blobs {
            self.push_or_mount(which, blob)?;
        }
        let tag = self.rng.percent(50).then(|| self.any_tag());
        self.put_manifest(which, &manifest, tag)
    }

    /// Points a tag at an existing manifest.
    pub(super) fn move_tag(&mut self, which: usize) -> Result<(), StepError> {
        let Some(manifest) = self.some_manifest(which) else {
            return Ok(());
        };
        let tag = self.any_tag();
        self.put_manifest(which, &manifest, Some(tag))
    }

    /// Pushes an index of existing images.
    pub(super) fn push_index(&mut self, which: usize) -> Result<(), StepError> {
        let mut children: Vec<Arc<Manifest>> = Vec::new();
        for _ in 0..=self.rng.below(3) {
            let Some(child) = self.some_manifest(which) else {
                continue;
            };
            let is_image = !child.blobs.is_empty() && child.subject.is_none();
            if is_image && children.iter().all(|other| other.digest != child.digest) {
                children.push(child);
            }
        }
        if children.is_empty() {
            return Ok(());
        }
        let number = self.rng.below(1000) as u64;
        let index = self.common.contents.index(&children, number);
        let tag = self.rng.percent(70).then(|| self.any_tag());
        self.put_manifest(which, &index, tag)
    }

    /// Pushes an untagged referrer, which its subject retains.
    pub(super) fn push_referrer(&mut self, which: usize) -> Result<(), StepError> {
        let Some(subject) = self.some_manifest(which) else {
            return Ok(());
        };
        if subject.subject.is_some() {
            return Ok(());
        }
        let blob = self.common.contents.config(&mut self.rng);
        if !self.head(which, &blob)? {
            self.push_or_mount(which, &blob)?;
        }
        let referrer = self.common.contents.image(vec![blob], Some(&subject));
        self.put_manifest(which, &referrer, None)
    }

    /// Pushes a manifest whose referenced content should exist.
    pub(super) fn put_manifest(
        &mut self,
        which: usize,
        manifest: &Arc<Manifest>,
        tag: Option<String>,
    ) -> Result<(), StepError> {
        let digest = &manifest.digest;
        let reference = tag.clone().unwrap_or_else(|| digest.to_string());
        let request = self.request(which, "PUT", &format!("manifests/{reference}"));
        let request = request.header("content-type", &manifest.document.media_type);
        let request = request.body(manifest.document.bytes());
        let was_known = self.records[which].manifest(digest).is_some();
        let must_succeed_until = self.contents_until(which, manifest);
        let record = &mut self.records[which];
        record.mark_maybe_present(manifest);
        let former = tag
            .as_ref()
            .map(|tag| record.unsettle_tag(tag, Instant::now()));
        let timed = self.send(
            which,
            "PUT of the manifest",
            (digest, manifest.references()),
            request,
        )?;
        let record = &mut self.records[which];
        match timed.status() {
            201 => {
                record.mark_present(manifest, timed.sent);
                if let Some(tag) = &tag {
                    record.settle_tag(tag, Some(digest.clone()));
                }
                count(&self.common.counts.manifests);
                Ok(())
            }
            404 if !timed.is_before(must_succeed_until) => {
                if let (Some(tag), Some(former)) = (&tag, former) {
                    record.settle_tag(tag, former);
                }
                if !was_known {
                    record.mark_gone(digest);
                }
                Ok(())
            }
            404 => {
                let mut related = manifest.references();
                related.push(digest.clone());
                let what = "a manifest was refused though all that it names was promised";
                Err(self.violation(which, what, &timed, &related))
            }
            _ => Err(self.unexpected(which, &timed, std::slice::from_ref(digest))),
        }
    }

    /// Returns the time until which all content that the manifest references must exist.
    fn contents_until(&self, which: usize, manifest: &Manifest) -> Instant {
        let record = &self.records[which];
        let blobs = manifest.blobs.iter().map(|blob| record.blob_until(blob));
        let children = manifest.children.iter();
        let children = children.map(|child| record.lives_until(child));
        let least = blobs.chain(children).min();
        least.map_or_else(Instant::now, |least| least - MARGIN)
    }

    /// Fails the step unless the response has this status.
    pub(super) fn expect(
        &self,
        which: usize,
        timed: TimedResponse,
        status: u16,
        related: &[Digest],
    ) -> Result<TimedResponse, StepError> {
        if timed.status() == status {
            Ok(timed)
        } else {
            Err(self.unexpected(which, &timed, related))
        }
    }
}
