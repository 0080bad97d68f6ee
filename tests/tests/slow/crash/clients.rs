//! A client that pushes, tags, deletes and uploads in chunks until the registry is killed.
//!
//! It records the possible outcomes before each request, and the actual outcome after the response.

use std::sync::atomic::{AtomicBool, Ordering};

use roadstead_proto::Digest;
use roadstead_tests::client::Request;
use roadstead_tests::fixture::{self, CONFIG, LAYER};
use roadstead_tests::{Repository, Response, Rng};
use serde_json::Value;

use super::record::{Ending, Manifest, OpenUpload, Possible, Record};

/// The number of manifests at which a client starts to favor deletes.
const MANIFESTS_MAX: usize = 5;
/// The number of tags per client.
const TAGS: usize = 6;
/// The maximum number of open uploads per client.
const UPLOADS_MAX: usize = 2;
/// The number of layers that all clients share, so that several push the same one.
const SHARED_LAYERS: usize = 6;
/// The number of chunks per upload.
const PARTS: usize = 3;

/// The reason why a client stopped.
#[derive(Debug)]
pub(super) enum StepError {
    /// The registry did not respond.
    NoResponse,
    /// The registry returned an incorrect response.
    Violation(String),
}

/// The state of one client.
#[derive(Debug)]
pub(super) struct Worker<'a> {
    pub(super) repository: Repository,
    pub(super) record: &'a mut Record,
    pub(super) rng: Rng,
}

fn send(request: Request, expected: u16) -> Result<Response, StepError> {
    let response = request.try_send().map_err(|_| StepError::NoResponse)?;
    if response.status == expected {
        Ok(response)
    } else {
        Err(StepError::Violation(response.to_string()))
    }
}

