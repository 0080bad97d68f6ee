//! Asks the receiver's pull gate about the images of an import.

use std::cell::Cell;
use std::collections::{BTreeSet, HashMap};
use std::rc::Rc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures::{StreamExt, TryStreamExt, stream};
use roadstead_gate::signatures::{
    ENVELOPE_BYTES_MAX, Format, OFFERED_MAX, format_of, signature_tag,
};
use roadstead_proto::digest_tag::cosign_subject;
use roadstead_proto::{Digest, RepositoryName, Tag};
use roadstead_remote::sites::{Offer, OfferedSignature, Question};
use roadstead_remote::{Client, Document, declared_sizes};
use tokio::sync::OnceCell;

use super::uploads::Uploads;
use crate::layout::digest_tags::is_attachment;
use crate::layout::images::{Image, Manifests};
use crate::limits::{LOOKUPS_MAX, OFFERED_BYTES_MAX};
use crate::{Error, printable, unthrottled};

const CONFIG_TYPES: [&str; 2] = [
    "application/vnd.oci.image.config.v1+json",
    "application/vnd.docker.container.image.v1+json",
];

/// Returns whether an answer of the gate is more than a pending scan.
pub(crate) fn is_refusal(answer: &str) -> bool {
    !answer.starts_with("waiting")
}

/// Returns whether a manifest has the form of a scanner's database: one file that does not run.
pub(crate) fn may_be_database(document: &Document) -> bool {
    let kind = document.manifest.artifact_type.as_deref();
    document.manifest.layers().len() == 1 && !CONFIG_TYPES.contains(&kind.unwrap_or_default())
}

/// The attachments that an import leaves out or rewrites, by their digest in the bundle.
pub(crate) type Substitutes = HashMap<Digest, Option<Rc<Document>>>;

/// The gate of one repository.
pub(crate) struct Gate<'a> {
    client: &'a Client,
    manifests: &'a Manifests,
    uploads: &'a Uploads<'a>,
    name: RepositoryName,
    has_rules: OnceCell<bool>,
    /// Whether a dry run would have imported a scanner's database. All repositories share it.
    expects_database: &'a Cell<bool>,
}

impl<'a> Gate<'a> {
    pub(crate) fn new(
        client: &'a Client,
        manifests: &'a Manifests,
        uploads: &'a Uploads<'a>,
        name: RepositoryName,
        expects_database: &'a Cell<bool>,
    ) -> Self {
        Self {
            client,
            manifests,
            uploads,
            name,
            has_rules: OnceCell::new(),
            expects_database,
        }
    }

    async fn has_rules(&self, digest: &Digest) -> Result<bool, Error> {
        let ask = || self.client.ask_gate(Question::Rules, &self.name, digest);
        let rules = || async { unthrottled(ask).await.map(|it| it.is_some()) };
        Ok(*self.has_rules.get_or_try_init(rules).await?)
    }

    async fn ask(&self, question: Question, digest: &Digest) -> Result<Option<String>, Error> {
        if !self.has_rules(digest).await? {
            return Ok(None);
        }
        Ok(unthrottled(|| self.client.ask_gate(question, &self.name, digest)).await?)
    }

