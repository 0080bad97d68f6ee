//! A client that is the only writer to its repository, and so knows exactly what it must contain.
//!
//! Each image has a unique tag and manifest that are never reused, so an abandoned request that
//! takes effect late cannot change another image.

use std::sync::atomic::Ordering;

use roadstead_proto::Digest;
use roadstead_tests::fixture::{self, CONFIG, Document, LAYER};
use roadstead_tests::{Response, Rng};
use serde_json::json;

use super::caller::{Caller, Common, Violation, count};

/// The number of layers that many images share across all repositories.
const SHARED: usize = 4;
/// The image count at which deletes become more likely than pushes.
const IMAGES: usize = 12;

/// An image whose push was acknowledged.
#[derive(Debug)]
pub(super) struct Image {
    pub(super) document: Document,
    pub(super) digest: Digest,
    /// `None` once the tag has been deleted.
    pub(super) tag: Option<String>,
    pub(super) blobs: Vec<Vec<u8>>,
    // Whether no earlier attempt of the push can still take effect.
    is_settled: bool,
}

/// A client that pushes, pulls and deletes images in its own repository.
#[derive(Debug)]
pub(super) struct Owner<'a> {
    pub(super) caller: Caller<'a>,
    pub(super) repository: String,
    pub(super) images: Vec<Image>,
    /// Digests of deleted manifests that must not reappear.
    pub(super) deleted: Vec<Digest>,
    number: u64,
    pushed: u64,
    rng: Rng,
}

impl<'a> Owner<'a> {
    pub(super) fn new(common: &'a Common, number: usize, rng: Rng) -> Self {
        Self {
            caller: Caller::new(common, number),
            repository: format!("owned/{number}"),
            images: Vec::new(),
            deleted: Vec::new(),
            number: number as u64,
            pushed: 0,
            rng,
        }
    }

    /// Runs until the faults end or a violation is found.
    pub(super) fn work(&mut self) -> Result<(), Violation> {
        let common = self.caller.common;
        while !common.is_over() && !common.has_failed.load(Ordering::Acquire) {
            self.step()?;
        }
        Ok(())
    }

    fn step(&mut self) -> Result<(), Violation> {
        let images = self.images.len();
        let pushing = if images < IMAGES { 45 } else { 15 };
        let choice = self.rng.below(100);
        if images == 0 || choice < pushing {
            return self.push_image();
        }
        let which = self.rng.below(images);
        if choice < 80 {
            count(&self.caller.common.counts.pulled);
            return self.pull(which);
        }
        count(&self.caller.common.counts.deleted);
        if choice < 87 {
            self.delete_tag(which)
        } else {
            self.delete(which)
        }
    }

    pub(super) fn push_image(&mut self) -> Result<(), Violation> {
        self.pushed += 1;
        let seed = (self.number << 32) + self.pushed;
        let config = format!(r#"{{"architecture":"amd64","os":"linux","seed":{seed}}}"#);
        let layer = match self.rng.below(10) {
            0..4 => fixture::random(self.rng.below(SHARED) as u64, 3_000),
            4..7 => fixture::random(seed, 2_000),
            _ => fixture::random(seed, 60_000 + self.rng.below(150_000)),
        };
        let blobs = vec![config.into_bytes(), layer];
        let document = fixture::image(
            &fixture::descriptor(CONFIG, &blobs[0]),
            &[fixture::descriptor(LAYER, &blobs[1])],
        )
        // The layer may be shared, so also make the manifest unique to its owner.
        .with("annotations", json!({ "owner": self.repository }));
        let tag = format!("t{}", self.pushed);
        let is_settled = self
            .caller
            .push_image(&self.repository, &tag, &document, &blobs)?;
        count(&self.caller.common.counts.pushed);
        self.images.push(Image {
            digest: document.digest(),
            document,
            tag: Some(tag),
            blobs,
            is_settled,
        });
        Ok(())
    }

    /// Pulls an image, by tag or by digest.
    fn pull(&mut self, which: usize) -> Result<(), Violation> {
        let image = &self.images[which];
        let by_tag = image.tag.clone().filter(|_| self.rng.percent(50));
        let reference = by_tag.unwrap_or_else(|| image.digest.to_string());
        let (expected, blobs) = (image.document.bytes(), image.blobs.clone());
        self.get(&format!("manifests/{reference}"), &expected)?;
        for content in blobs {
            self.get(&format!("blobs/{}", fixture::digest(&content)), &content)?;
        }
        Ok(())
    }

    fn get(&mut self, path: &str, expected: &[u8]) -> Result<(), Violation> {
        let repository = &self.repository;
        let got = self.caller.send_with_retries(
            repository,
            &format!("GET {path}"),
            |client| client.repository(repository).request("GET", path),
            |status, _| status == 200,
        )?;
        if got.response.body == expected {
            return Ok(());
        }
        let message = format!("{path} has other bytes: {}", got.response);
        Err(self.caller.violation(repository, &message))
    }

    fn request_manifest(
        &mut self,
        method: &str,
        reference: &str,
        is_expected: impl Fn(u16, bool) -> bool,
    ) -> Result<Response, Violation> {
        let repository = &self.repository;
        let path = format!("manifests/{reference}");
        let result = self.caller.send_with_retries(
            repository,
            &format!("{method} {path}"),
            |client| client.repository(repository).request(method, &path),
            is_expected,
        )?;
        Ok(result.response)
    }

    fn delete_tag(&mut self, which: usize) -> Result<(), Violation> {
        let Some(tag) = self.images[which].tag.take() else {
            return Ok(());
        };
        let is_settled = self.images[which].is_settled;
        self.request_manifest("DELETE", &tag, |status, is_first| {
            status == 202 || status == 404 && !is_first
        })?;
        self.request_manifest("GET", &tag, |status, _| {
            status == 404 || status == 200 && !is_settled
        })?;
        Ok(())
    }

    fn delete(&mut self, which: usize) -> Result<(), Violation> {
        let Image {
            digest, is_settled, ..
        } = self.images.swap_remove(which);
        self.request_manifest("DELETE", digest.as_str(), |status, is_first| {
            status == 202 || status == 404 && !is_first
        })?;
        self.request_manifest("GET", digest.as_str(), |status, _| {
            status == 404 || status == 200 && !is_settled
        })?;
        if is_settled {
            self.deleted.push(digest);
        }
        Ok(())
    }
}
