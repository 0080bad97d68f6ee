//! Asks the receiver's pull gate about the images of an import.

use std::collections::BTreeSet;

use futures::{StreamExt, TryStreamExt, stream};
use roadstead_proto::digest_tag::cosign_subject;
use roadstead_proto::{Digest, RepositoryName};
use tokio::sync::OnceCell;

use super::images::{Image, Manifests};
use super::limits::LOOKUPS_MAX;
use super::{Error, printable, unthrottled};
use crate::base::remote_registry::sites::Question;
use crate::base::remote_registry::{Client, declared_sizes};

/// The gate of one repository.
pub(super) struct Gate<'a> {
    client: &'a Client,
    manifests: &'a Manifests,
    name: RepositoryName,
    has_rules: OnceCell<bool>,
}

impl<'a> Gate<'a> {
    pub(super) fn new(client: &'a Client, manifests: &'a Manifests, name: RepositoryName) -> Self {
        Self {
            client,
            manifests,
            name,
            has_rules: OnceCell::new(),
        }
    }

    async fn ask(&self, question: Question, digest: &Digest) -> Result<Option<String>, Error> {
        let send = |question: Question| {
            unthrottled(move || self.client.ask_gate(question, &self.name, digest))
        };
        let rules = || async { send(Question::Rules).await.map(|it| it.is_some()) };
        if !*self.has_rules.get_or_try_init(rules).await? {
            return Ok(None);
        }
        Ok(send(question).await?)
    }

    /// Fails if a block list names a manifest or blob of the image or its attachments.
    pub(super) async fn check_unblocked(&self, image: &Image) -> Result<(), Error> {
        let mut digests = BTreeSet::new();
        for step in &image.steps {
            digests.insert(&step.digest);
            if let Some(document) = self.manifests.get(&step.digest) {
                digests.extend(declared_sizes(&document.manifest).map(|it| it.0));
            }
        }
        let answers = stream::iter(digests).map(|it| self.ask(Question::Blocked, it));
        let mut answers = answers.buffered(LOOKUPS_MAX);
        while let Some(answer) = answers.try_next().await? {
            if let Some(reason) = answer {
                return Err(Error::Image(reason));
            }
        }
        Ok(())
    }

    /// Returns why clients cannot pull an imported image. In a dry run the registry has not seen
    /// the attachments, so it is asked only about an image that has none and is none.
    pub(super) async fn stop(&self, image: &Image, is_dry_run: bool) -> Option<String> {
        let (root, document) = (&image.root, self.manifests.get(&image.root.digest)?);
        let by_tag = root.tag.as_ref().and_then(|it| cosign_subject(it.as_str()));
        let is_attached = by_tag.is_some() || document.manifest.subject.is_some();
        if is_dry_run && (is_attached || image.attachments > 0) {
            return None;
        }
        let answer = self.ask(Question::Stopped, &root.digest).await;
        let answer = answer.unwrap_or_else(|error| Some(format!("unknown: {error}")));
        answer.as_deref().map(printable)
    }
}
