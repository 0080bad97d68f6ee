//! Read operations: pulls with verified hashes, checks of guaranteed blobs and manifests, and the
//! full check after a kill.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Instant;

use roadstead_proto::Digest;
use roadstead_tests::fixture;
use roadstead_tests::wait::{self, LONG};

use super::super::content::Manifest;
use super::super::record::{AGE, GRACE};
use super::{StepError, Worker, count};

/// The number of manifests in an unknown state above which a client checks those first.
const UNSURE_MAX: usize = 40;

impl Worker<'_> {
    /// Pulls a random existing manifest, by tag or by digest.
    pub(super) fn pull_any(&mut self, which: usize) -> Result<(), StepError> {
        let present = self.records[which].present(Instant::now());
        let Some(manifest) = self.rng.pick(&present).cloned() else {
            return Ok(());
        };
        let tags: Vec<_> = self.records[which].tags_of(&manifest.digest).collect();
        let tag = self.rng.pick(&tags).cloned();
        self.pull(which, &manifest, tag)?;
        self.check_referrers(which, &manifest.digest)
    }

    /// Pulls the manifest and everything that it references. All of it must be intact, and must
    /// exist until its deadline.
    pub(super) fn pull(
        &self,
        which: usize,
        manifest: &Arc<Manifest>,
        tag: Option<String>,
    ) -> Result<(), StepError> {
        let digest = &manifest.digest;
        let until = self.records[which].lives_until(digest);
        let reference = tag.unwrap_or_else(|| digest.to_string());
        let request = self.request(which, "GET", &format!("manifests/{reference}"));
        let timed = self.send(which, "GET of the manifest", (digest, Vec::new()), request)?;
        let related = std::slice::from_ref(digest);
        match timed.status() {
            200 if timed.response.body == manifest.document.bytes() => {}
            200 => {
                return Err(self.violation(which, "a manifest has other bytes", &timed, related));
            }
            404 if !timed.is_before(until) => return Ok(()),
            404 => {
                return Err(self.violation(
                    which,
                    "a manifest was collected early",
                    &timed,
                    related,
                ));
            }
            _ => return Err(self.unexpected(which, &timed, related)),
        }
        for blob in &manifest.blobs {
            self.get(which, blob)?;
        }
        for child in &manifest.children {
            if let Some(child) = self.records[which].manifest(child) {
                self.pull(which, &child, None)?;
            }
        }
        count(&self.common.counts.pulled);
        Ok(())
    }

    fn get(&self, which: usize, blob: &Digest) -> Result<(), StepError> {
        let until = self.records[which].blob_until(blob);
        let request = self.request(which, "GET", &format!("blobs/{blob}"));
        let timed = self.send(which, "GET of the blob", (blob, Vec::new()), request)?;
        let related = std::slice::from_ref(blob);
        match timed.status() {
            200 if fixture::digest(&timed.response.body) == *blob => Ok(()),
            200 => Err(self.violation(which, "a blob has other bytes", &timed, related)),
            404 if !timed.is_before(until) => Ok(()),
            404 => Err(self.violation(which, "a blob was collected early", &timed, related)),
            _ => Err(self.unexpected(which, &timed, related)),
        }
    }

    /// Checks that every referrer that must exist is listed.
    fn check_referrers(&self, which: usize, subject: &Digest) -> Result<(), StepError> {
        let record = &self.records[which];
        let all = record.present(Instant::now()).into_iter();
        let referrers: Vec<_> = all
            .filter(|manifest| manifest.subject.as_ref() == Some(subject))
            .map(|manifest| (record.lives_until(&manifest.digest), manifest))
            .collect();
        if referrers.is_empty() {
            return Ok(());
        }
        let request = self.request(which, "GET", &format!("referrers/{subject}"));
        let timed = self.send(
            which,
            "GET of the referrers",
            (subject, Vec::new()),
            request,
        )?;
        if timed.status() != 200 {
            return Err(self.unexpected(which, &timed, std::slice::from_ref(subject)));
        }
        let listed = timed.response.json().to_string();
        for (until, referrer) in referrers {
            let digest = &referrer.digest;
            if timed.is_before(until) && !listed.contains(digest.as_str()) {
                let related = [subject.clone(), digest.clone()];
                return Err(self.violation(which, "a referrer is not listed", &timed, &related));
            }
        }
        Ok(())
    }

    /// Sends `GET` or `HEAD` for a remembered blob.
    pub(super) fn check_guaranteed_blob(&mut self, which: usize) -> Result<(), StepError> {
        let known = self.records[which].guaranteed();
        let known: Vec<_> = known.map(|(blob, _)| blob.clone()).collect();
        let Some(blob) = self.rng.pick(&known) else {
            return Ok(());
        };
        if self.rng.percent(50) {
            return self.get(which, blob);
        }
        self.head(which, blob).map(|_is_there| ())
    }

    /// Checks whether a manifest exists, preferring one in an unknown state.
    pub(super) fn check_unsure_manifest(&mut self, which: usize) -> Result<(), StepError> {
        let unsure: Vec<_> = self.records[which].unsure.values().cloned().collect();
        let present = self.records[which].present(Instant::now());
        let is_full = unsure.len() > UNSURE_MAX;
        let from = if is_full || self.rng.percent(60) {
            &unsure
        } else {
            &present
        };
        match self.rng.pick(from) {
            Some(manifest) => self.head_manifest(which, manifest),
            None => Ok(()),
        }
    }

    /// Sends `HEAD` for a manifest by digest, which keeps it for one grace period.
    fn head_manifest(&mut self, which: usize, manifest: &Arc<Manifest>) -> Result<(), StepError> {
        let digest = &manifest.digest;
        let until = self.records[which].lives_until(digest);
        let request = self.request(which, "HEAD", &format!("manifests/{digest}"));
        let related = (digest, Vec::new());
        let timed = self.send(which, "HEAD of the manifest", related, request)?;
        match timed.status() {
            200 => {
                let since = timed.sent - (AGE - GRACE);
                self.records[which].mark_present(manifest, since);
                Ok(())
            }
            404 if !timed.is_before(until) => {
                self.records[which].mark_maybe_gone(digest, until);
                self.records[which].mark_gone(digest);
                count(&self.common.counts.expired);
                Ok(())
            }
            404 => {
                let related = std::slice::from_ref(digest);
                Err(self.violation(which, "a manifest was collected early", &timed, related))
            }
            _ => Err(self.unexpected(which, &timed, std::slice::from_ref(digest))),
        }
    }

    /// Resolves the outcomes of requests that got no response, and pulls every tag.
    pub(super) fn check_all(&mut self) -> Result<(), StepError> {
        for which in 0..self.records.len() {
            self.records[which].expire(Instant::now());
            self.wait_for_deletion(which)?;
            self.settle_tags(which)?;
            let unsure: Vec<_> = self.records[which].unsure.values().cloned().collect();
            for manifest in unsure {
                self.head_manifest(which, &manifest)?;
            }
            let tags = self.records[which].tags.clone();
            for (tag, digest) in tags {
                if let Some(manifest) = self.records[which].manifest(&digest) {
                    self.pull(which, &manifest, Some(tag))?;
                }
            }
        }
        Ok(())
    }

    /// Waits for a pending repository deletion, during which the repository reads as absent and
    /// rejects writes.
    fn wait_for_deletion(&mut self, which: usize) -> Result<(), StepError> {
        let begun = wait::poll(LONG, || {
            let response = self.request(which, "POST", "blobs/uploads/").try_send();
            match response {
                Ok(response) if response.status == 503 => None,
                response => Some(response),
            }
        });
        match begun {
            Some(Ok(response)) if response.status == 202 => {
                let upload = self.repository(which).upload(&response);
                upload
                    .request("DELETE")
                    .try_send()
                    .map_err(StepError::NoResponse)?;
                Ok(())
            }
            Some(Ok(response)) => Err(StepError::Violation(response.to_string())),
            Some(Err(reason)) => Err(StepError::NoResponse(reason)),
            None => Err(StepError::Violation(
                "a repository is being deleted for ever".to_owned(),
            )),
        }
    }

    fn settle_tags(&mut self, which: usize) -> Result<(), StepError> {
        let unsure = self.records[which].unsure_tags.clone();
        for tag in unsure {
            let request = self.request(which, "GET", &format!("manifests/{tag}"));
            let sent = Instant::now();
            let response = request.try_send().map_err(StepError::NoResponse)?;
            let target = match response.status {
                200 => Some(fixture::digest(&response.body)),
                404 => None,
                _ => return Err(StepError::Violation(response.to_string())),
            };
            if let Some(digest) = &target {
                let Some(manifest) = self.records[which].manifest(digest) else {
                    let history = self.common.history.of(std::slice::from_ref(digest));
                    let text = format!("{tag} leads to what nobody pushed: {response}\n{history}");
                    return Err(StepError::Violation(text));
                };
                self.records[which].mark_present(&manifest, sent);
            }
            self.records[which].settle_tag(&tag, target);
        }
        self.check_tags(which)
    }

    /// Checks that the tag list matches the model.
    pub(super) fn check_tags(&self, which: usize) -> Result<(), StepError> {
        let request = self.request(which, "GET", "tags/list");
        let response = request.try_send().map_err(StepError::NoResponse)?;
        let listed: BTreeSet<String> = match response.status {
            200 => {
                let tags = response.json()["tags"].as_array().cloned();
                let tags = tags.unwrap_or_default().into_iter();
                tags.filter_map(|tag| tag.as_str().map(str::to_owned))
                    .collect()
            }
            404 => BTreeSet::new(),
            _ => return Err(StepError::Violation(response.to_string())),
        };
        let known: BTreeSet<_> = self.records[which].tags.keys().cloned().collect();
        if listed == known {
            return Ok(());
        }
        let name = &self.records[which].name;
        Err(StepError::Violation(format!(
            "{name} lists the tags {listed:?} and has {known:?}"
        )))
    }
}