impl Worker<'_> {
    /// Runs until the registry stops responding or `is_over` is set.
    pub(super) fn work(&mut self, is_over: &AtomicBool) -> Result<(), String> {
        while !is_over.load(Ordering::Acquire) {
            match self.step() {
                Ok(()) => {}
                Err(StepError::NoResponse) => return Ok(()),
                Err(StepError::Violation(response)) => return Err(response),
            }
        }
        Ok(())
    }

    fn step(&mut self) -> Result<(), StepError> {
        if self.record.present().len() >= MANIFESTS_MAX && self.rng.percent(50) {
            return self.delete_manifest();
        }
        match self.rng.below(100) {
            0..35 => self.push_image(),
            35..50 => self.retag(),
            50..58 => self.delete_tag(),
            58..66 => self.delete_manifest(),
            66..76 => self.delete_blob(),
            _ => self.upload(),
        }
    }

    fn layer(&mut self) -> Vec<u8> {
        if self.rng.percent(30) {
            let which = self.rng.below(SHARED_LAYERS) as u64;
            return fixture::random(which, 3_000 * (which as usize + 1));
        }
        let length = match self.rng.below(20) {
            0 => 300_000,
            1..6 => 20_000,
            _ => 1_500,
        };
        fixture::random(self.record.serial(), length)
    }

    fn push_image(&mut self) -> Result<(), StepError> {
        let config = format!(r#"{{"serial":{}}}"#, self.record.serial()).into_bytes();
        let layers: Vec<_> = (0..=self.rng.below(2)).map(|_| self.layer()).collect();
        for content in layers.iter().chain([&config]) {
            self.push_blob(content)?;
        }
        let described: Vec<_> = layers
            .iter()
            .map(|layer| fixture::descriptor(LAYER, layer))
            .collect();
        let mut document = fixture::image(&fixture::descriptor(CONFIG, &config), &described);
        let subject = self.some_subject();
        if let Some((_, descriptor)) = &subject {
            document = document.with("subject", descriptor.clone());
        }
        let digest = document.digest();
        let blobs = layers.iter().chain([&config]);
        let manifest = Manifest {
            document,
            blobs: blobs.map(|content| fixture::digest(content)).collect(),
            subject: subject.map(|(digest, _)| digest),
            exists: Possible::known(false),
        };
        self.record.manifests.insert(digest.clone(), manifest);
        self.put_manifest(&digest)
    }

    /// Occasionally picks an existing manifest as the subject of a new one.
    fn some_subject(&mut self) -> Option<(Digest, Value)> {
        if !self.rng.percent(30) {
            return None;
        }
        let digest = self.rng.pick(&self.record.present())?.clone();
        let descriptor = self.record.manifests[&digest].document.descriptor();
        Some((digest, descriptor))
    }

    fn push_blob(&mut self, content: &[u8]) -> Result<(), StepError> {
        let digest = fixture::digest(content);
        if self.record.blob(&digest, content).is(&true) && self.rng.percent(50) {
            return Ok(());
        }
        let style = self.rng.below(3);
        self.record.blob(&digest, content).or(true);
        if style == 0 {
            let path = format!("blobs/uploads/?digest={digest}");
            let request = self.repository.request("POST", &path);
            send(request.body(content), 201)?;
        } else {
            let begun = send(self.repository.request("POST", "blobs/uploads/"), 202)?;
            let mut upload = self.repository.upload(&begun);
            let (first, last) = match style {
                1 => content.split_at(0),
                _ if self.rng.percent(50) => content.split_at(content.len()),
                _ => content.split_at(content.len() / 2),
            };
            if !first.is_empty() {
                let taken = send(upload.request("PATCH").body(first), 202)?;
                upload = self.repository.upload(&taken);
            }
            send(upload.final_put(digest.as_str()).body(last), 201)?;
        }
        self.record.blob(&digest, content).settle(true);
        self.record.acknowledged += 1;
        Ok(())
    }

    fn any_tag(&mut self) -> String {
        format!("tag-{}", self.rng.below(TAGS))
    }

    /// Pushes a manifest from the model under a random tag.
    fn put_manifest(&mut self, digest: &Digest) -> Result<(), StepError> {
        let tag = self.any_tag();
        self.record.tag(&tag).or(Some(digest.clone()));
        let Some(manifest) = self.record.manifests.get_mut(digest) else {
            return Ok(());
        };
        manifest.exists.or(true);
        let request = self.repository.request("PUT", &format!("manifests/{tag}"));
        let request = request.header("content-type", &manifest.document.media_type);
        send(request.body(manifest.document.bytes()), 201)?;
        manifest.exists.settle(true);
        self.record.tag(&tag).settle(Some(digest.clone()));
        self.record.acknowledged += 1;
        Ok(())
    }

    fn retag(&mut self) -> Result<(), StepError> {
        let present = self.record.present();
        match self.rng.pick(&present) {
            Some(digest) => self.put_manifest(digest),
            None => Ok(()),
        }
    }

    fn delete_tag(&mut self) -> Result<(), StepError> {
        let set = self.record.known_tags();
        let Some((tag, _)) = self.rng.pick(&set) else {
            return Ok(());
        };
        self.record.tag(tag).or(None);
        let path = format!("manifests/{tag}");
        send(self.repository.request("DELETE", &path), 202)?;
        self.record.tag(tag).settle(None);
        self.record.acknowledged += 1;
        Ok(())
    }

    fn delete_manifest(&mut self) -> Result<(), StepError> {
        let present = self.record.present();
        let Some(digest) = self.rng.pick(&present) else {
            return Ok(());
        };
        let tags: Vec<_> = self.record.known_tags();
        let tags = tags.iter().filter(|(_, target)| target == digest);
        for (tag, _) in tags.clone() {
            self.record.tag(tag).or(None);
        }
        if let Some(manifest) = self.record.manifests.get_mut(digest) {
            manifest.exists.or(false);
        }
        let path = format!("manifests/{digest}");
        send(self.repository.request("DELETE", &path), 202)?;
        for (tag, _) in tags {
            self.record.tag(tag).settle(None);
        }
        if let Some(manifest) = self.record.manifests.get_mut(digest) {
            manifest.exists.settle(false);
        }
        self.record.acknowledged += 1;
        Ok(())
    }

    fn delete_blob(&mut self) -> Result<(), StepError> {
        let free = self.record.unreferenced();
        let Some(digest) = self.rng.pick(&free) else {
            return Ok(());
        };
        let Some(blob) = self.record.blobs.get_mut(digest) else {
            return Ok(());
        };
        blob.exists.or(false);
        let path = format!("blobs/{digest}");
        send(self.repository.request("DELETE", &path), 202)?;
        blob.exists.settle(false);
        self.record.acknowledged += 1;
        Ok(())
    }

    /// Starts, continues or cancels an upload.
    fn upload(&mut self) -> Result<(), StepError> {
        if self.record.uploads.len() < UPLOADS_MAX {
            let begun = send(self.repository.request("POST", "blobs/uploads/"), 202)?;
            let upload = self.repository.upload(&begun);
            let length = 4_000 + self.rng.below(200_000);
            let content = fixture::random(self.record.serial(), length);
            self.record.uploads.push(OpenUpload {
                upload,
                content,
                acknowledged: 0,
                sent: 0,
                ending: None,
            });
            self.record.acknowledged += 1;
            return Ok(());
        }
        let which = self.rng.below(self.record.uploads.len());
        if self.rng.percent(10) {
            self.cancel(which)
        } else {
            self.continue_upload(which)
        }
    }

    fn cancel(&mut self, which: usize) -> Result<(), StepError> {
        let open = &mut self.record.uploads[which];
        open.ending = Some(Ending::Cancel);
        send(open.upload.request("DELETE"), 204)?;
        let cancelled = self.record.uploads.remove(which);
        self.record.cancelled.push(cancelled.upload);
        self.record.acknowledged += 1;
        Ok(())
    }

    /// Sends the next chunk, or completes the upload.
    fn continue_upload(&mut self, which: usize) -> Result<(), StepError> {
        let open = &mut self.record.uploads[which];
        let (begin, total) = (open.acknowledged, open.content.len());
        if begin < total {
            let end = total.min(begin + total.div_ceil(PARTS));
            open.sent = end;
            let request = open.upload.request("PATCH");
            let request = request.header("content-range", &format!("{begin}-{}", end - 1));
            let taken = send(request.body(&open.content[begin..end]), 202)?;
            open.upload = self.repository.upload(&taken);
            open.acknowledged = end;
            self.record.acknowledged += 1;
            return Ok(());
        }
        open.ending = Some(Ending::Commit);
        let digest = fixture::digest(&open.content);
        let content = open.content.clone();
        let request = open.upload.final_put(digest.as_str());
        self.record.blob(&digest, &content).or(true);
        send(request.body(Vec::new()), 201)?;
        self.record.uploads.remove(which);
        self.record.blob(&digest, &content).settle(true);
        self.record.acknowledged += 1;
        Ok(())
    }
}
