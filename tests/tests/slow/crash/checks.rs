//! Checks the invariants that must hold after any restart, and resolves unknown outcomes in the
//! model.

use std::collections::{BTreeMap, BTreeSet};

use roadstead_proto::Digest;
use roadstead_tests::{Repository, Response};

use super::record::{Ending, OpenUpload, Record};

/// A check of one client's repository. It collects violations so that a failure shows all of them.
#[derive(Debug)]
struct Checker<'a> {
    repository: &'a Repository,
    violations: Vec<String>,
}

/// Checks everything in a client's model, resolves unknown outcomes, and returns the violations.
pub(super) fn check(record: &mut Record, repository: &Repository) -> Vec<String> {
    let mut checker = Checker {
        repository,
        violations: Vec::new(),
    };
    checker.blobs(record);
    checker.manifests(record);
    checker.referrers(record);
    checker.tags(record);
    checker.uploads(record);
    record.prune();
    checker.violations
}

impl Checker<'_> {
    fn report(&mut self, text: String) {
        self.violations
            .push(format!("{}: {text}", self.repository.name()));
    }

    fn send(&mut self, method: &str, path: &str) -> Option<Response> {
        match self.repository.request(method, path).try_send() {
            Ok(response) => Some(response),
            Err(error) => {
                self.report(error);
                None
            }
        }
    }

    /// Returns whether the path exists with the expected content, or `None` after reporting a
    /// violation.
    fn exists(&mut self, path: &str, expected: &[u8]) -> Option<bool> {
        let response = self.send("GET", path)?;
        match response.status {
            200 if response.body == expected => Some(true),
            200 => {
                self.report(format!("{path} has {} wrong bytes", response.body.len()));
                None
            }
            404 => Some(false),
            _ => {
                self.report(response.to_string());
                None
            }
        }
    }

    fn blobs(&mut self, record: &mut Record) {
        for (digest, blob) in &mut record.blobs {
            let Some(found) = self.exists(&format!("blobs/{digest}"), &blob.content) else {
                continue;
            };
            if !blob.exists.admits(&found) {
                self.report(format!("blob {digest} is there: {found}"));
            }
            blob.exists.settle(found);
        }
    }

    fn manifests(&mut self, record: &mut Record) {
        for (digest, manifest) in &mut record.manifests {
            let path = format!("manifests/{digest}");
            let Some(found) = self.exists(&path, &manifest.document.bytes()) else {
                continue;
            };
            if !manifest.exists.admits(&found) {
                self.report(format!("manifest {digest} is there: {found}"));
            }
            manifest.exists.settle(found);
            let is_readable = |digest: &Digest| {
                let blob = record.blobs.get(digest);
                blob.is_some_and(|blob| blob.exists.is(&true))
            };
            for named in manifest.blobs.iter().filter(|_| found) {
                if !is_readable(named) {
                    self.report(format!(
                        "manifest {digest} names {named}, which cannot be read"
                    ));
                }
            }
        }
    }

    /// Checks that referrers are listed, whether or not their subject exists.
    fn referrers(&mut self, record: &Record) {
        let mut known = BTreeMap::<_, BTreeSet<_>>::new();
        for (digest, manifest) in &record.manifests {
            if let Some(subject) = &manifest.subject {
                let known = known.entry(subject).or_default();
                known.extend(manifest.exists.is(&true).then(|| digest.to_string()));
            }
        }
        for (subject, known) in known {
            let Some(response) = self.send("GET", &format!("referrers/{subject}")) else {
                continue;
            };
            match response.status {
                200 => {}
                // The repository is empty.
                404 if known.is_empty() => continue,
                _ => {
                    self.report(response.to_string());
                    continue;
                }
            }
            let listed = response.json()["manifests"].as_array().cloned();
            let digests = listed
                .iter()
                .flatten()
                .filter_map(|one| one["digest"].as_str());
            let listed: BTreeSet<_> = digests.map(str::to_owned).collect();
            if listed != known {
                self.report(format!(
                    "{subject} has the referrers {listed:?}, and not {known:?}"
                ));
            }
        }
    }

    fn tags(&mut self, record: &mut Record) {
        for (tag, target) in &mut record.tags {
            let Some(response) = self.send("GET", &format!("manifests/{tag}")) else {
                continue;
            };
            let found = match response.status {
                200 => response.header("docker-content-digest").parse().ok(),
                404 => None,
                _ => {
                    self.report(response.to_string());
                    continue;
                }
            };
            if !target.admits(&found) {
                self.report(format!(
                    "{tag} leads to {found:?}, which is none of {target:?}"
                ));
            }
            let manifest = found
                .as_ref()
                .and_then(|digest| record.manifests.get(digest));
            if found.is_some() && manifest.is_none_or(|there| there.exists.is(&false)) {
                self.report(format!(
                    "{tag} leads to {found:?}, which cannot be read by digest"
                ));
            }
            target.settle(found);
        }
        let Some(response) = self.send("GET", "tags/list") else {
            return;
        };
        let listed: BTreeSet<String> = match response.status {
            200 => {
                let names = response.json()["tags"].as_array().cloned();
                let names = names.unwrap_or_default().into_iter();
                names
                    .filter_map(|name| name.as_str().map(str::to_owned))
                    .collect()
            }
            404 => BTreeSet::new(),
            _ => return self.report(response.to_string()),
        };
        let known = record
            .known_tags()
            .into_iter()
            .map(|(tag, _)| tag)
            .collect();
        if listed != known {
            self.report(format!("lists the tags {listed:?} and has {known:?}"));
        }
    }

    /// Checks that each upload resumes from its acknowledged offset, unless it may have ended, and
    /// that canceled uploads are gone.
    fn uploads(&mut self, record: &mut Record) {
        for upload in &record.cancelled {
            match upload.request("GET").try_send() {
                Ok(response) if response.status == 404 => {}
                Ok(response) => self.report(format!("a cancelled upload: {response}")),
                Err(error) => self.report(error),
            }
        }
        let open = std::mem::take(&mut record.uploads);
        for mut upload in open {
            if self.upload(record, &mut upload) == Some(true) {
                record.uploads.push(upload);
            }
        }
    }

    /// Checks one upload and returns whether it is still open.
    fn upload(&mut self, record: &Record, open: &mut OpenUpload) -> Option<bool> {
        let response = match open.upload.request("GET").try_send() {
            Ok(response) => response,
            Err(error) => {
                self.report(error);
                return None;
            }
        };
        match (response.status, open.ending) {
            (204, _) => {}
            (404, Some(Ending::Cancel)) => return Some(false),
            (404, Some(Ending::Commit)) => {
                let digest = roadstead_tests::fixture::digest(&open.content);
                let blob = record.blobs.get(&digest);
                if !blob.is_some_and(|blob| blob.exists.is(&true)) {
                    self.report(format!("an upload ended, and its blob {digest} is absent"));
                }
                return Some(false);
            }
            _ => {
                let (has, of) = (open.acknowledged, open.content.len());
                self.report(format!("an upload with {has} of {of} bytes: {response}"));
                return None;
            }
        }
        let end = response.header("range").strip_prefix("0-");
        let Some(end) = end.and_then(|end| end.parse::<usize>().ok()) else {
            self.report(format!("an upload without an offset: {response}"));
            return None;
        };
        // `0-0` is ambiguous: it means zero bytes or one byte.
        let offset = if end == 0 { 0 } else { end + 1 };
        if !(open.acknowledged..=open.sent).contains(&offset) {
            let (least, most) = (open.acknowledged, open.sent);
            self.report(format!(
                "an upload is at {offset}, and not between {least} and {most}"
            ));
        }
        open.upload = self.repository.upload(&response);
        open.acknowledged = offset;
        open.sent = offset;
        open.ending = None;
        Some(true)
    }
}
