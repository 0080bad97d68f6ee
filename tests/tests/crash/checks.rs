//! Checks the invariants that must hold after any restart, and resolves unknown outcomes in the
//! model.

use std::collections::{BTreeMap, BTreeSet};

use roadstead_proto::Digest;
use roadstead_tests::{Answer, Repository};

use super::record::{Ending, OpenUpload, Record};

/// A check of one client's repository. It collects violations so that a failure shows all of them.
#[derive(Debug)]
struct Look<'a> {
    repository: &'a Repository,
    complaints: Vec<String>,
}

/// Checks everything in a client's model, resolves unknown outcomes, and returns the violations.
pub(super) fn check(record: &mut Record, repository: &Repository) -> Vec<String> {
    let mut look = Look {
        repository,
        complaints: Vec::new(),
    };
    look.blobs(record);
    look.manifests(record);
    look.referrers(record);
    look.tags(record);
    look.uploads(record);
    record.tidy();
    look.complaints
}

impl Look<'_> {
    fn complain(&mut self, text: String) {
        self.complaints
            .push(format!("{}: {text}", self.repository.name()));
    }

    fn ask(&mut self, method: &str, path: &str) -> Option<Answer> {
        match self.repository.request(method, path).try_send() {
            Ok(answer) => Some(answer),
            Err(error) => {
                self.complain(error);
                None
            }
        }
    }

    /// Returns whether the path exists with the expected content, or `None` after reporting a
    /// violation.
    fn is_there(&mut self, path: &str, expected: &[u8]) -> Option<bool> {
        let answer = self.ask("GET", path)?;
        match answer.status {
            200 if answer.body == expected => Some(true),
            200 => {
                self.complain(format!("{path} has {} wrong bytes", answer.body.len()));
                None
            }
            404 => Some(false),
            _ => {
                self.complain(answer.to_string());
                None
            }
        }
    }

    fn blobs(&mut self, record: &mut Record) {
        for (digest, blob) in &mut record.blobs {
            let Some(found) = self.is_there(&format!("blobs/{digest}"), &blob.content) else {
                continue;
            };
            if !blob.is_there.admits(&found) {
                self.complain(format!("blob {digest} is there: {found}"));
            }
            blob.is_there.settle(found);
        }
    }

    fn manifests(&mut self, record: &mut Record) {
        for (digest, manifest) in &mut record.manifests {
            let path = format!("manifests/{digest}");
            let Some(found) = self.is_there(&path, &manifest.document.bytes()) else {
                continue;
            };
            if !manifest.is_there.admits(&found) {
                self.complain(format!("manifest {digest} is there: {found}"));
            }
            manifest.is_there.settle(found);
            let is_readable = |digest: &Digest| {
                let blob = record.blobs.get(digest);
                blob.is_some_and(|blob| blob.is_there.is(&true))
            };
            for named in manifest.blobs.iter().filter(|_| found) {
                if !is_readable(named) {
                    self.complain(format!(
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
                known.extend(manifest.is_there.is(&true).then(|| digest.to_string()));
            }
        }
        for (subject, known) in known {
            let Some(answer) = self.ask("GET", &format!("referrers/{subject}")) else {
                continue;
            };
            match answer.status {
                200 => {}
                // The repository is empty.
                404 if known.is_empty() => continue,
                _ => {
                    self.complain(answer.to_string());
                    continue;
                }
            }
            let listed = answer.json()["manifests"].as_array().cloned();
            let digests = listed
                .iter()
                .flatten()
                .filter_map(|one| one["digest"].as_str());
            let listed: BTreeSet<_> = digests.map(str::to_owned).collect();
            if listed != known {
                self.complain(format!(
                    "{subject} has the referrers {listed:?}, and not {known:?}"
                ));
            }
        }
    }

    fn tags(&mut self, record: &mut Record) {
        for (tag, target) in &mut record.tags {
            let Some(answer) = self.ask("GET", &format!("manifests/{tag}")) else {
                continue;
            };
            let found = match answer.status {
                200 => answer.header("docker-content-digest").parse().ok(),
                404 => None,
                _ => {
                    self.complain(answer.to_string());
                    continue;
                }
            };
            if !target.admits(&found) {
                self.complain(format!(
                    "{tag} leads to {found:?}, which is none of {target:?}"
                ));
            }
            let manifest = found
                .as_ref()
                .and_then(|digest| record.manifests.get(digest));
            if found.is_some() && manifest.is_none_or(|there| there.is_there.is(&false)) {
                self.complain(format!(
                    "{tag} leads to {found:?}, which cannot be read by digest"
                ));
            }
            target.settle(found);
        }
        let Some(answer) = self.ask("GET", "tags/list") else {
            return;
        };
        let listed: BTreeSet<String> = match answer.status {
            200 => {
                let names = answer.json()["tags"].as_array().cloned();
                let names = names.unwrap_or_default().into_iter();
                names
                    .filter_map(|name| name.as_str().map(str::to_owned))
                    .collect()
            }
            404 => BTreeSet::new(),
            _ => return self.complain(answer.to_string()),
        };
        let known = record.set_tags().into_iter().map(|(tag, _)| tag).collect();
        if listed != known {
            self.complain(format!("lists the tags {listed:?} and has {known:?}"));
        }
    }

    /// Checks that each upload resumes from its acknowledged offset, unless it may have ended, and
    /// that canceled uploads are gone.
    fn uploads(&mut self, record: &mut Record) {
        for upload in &record.cancelled {
            match upload.request("GET").try_send() {
                Ok(answer) if answer.status == 404 => {}
                Ok(answer) => self.complain(format!("a cancelled upload: {answer}")),
                Err(error) => self.complain(error),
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
        let answer = match open.upload.request("GET").try_send() {
            Ok(answer) => answer,
            Err(error) => {
                self.complain(error);
                return None;
            }
        };
        match (answer.status, open.ending) {
            (204, _) => {}
            (404, Some(Ending::Cancel)) => return Some(false),
            (404, Some(Ending::Commit)) => {
                let digest = roadstead_tests::fixture::digest(&open.content);
                let blob = record.blobs.get(&digest);
                if !blob.is_some_and(|blob| blob.is_there.is(&true)) {
                    self.complain(format!("an upload ended, and its blob {digest} is absent"));
                }
                return Some(false);
            }
            _ => {
                let (has, of) = (open.acknowledged, open.content.len());
                self.complain(format!("an upload with {has} of {of} bytes: {answer}"));
                return None;
            }
        }
        let end = answer.header("range").strip_prefix("0-");
        let Some(end) = end.and_then(|end| end.parse::<usize>().ok()) else {
            self.complain(format!("an upload without an offset: {answer}"));
            return None;
        };
        // `0-0` is ambiguous: it means zero bytes or one byte.
        let offset = if end == 0 { 0 } else { end + 1 };
        if !(open.acknowledged..=open.sent).contains(&offset) {
            let (least, most) = (open.acknowledged, open.sent);
            self.complain(format!(
                "an upload is at {offset}, and not between {least} and {most}"
            ));
        }
        open.upload = self.repository.upload(&answer);
        open.acknowledged = offset;
        open.sent = offset;
        open.ending = None;
        Some(true)
    }
}
