//! Pushes the images of a bundle.
//!
//! Each step compares the bundle with the registry and writes only the difference, so repeating an
//! import continues it.

use std::collections::BTreeMap;
use std::rc::Rc;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use indicatif::ProgressBar;
use roadstead_proto::digest_tag::{cosign_subject, lists_signatures};
use roadstead_proto::{Digest, Reference, RepositoryName};
use serde::Serialize;

use super::contents::Entry;
use super::gate::Gate;
use super::images::Image;
use super::limits::TRANSFERS_MAX;
use super::uploads::{Totals, Uploads};
use super::{Bundle, Error, Row, Signature, Status, printable, unthrottled};
use crate::base::image::{Signatures, Update};
use crate::base::remote_registry::sites::TagTimes;
use crate::base::remote_registry::{Client, Document, Error as RemoteError, Head, optional};

/// How to import.
#[derive(Debug)]
pub(crate) struct Import {
    pub(crate) prefix: Option<RepositoryName>,
    /// Whether the bundle's tags also replace newer ones and those that retention removed.
    pub(crate) is_forced: bool,
    pub(crate) is_dry_run: bool,
}

impl Import {
    pub(super) fn target(&self, repository: &str) -> Result<RepositoryName, Error> {
        let name = match &self.prefix {
            Some(prefix) => format!("{prefix}/{repository}").parse::<RepositoryName>(),
            None => repository.parse(),
        };
        name.map_err(|error| Error::Usage(format!("with --prefix: {error}")))
    }
}

#[derive(Debug, Serialize)]
pub(crate) struct Imported {
    pub(crate) is_dry_run: bool,
    pub(crate) signature: Signature,
    pub(crate) images: Vec<Row>,
    #[serde(flatten)]
    pub(crate) totals: Totals,
    pub(crate) warnings: Vec<String>,
}

/// Images that cannot be imported are reported, and their tags stay as they are.
pub(crate) async fn import(
    client: &Client,
    bundle: Bundle,
    options: &Import,
    progress: &ProgressBar,
) -> Result<Imported, Error> {
    // A cache can mount only the blobs that it has.
    let client = &client.stored();
    let mut repositories = BTreeMap::<_, Vec<_>>::new();
    for image in &bundle.images {
        let target = options.target(image.root.repository.as_str())?;
        repositories.entry(target).or_default().push(image);
    }
    let uploads = Uploads::new(client, &bundle, options, progress);
    // The images of one repository share manifests, so they are imported one at a time.
    let imports = stream::iter(repositories).map(|(name, images)| {
        let importer = Importer {
            client,
            bundle: &bundle,
            options,
            uploads: &uploads,
            gate: Gate::new(client, &bundle.manifests, name.clone()),
            name,
        };
        importer.run(images)
    });
    let mut images: Vec<_> = imports.buffer_unordered(TRANSFERS_MAX).try_concat().await?;
    let totals = uploads.into_totals();
    images.extend(bundle.rejected);
    images.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(Imported {
        is_dry_run: options.is_dry_run,
        signature: bundle.signature,
        images,
        totals,
        warnings: bundle.warnings,
    })
}

/// What one step has to do.
#[derive(Default)]
struct Plan {
    put: Option<(Reference, Rc<Document>, Option<TagTimes>)>,
    /// The config of a manifest with merged signatures.
    config: Option<(Digest, Bytes)>,
    /// Whether the registry has the manifest, but has lost a blob.
    is_damaged: bool,
    /// Why the tag is not set.
    withheld: Option<Status>,
}

/// Imports into one repository.
struct Importer<'a> {
    client: &'a Client,
    bundle: &'a Bundle,
    options: &'a Import,
    uploads: &'a Uploads<'a>,
    gate: Gate<'a>,
    name: RepositoryName,
}