    /// Fails if a block list names a manifest or blob of the image or its attachments.
    pub(crate) async fn check_unblocked(&self, image: &Image) -> Result<(), Error> {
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

    /// Returns why clients cannot pull an image that the registry has.
    pub(crate) async fn stop(&self, image: &Image) -> Option<String> {
        shown(self.ask(Question::Stopped, &image.root.digest).await)
    }

    /// Records whether a tag that a dry run would have set gives the scanners a new database.
    pub(crate) async fn foresee_database(&self, image: &Image) -> Result<(), Error> {
        let root = &image.root;
        if let Some(tag) = &root.tag
            && let Some(document) = self.manifests.get(&root.digest)
            && may_be_database(document)
        {
            let ask = || {
                self.client
                    .ask_gate(Question::Databases, &self.name, &root.digest)
            };
            let tags = unthrottled(ask).await?.unwrap_or_default();
            if tags.split(',').any(|mirrored| mirrored == tag.as_str()) {
                self.expects_database.set(true);
            }
        }
        Ok(())
    }

    /// Returns why the gate's admission of an image is not final.
    pub(crate) async fn pending_scan(
        &self,
        image: &Image,
        is_dry_run: bool,
    ) -> Result<Option<String>, Error> {
        if is_attachment(&image.root) {
            return Ok(None);
        }
        let question = match self.expects_database.get() {
            true => Question::UnscannedAfterUpdate,
            false => Question::Unscanned,
        };
        let answer = self.ask(question, &image.root.digest).await?;
        // The registry cannot tell a chart from an image before it is stored.
        if answer.is_some()
            && is_dry_run
            && !self.offer(image, &Substitutes::new()).await?.is_runnable
        {
            return Ok(None);
        }
        Ok(answer.as_deref().map(printable))
    }

    /// Returns why clients could not pull an image after its import. An attachment is not judged,
    /// because the gate would have to read all of it.
    pub(crate) async fn forecast(
        &self,
        image: &Image,
        substitutes: impl Future<Output = Result<Substitutes, Error>>,
    ) -> Option<String> {
        let (root, document) = (&image.root, self.manifests.get(&image.root.digest)?);
        let answer = async {
            let is_attached = is_attachment(root) || document.manifest.subject.is_some();
            if is_attached || !self.has_rules(&root.digest).await? {
                return Ok(None);
            }
            let offer = self.offer(image, &substitutes.await?).await?;
            Ok(unthrottled(|| self.client.offer(&self.name, &root.digest, &offer)).await?)
        };
        shown(answer.await)
    }

    async fn offer(&self, image: &Image, substitutes: &Substitutes) -> Result<Offer, Error> {
        let (digest, mut bytes) = (&image.root.digest, 0);
        let mut offer = Offer {
            is_runnable: false,
            signatures: Vec::new(),
        };
        for step in &image.steps {
            let document = match substitutes.get(&step.digest) {
                Some(substitute) => substitute.as_ref(),
                None => self.manifests.get(&step.digest),
            };
            let Some(manifest) = document.map(|it| &it.manifest) else {
                continue;
            };
            let kind = manifest.artifact_type.as_deref().unwrap_or_default();
            let format = match (step.tag.as_ref().map(Tag::as_str), &manifest.subject) {
                (Some(tag), _) if tag == signature_tag(digest.as_str()) => Some(Format::CosignTag),
                (_, Some(subject)) if subject.digest == *digest => {
                    format_of(kind, |it| manifest.annotations.get(it))
                }
                (tag, subject) => {
                    let is_attached = subject.is_some() || tag.and_then(cosign_subject).is_some();
                    offer.is_runnable |= !is_attached && CONFIG_TYPES.contains(&kind);
                    None
                }
            };
            // cosign appends new signatures.
            for layer in manifest.layers().iter().rev().filter(|_| format.is_some()) {
                if layer.size <= ENVELOPE_BYTES_MAX.min(OFFERED_BYTES_MAX - bytes)
                    && offer.signatures.len() < OFFERED_MAX
                    && let Some(content) = self
                        .uploads
                        .read(&self.name, (&layer.digest, layer.size))
                        .await?
                {
                    bytes += layer.size;
                    offer.signatures.push(OfferedSignature {
                        is_notation: format == Some(Format::Notation),
                        layer: layer.clone(),
                        content: STANDARD.encode(content),
                    });
                }
            }
        }
        Ok(offer)
    }
}

fn shown(answer: Result<Option<String>, Error>) -> Option<String> {
    let answer = answer.unwrap_or_else(|error| Some(format!("unknown: {error}")));
    answer.as_deref().map(printable)
}