/// Checks for the end of a run, when all pushes have stopped.
impl Worker<'_> {
    /// Returns whether every manifest is either permanently retained or confirmed gone.
    pub(crate) fn settle_manifests(&mut self) -> Result<bool, StepError> {
        let now = Instant::now();
        let mut is_settled = true;
        for which in 0..self.records.len() {
            let record = &mut self.records[which];
            record.expire(now);
            let forever = now + LONG;
            let present = record.present(now).len();
            is_settled &= present == record.present(forever).len();
            let unsure: Vec<_> = record.unsure.values().cloned().collect();
            for manifest in unsure {
                is_settled &= self.is_settled(which, &manifest)?;
            }
        }
        Ok(is_settled)
    }

    /// Returns whether a manifest in an unknown state is gone or permanently retained, and updates
    /// the model if so.
    fn is_settled(&mut self, which: usize, manifest: &Arc<Manifest>) -> Result<bool, StepError> {
        let digest = &manifest.digest;
        // A `HEAD` or a client's `GET` would keep the manifest, but a read by replication does not.
        let request = self.request(which, "GET", &format!("manifests/{digest}"));
        let request = request.header("user-agent", "roadstead-replication");
        let related = (digest, Vec::new());
        let timed = self.send(which, "GET of the manifest", related, request)?;
        if timed.status() == 200 && self.records[which].has_tagged_child(manifest) {
            let referrers = self.request(which, "GET", &format!("referrers/{digest}"));
            if referrers.send().expect(200).json()["manifests"][0].is_object() {
                self.records[which].signed.insert(digest.clone());
            }
        }
        let record = &mut self.records[which];
        match timed.status() {
            404 => {
                record.mark_gone(digest);
                Ok(true)
            }
            200 => {
                let forever = Instant::now() + LONG;
                let subject = manifest.subject.as_ref();
                let is_held = record.signed.contains(digest)
                    || subject.is_some_and(|of| record.lives_until(of) > forever)
                    || record
                        .present(forever)
                        .iter()
                        .any(|parent| parent.children.contains(digest));
                if is_held {
                    record.mark_present(manifest, timed.sent);
                }
                Ok(is_held)
            }
            _ => Err(self.unexpected(which, &timed, std::slice::from_ref(digest))),
        }
    }

    /// Pulls every existing manifest and returns their number.
    pub(crate) fn pull_all(&mut self) -> Result<usize, StepError> {
        let mut count = 0;
        for which in 0..self.records.len() {
            self.check_tags(which)?;
            for manifest in self.records[which].present(Instant::now()) {
                self.pull(which, &manifest, None)?;
                count += 1;
            }
        }
        Ok(count)
    }
}