impl Importer<'_> {
    async fn run(self, mut images: Vec<&Image>) -> Result<Vec<Row>, Error> {
        images.sort_by_key(|it| it.root.tag_time);
        let mut rows = Vec::new();
        for image in images {
            let (result, unstored) = match Box::pin(self.import(image)).await {
                Ok((status, unstored)) => (Ok(status), unstored),
                Err(error) => (Err(error.into_reason(self.client).await?), None),
            };
            let root = Entry::new(&self.name, image.root.tag.clone(), &image.root.digest);
            let mut row = Row::new(&root.name(), Some(&root.digest), result);
            if let Some(reason) = unstored {
                row.reason = Some(printable(&reason));
            } else if row.status == Status::Imported {
                row.pull = Box::pin(self.gate.stop(image, self.options.is_dry_run)).await;
            }
            if self.options.is_dry_run {
                row = row.lacking(&image.absent);
            }
            rows.push(row);
        }
        Ok(rows)
    }

    async fn resolve(&self, reference: &Reference) -> Result<Option<Head>, Error> {
        match optional(unthrottled(|| self.client.resolve_target(&self.name, reference)).await) {
            // The response to `HEAD` does not say which permission is missing.
            Err(error) if error.is_denied() => self.check_push().await.and(Err(error.into())),
            head => Ok(head?),
        }
    }

    async fn check_push(&self) -> Result<(), Error> {
        Ok(unthrottled(|| self.client.check_push(&self.name)).await?)
    }

    /// Also returns why the image of a kept tag is not stored, if it is not.
    async fn import(&self, image: &Image) -> Result<(Status, Option<String>), Error> {
        let withheld = self.plan(&image.root).await?.withheld;
        if let Some(status) = withheld.filter(|it| *it != Status::Kept) {
            return Ok((status, None));
        }
        for digest in self.bundle.lost_manifests(image) {
            if self
                .resolve(&Reference::Digest(digest.clone()))
                .await?
                .is_none()
            {
                return Err(Error::Image(format!(
                    "the layout lacks the manifest {digest}"
                )));
            }
        }
        let (mut steps, mut blobs) = (Vec::new(), BTreeMap::new());
        for step in &image.steps {
            let plan = self.plan(step).await?;
            if plan.put.is_some() || plan.is_damaged {
                for (digest, blob) in self.document(step)?.blobs() {
                    let is_optional = blobs.entry(digest).or_insert(true);
                    *is_optional &= blob.is_optional;
                }
                steps.push(step);
            }
        }
        if steps.is_empty() {
            return Ok((withheld.unwrap_or(Status::Unchanged), None));
        }
        self.check_push().await?;
        let transfers = async {
            self.gate.check_unblocked(image).await?;
            self.uploads.find(&self.name, blobs).await
        };
        let transfers = match transfers.await {
            // No tag depends on an image that the registry has replaced.
            Err(Error::Image(reason)) if withheld.is_some() => {
                return Ok((Status::Kept, Some(reason)));
            }
            transfers => transfers?,
        };
        self.uploads.transfer(&self.name, transfers).await?;
        if self.options.is_dry_run {
            return Ok((withheld.unwrap_or(Status::Imported), None));
        }
        let mut withheld = withheld;
        for step in steps {
            // The registry may have changed during the uploads.
            let plan = self.plan(step).await?;
            if let Some((digest, config)) = &plan.config {
                unthrottled(|| self.upload(digest, config.clone())).await?;
            }
            if let Some((reference, document, times)) = &plan.put {
                unthrottled(|| {
                    self.client
                        .put_copy(&self.name, reference, document, *times)
                })
                .await?;
            }
            if *step == image.root {
                withheld = plan.withheld;
            }
        }
        Ok((withheld.unwrap_or(Status::Imported), None))
    }

    async fn upload(&self, digest: &Digest, content: Bytes) -> Result<(), RemoteError> {
        let Some(url) = self.client.begin_upload(&self.name, digest, None).await? else {
            return Ok(());
        };
        let size = content.len() as u64;
        let chunks = stream::iter([Ok::<_, RemoteError>(content)]).boxed();
        self.client
            .upload(&self.name, url, digest, size, chunks)
            .await
    }

    fn document(&self, step: &Entry) -> Result<&Rc<Document>, Error> {
        let document = self.bundle.manifests.get(&step.digest);
        document.ok_or_else(|| Error::Image(format!("the layout lacks {}", step.digest)))
    }

    async fn plan_manifest(&self, step: &Entry) -> Result<Plan, Error> {
        let (reference, document) = (Reference::Digest(step.digest.clone()), self.document(step)?);
        let head = self.resolve(&reference).await?;
        // A copy's manifests must not count as newly pushed.
        let times = self.bundle.contents.as_ref().map(|_| TagTimes::FORCED);
        Ok(Plan {
            put: head
                .is_none()
                .then(|| (reference, Rc::clone(document), times)),
            is_damaged: head.as_ref().is_some_and(Head::is_damaged),
            ..Plan::default()
        })
    }

    async fn plan(&self, step: &Entry) -> Result<Plan, Error> {
        let Some(tag) = &step.tag else {
            return self.plan_manifest(step).await;
        };
        let (reference, is_forced) = (Reference::Tag(tag.clone()), self.options.is_forced);
        let mut document = Rc::clone(self.document(step)?);
        let mut times = step.tag_time.map(|time| TagTimes {
            tag: if is_forced { u64::MAX } else { time },
            push: step.push_time,
        });
        let withhold = |status| Plan {
            withheld: Some(status),
            ..Plan::default()
        };
        let mut config = None;
        let is_cosign = cosign_subject(tag.as_str()).is_some();
        match self.resolve(&reference).await? {
            None if times.is_some() && !is_forced && !is_cosign => {
                let (name, digest) = (&self.name, &step.digest);
                if unthrottled(|| self.client.has_expired(name, tag, digest, step.push_time))
                    .await?
                {
                    return Ok(withhold(Status::Expired));
                }
            }
            None => {}
            Some(head) if head.digest == step.digest => {
                // Without its later time, the tag could lose to a bundle from in between.
                let state = head.state.as_deref().filter(|it| it.stores_push_time);
                let is_repushed = state.is_some_and(|it| step.push_time > it.push_time);
                return Ok(Plan {
                    put: is_repushed.then_some((reference, document, times)),
                    is_damaged: head.is_damaged(),
                    ..Plan::default()
                });
            }
            Some(head) if self.bundle.originals.get(&step.digest) == Some(&head.digest) => {
                return Ok(withhold(Status::Unchanged));
            }
            Some(head) => {
                let theirs = (head.tag_time, &head.digest);
                if lists_signatures(tag.as_str()) {
                    let existing =
                        unthrottled(|| self.client.manifest(&self.name, &reference)).await?;
                    match Update::of(&existing, &document, &Signatures::default())? {
                        Update::Either | Update::Keep => return Ok(Plan::default()),
                        Update::Replace => {}
                        Update::Merge(merged) => {
                            document = Rc::new(merged.document);
                            config = Some((merged.config_digest, merged.config));
                        }
                    }
                    times = None;
                } else if times.is_some_and(|it| theirs > (Some(it.tag), &step.digest)) {
                    // Deployments may pin the digest, and later increments may omit its blobs.
                    return Ok(Plan {
                        withheld: Some(Status::Kept),
                        ..self.plan_manifest(step).await?
                    });
                }
                if head.state.is_some_and(|it| it.is_immutable) {
                    let reason = format!("the tag {tag} is immutable, and has another image");
                    return Err(Error::Image(reason));
                }
            }
        }
        Ok(Plan {
            put: Some((reference, document, times)),
            config,
            ..Plan::default()
        })
    }
}
