//! Copies what differs in one repository.
//!
//! `--prune` and `--check` recognize an imported image by its origin time. That time is recorded
//! before the tag is written, so that an interruption leaves no tag which they would overlook.

use std::cell::RefCell;
use std::collections::HashMap;

use futures::{StreamExt, TryStreamExt, stream};
use roadstead_client::error::CliError;
use roadstead_proto::{Reference, RepositoryName};
use roadstead_remote::Client;
use roadstead_replication::copy::copier::{Copier, Error, Outcome, Pair};

use super::{Run, Writer};
use crate::comparison::{Comparison, Difference, State};
use crate::limits::COPIES_MAX;
use crate::source::Source;

struct Transfer<'a> {
    client: &'a Client,
    copier: Copier<'a>,
    pair: Pair,
    listed: &'a Comparison<'a>,
    failures: RefCell<HashMap<String, Error>>,
}

impl Transfer<'_> {
    fn fail(&self, difference: &Difference, error: Error) {
        let image = difference.image(&self.pair.target);
        self.failures.borrow_mut().insert(image, error);
    }

    /// Copies an image without its tag. Returns `None` if retention here has removed that tag.
    async fn without_tag(&self, difference: &Difference) -> Result<Option<Outcome>, Error> {
        let digest = &difference.digest;
        if let (State::Missing, Reference::Tag(tag)) = (&difference.state, &difference.reference) {
            let name = &self.pair.target;
            let tagged = self.listed.harbor.tags.get(tag);
            let pushed = tagged.map(|tagged| tagged.pushed_at_unix_ms);
            if self.client.has_expired(name, tag, digest, pushed).await? {
                return Ok(None);
            }
        }
        let reference = Reference::Digest(digest.clone());
        self.copier.copy(&self.pair, &reference).await.map(Some)
    }
}

/// Returns the bytes that a copy transferred, or `None` if it changed nothing.
fn transferred(outcome: &Outcome) -> Option<u64> {
    match outcome {
        Outcome::Copied { bytes } | Outcome::Repaired { bytes } => Some(*bytes),
        _ => None,
    }
}

impl Run<'_> {
    /// Returns the failures by image.
    pub(super) async fn copy(
        &self,
        writer: &Writer<'_>,
        name: &RepositoryName,
        listed: &Comparison<'_>,
        differences: &[Difference],
    ) -> Result<HashMap<String, Error>, CliError> {
        let source = Source {
            client: self.source,
            listed,
        };
        let transfer = Transfer {
            client: writer.client,
            copier: writer.copier.with_source(&source),
            pair: Pair {
                source: name.clone(),
                target: name.clone(),
                tags: Some(listed.harbor.tags.keys().cloned().collect()),
            },
            listed,
            failures: RefCell::default(),
        };
        let images = differences.chunk_by(|one, other| one.digest == other.digest);
        let each = |image| Box::pin(self.copy_image(&transfer, image));
        let images = stream::iter(images).map(Ok);
        images.try_for_each_concurrent(COPIES_MAX / 4, each).await?;
        Ok(transfer.failures.take())
    }

    /// The tags of one image take turns, so that its blobs are transferred once.
    async fn copy_image(
        &self,
        transfer: &Transfer<'_>,
        differences: &[Difference],
    ) -> Result<(), CliError> {
        let _permit = self.copies.acquire().await;
        let mut is_recorded = false;
        for difference in differences {
            let is_new = matches!(difference.state, State::Missing | State::Moved(_));
            if is_new && !is_recorded && !transfer.listed.here.has_imported(&difference.digest) {
                is_recorded = Box::pin(self.copy_with_origin(transfer, difference)).await?;
                if !is_recorded {
                    continue;
                }
                if matches!(difference.reference, Reference::Digest(_)) {
                    self.findings.borrow_mut().written += 1;
                    continue;
                }
            }
            Box::pin(self.copy_rest(transfer, difference)).await?;
        }
        Ok(())
    }

    /// Returns whether the image and its origin time are here now.
    async fn copy_with_origin(
        &self,
        transfer: &Transfer<'_>,
        difference: &Difference,
    ) -> Result<bool, CliError> {
        let step = async || transfer.without_tag(difference).await;
        let outcome = self.persist(step).await?;
        let Ok(Some(outcome)) = outcome.map_err(|error| transfer.fail(difference, error)) else {
            return Ok(false);
        };
        self.findings.borrow_mut().copied_bytes += transferred(&outcome).unwrap_or(0);
        let times = transfer.listed.harbor.image_times(&difference.digest);
        self.target.set_times(&transfer.pair.target, &times).await?;
        Ok(true)
    }

    /// Writes a tag, or the parts that an image lacks.
    async fn copy_rest(
        &self,
        transfer: &Transfer<'_>,
        difference: &Difference,
    ) -> Result<(), CliError> {
        let copier = match difference.state {
            State::Incomplete(..) => transfer.copier.checking_blobs(),
            _ => transfer.copier.clone(),
        };
        for reference in difference.work() {
            let step = async || copier.copy(&transfer.pair, &reference).await;
            let outcome = self.persist(step).await?;
            match outcome.map(|outcome| transferred(&outcome)) {
                Ok(Some(bytes)) => {
                    let mut findings = self.findings.borrow_mut();
                    findings.written += 1;
                    findings.copied_bytes += bytes;
                }
                Ok(None) => {}
                Err(error) => transfer.fail(difference, error),
            }
        }
        Ok(())
    }
}
