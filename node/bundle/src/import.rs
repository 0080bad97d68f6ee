//! Pushes the images of a bundle.
//!
//! Each step compares the bundle with the registry and writes only the difference, so repeating an
//! import continues it.

mod gate;
mod plan;
mod quotas;
mod shadows;
mod uploads;
mod withdrawn;

use roadstead_cluster::boxed;
use std::cell::Cell;
use std::collections::{BTreeMap, HashMap, HashSet};

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use indicatif::ProgressBar;
use roadstead_proto::{Digest, Reference, RepositoryName};
use roadstead_remote::sites::retention::Fate;
use roadstead_remote::{Blob, Client, Error as RemoteError};
use serde::Serialize;
use tokio::sync::OnceCell;

use self::gate::{Gate, is_refusal, may_be_database};
use self::quotas::{Demand, Ledger};
use self::uploads::{Totals, Transfer, Uploads};
use crate::contents::Entry;
use crate::layout::digest_tags::{is_attachment, is_digest_tag};
use crate::layout::images::Image;
use crate::limits::{LOOKUPS_MAX, REPOSITORIES_MAX};
use crate::retention::{Arrivals, doubt, priority};
use crate::{Bundle, Error, Row, Signature, Status, printable, unthrottled};

const SHORT_LIVED: &str = "retention will remove it at its next run; copy it to another tag with \
                           `roadstead image copy`, or add it to `keep.tags`";

const LEFT_OUT: &str = "a signature or other attachment that was deleted here is left out; \
                       --force --only NAME:TAG imports it";

const UNSCANNED: &str = "its tag is set only after its scan; run the import again then";

/// How to import.
#[derive(Debug)]
pub struct Import {
    pub prefix: Option<RepositoryName>,
    /// Whether the bundle's tags also replace newer ones and those that retention would remove.
    pub is_forced: bool,
    /// Whether an image that the pull gate refuses fails, and gets no tag. A tag that exists, or
    /// that may displace another, also waits for the scan.
    pub requires_pullable: bool,
    pub is_dry_run: bool,
}

impl Import {
    pub(crate) fn target(&self, repository: &str) -> Result<RepositoryName, Error> {
        let name = match &self.prefix {
            Some(prefix) => format!("{prefix}/{repository}").parse::<RepositoryName>(),
            None => repository.parse(),
        };
        name.map_err(|error| Error::Usage(format!("with --prefix: {error}")))
    }
}

#[derive(Debug, Serialize)]
pub struct Imported {
    pub is_dry_run: bool,
    pub signature: Signature,
    pub images: Vec<Row>,
    #[serde(flatten)]
    pub totals: Totals,
    pub warnings: Vec<String>,
}

/// Images that cannot be imported are reported, and their tags stay as they are.
#[boxed(?Send)]
pub async fn import(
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
    let expects_database = &Cell::new(false);
    let importers = stream::iter(repositories).map(|(name, mut images)| {
        let (bundle, uploads) = (&bundle, &uploads);
        async move {
            // A digest precedes its tag, which would leave it nothing to import, unlike in a dry run.
            images.sort_by_key(|image| {
                let root = &image.root;
                (root.tag.is_some(), is_digest_tag(root), priority(root))
            });
            let retention = unthrottled(|| client.retention(&name)).await?;
            Ok::<_, Error>(Importer {
                client,
                bundle,
                options,
                uploads,
                gate: Gate::new(
                    client,
                    &bundle.manifests,
                    uploads,
                    name.clone(),
                    expects_database,
                ),
                arrivals: Arrivals::new(retention, images.iter().map(|it| &it.root)),
                name,
                images,
                may_push: OnceCell::new(),
            })
        }
    });
    let importers = importers.buffered(REPOSITORIES_MAX).try_collect::<Vec<_>>();
    let (recognized, importers) = tokio::join!(client.recognize(), importers);
    recognized?;
    let importers = importers?;
    let excess = Box::pin(over_quota(&importers)).await?;
    let mut images = Box::pin(run_all(&importers, &excess)).await?;
    drop((excess, importers));
    Box::pin(shadows::mark(
        client,
        &mut images,
        options.requires_pullable,
    ))
    .await?;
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

/// Imports the scanners' databases first, because the scan of an image starts when it arrives.
async fn run_all(
    importers: &[Importer<'_>],
    excess: &HashMap<&Entry, String>,
) -> Result<Vec<Row>, Error> {
    let (databases, others): (Vec<_>, Vec<_>) = importers
        .iter()
        .partition(|importer| importer.may_hold_databases());
    let mut rows = Vec::new();
    for group in [databases, others] {
        let imports = stream::iter(group).map(|importer| importer.run(excess));
        let imported: Vec<Row> = imports
            .buffer_unordered(REPOSITORIES_MAX)
            .try_concat()
            .await?;
        rows.extend(imported);
    }
    Ok(rows)
}

/// Returns the images for which a quota has no space, and why.
async fn over_quota<'a>(importers: &[Importer<'a>]) -> Result<HashMap<&'a Entry, String>, Error> {
    let demands = stream::iter(importers).map(Importer::demands);
    let mut demands: Vec<_> = demands.buffered(REPOSITORIES_MAX).try_concat().await?;
    demands.sort_by_key(|(root, is_refused, _)| (*is_refused, priority(root)));
    let mut ledger = Ledger::default();
    let refusal = |(root, _, demand)| Some((root, ledger.admit(demand).err()?));
    Ok(demands.into_iter().filter_map(refusal).collect())
}

/// What became of an image.
struct Outcome {
    status: Status,
    /// Why the image of a kept tag is not stored, that expiry is a guess, or what is left out.
    reason: Option<String>,
    /// The answer of the pull gate, if that kept the tag from moving.
    obstacle: Option<String>,
}

impl From<Status> for Outcome {
    fn from(status: Status) -> Self {
        Self {
            status,
            reason: None,
            obstacle: None,
        }
    }
}

/// The writes that an image needs.
struct Work<'a> {
    steps: Vec<&'a Entry>,
    blobs: BTreeMap<&'a Digest, Blob>,
    transfers: Vec<Transfer<'a>>,
    /// Whether its tag would leave another image.
    moves_tag: bool,
    /// Whether the registry lacks its tag.
    is_new: bool,
    /// Why its tag is not set.
    withheld: Option<Status>,
    /// What is left out.
    reason: Option<String>,
}

/// Imports into one repository.
pub(crate) struct Importer<'a> {
    pub(crate) client: &'a Client,
    pub(crate) bundle: &'a Bundle,
    pub(crate) options: &'a Import,
    pub(crate) name: RepositoryName,
    uploads: &'a Uploads<'a>,
    gate: Gate<'a>,
    pub(crate) arrivals: Arrivals<'a>,
    images: Vec<&'a Image>,
    pub(crate) may_push: OnceCell<()>,
}

impl<'a> Importer<'a> {
    /// Judges by the manifests, because an older registry does not reveal `scanning.databases`.
    fn may_hold_databases(&self) -> bool {
        let mut roots = self.images.iter().map(|image| &image.root);
        roots.all(|root| {
            is_digest_tag(root)
                || self
                    .document(root)
                    .is_ok_and(|document| may_be_database(document))
        })
    }

    /// Predicts the gate's answer. A digest tag passes with the image that contains its manifest.
    async fn forecast(&self, image: &Image) -> Option<String> {
        let is_target = |step: &Entry| step.digest == image.root.digest;
        let mut images = self.images.iter().copied();
        let owner = match is_digest_tag(&image.root) {
            true => images.find(|other| other.steps.iter().any(is_target)),
            false => None,
        };
        let image = owner.unwrap_or(image);
        let substitutes = Box::pin(self.substitutes(image));
        self.gate.forecast(image, substitutes).await
    }

    /// Returns whether each image would be stored without its tag, and what it would add to the quotas.
    async fn demands(&self) -> Result<Vec<(&'a Entry, bool, Demand<'a>)>, Error> {
        let (mut arrivals, mut demands) = (self.arrivals.clone(), Vec::new());
        if !quotas::apply(self.client, &self.name).await? {
            return Ok(demands);
        }
        let mut rest = self.images.as_slice();
        while !rest.is_empty() {
            let images;
            (images, rest) = rest.split_at(self.independent(rest));
            let found = stream::iter(images).map(|it| self.demand(it, arrivals.fate(&it.root)));
            let found: Vec<_> = found.buffered(LOOKUPS_MAX).try_collect().await?;
            for (image, (status, demand)) in images.iter().zip(found) {
                arrivals.record(image, status);
                demands.extend(demand);
            }
        }
        Ok(demands)
    }

    /// Returns the expected status of an image, and its entry in [`Self::demands`] if it needs writes.
    async fn demand(
        &self,
        image: &'a Image,
        fate: Fate,
    ) -> Result<(Status, Option<(&'a Entry, bool, Demand<'a>)>), Error> {
        let work = match Box::pin(self.prepare(image, fate, None)).await {
            Ok(Ok(work)) => work,
            Ok(Err(outcome)) => return Ok((outcome.status, None)),
            Err(error) => {
                error.into_reason(self.client).await?;
                return Ok((Status::Failed, None));
            }
        };
        let size = |(digest, blob): (&'a Digest, Blob)| {
            let size = self.bundle.blobs.get(digest).copied();
            Some((digest, size.or((!blob.is_optional).then_some(blob.size))?))
        };
        let blobs = work.blobs.into_iter().filter_map(size).collect();
        let is_refused = self.options.requires_pullable
            && self
                .forecast(image)
                .await
                .is_some_and(|answer| is_refusal(&answer));
        let demand = Demand::of(self.client, &self.name, blobs).await?;
        let status = work.withheld.unwrap_or(if is_refused {
            Status::Failed
        } else {
            Status::Imported
        });
        Ok((status, Some((&image.root, is_refused, demand))))
    }

    /// Returns how many of the first images can be imported concurrently. Under retention, each image
    /// decides the fate of the next.
    fn independent(&self, images: &[&'a Image]) -> usize {
        let mut manifests = HashSet::new();
        let is_independent = |image: &&&'a Image| {
            let own = HashSet::<&Digest>::from_iter(image.steps.iter().map(|step| &step.digest));
            self.arrivals.retention.rules.is_empty()
                && !is_digest_tag(&image.root)
                && own.into_iter().all(|digest| manifests.insert(digest))
        };
        images.iter().take_while(is_independent).count().max(1)
    }

    async fn run(&self, excess: &HashMap<&Entry, String>) -> Result<Vec<Row>, Error> {
        let (mut arrivals, mut rows) = (self.arrivals.clone(), Vec::new());
        while let rest @ [_, ..] = &self.images[rows.len()..] {
            let images = &rest[..self.independent(rest)];
            let imports = stream::iter(images)
                .map(|image| self.row(image, arrivals.fate(&image.root), excess));
            let imported: Vec<_> = imports.buffered(LOOKUPS_MAX).try_collect().await?;
            for (image, row) in images.iter().zip(imported) {
                arrivals.record(image, row.status);
                // Its slot is reserved, or every older image of the bundle would be stored and scanned.
                if row.reason.as_deref() == Some(UNSCANNED) {
                    arrivals.add(&image.root);
                }
                rows.push(row);
            }
        }
        Ok(rows)
    }

    async fn row(
        &self,
        image: &'a Image,
        fate: Fate,
        excess: &HashMap<&Entry, String>,
    ) -> Result<Row, Error> {
        let imported = self.import(image, fate, excess.get(&image.root));
        let root = Entry::new(&self.name, image.root.tag.clone(), &image.root.digest);
        let row = |result| Row::new(&root.name(), Some(&root.digest), result);
        let mut row = match Box::pin(imported).await {
            Ok(outcome) => Box::pin(self.describe(image, row(Ok(outcome.status)), outcome)).await,
            Err(error) => row(Err(error.into_reason(self.client).await?)),
        };
        if self.options.is_forced
            && fate == Fate::Removed
            && row.status == Status::Imported
            && !self.is_protected(&image.root).await.unwrap_or(false)
        {
            row.reason = Some(SHORT_LIVED.to_owned());
        }
        Ok(row)
    }

    /// Adds what the pull gate says.
    async fn describe(&self, image: &Image, mut row: Row, outcome: Outcome) -> Row {
        row.reason = outcome.reason.as_deref().map(printable);
        row.pull = match (outcome.obstacle, row.status) {
            (Some(obstacle), _) => Some(obstacle),
            (_, Status::Imported) if self.options.is_dry_run => self.forecast(image).await,
            (_, Status::Imported | Status::Unchanged) => self.gate.stop(image).await,
            _ => None,
        };
        if self.options.requires_pullable && row.pull.as_deref().is_some_and(is_refusal) {
            row.status = Status::Failed;
            row.reason = Some(match outcome.reason.as_deref() {
                Some(LEFT_OUT) => format!("it is not pullable: {LEFT_OUT}"),
                _ => "it is not pullable".to_owned(),
            });
        } else if row.status == Status::Failed {
            row.reason = Some(UNSCANNED.to_owned());
        } else if matches!(row.status, Status::Imported | Status::Unchanged) {
            let warning = Box::pin(self.withdrawn(image))
                .await
                .unwrap_or_else(|error| {
                    Some(printable(&format!(
                        "its signatures were not compared: {error}"
                    )))
                });
            let reasons = row.reason.into_iter().chain(warning);
            row.reason = reasons.reduce(|first, second| format!("{first}; {second}"));
        }
        match self.options.is_dry_run {
            true => row.lacking(&image.absent),
            false => row,
        }
    }

    /// Returns the outcome if nothing is to be written. `excess` is why a quota has no space.
    async fn prepare(
        &self,
        image: &'a Image,
        fate: Fate,
        excess: Option<&String>,
    ) -> Result<Result<Work<'a>, Outcome>, Error> {
        let plan = self.plan(&image.root).await?;
        let withheld = plan.withheld;
        let may_expire = plan.is_new
            && !self.options.is_forced
            && fate != Fate::Kept
            && !self.is_protected(&image.root).await?;
        let fate = if may_expire { fate } else { Fate::Kept };
        if let Some(status) = withheld.filter(|it| *it != Status::Kept) {
            let reason = plan.is_left_out.then(|| LEFT_OUT.to_owned());
            return Ok(Err(Outcome {
                reason,
                ..status.into()
            }));
        }
        if fate == Fate::Removed {
            return Ok(Err(Status::Expired.into()));
        }
        let root = self.bundle.manifests.get(&image.root.digest);
        if self.options.requires_pullable && root.is_some_and(|it| it.omits_everything()) {
            let reason = "it is not pullable, because the bundle has none of its platforms";
            return Err(Error::Image(reason.to_owned()));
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
        let (mut steps, mut blobs, mut reason) = (Vec::new(), BTreeMap::new(), None);
        for step in &image.steps {
            let own;
            let plan = if *step == image.root {
                &plan
            } else {
                own = self.plan(step).await?;
                &own
            };
            if plan.is_left_out && withheld.is_none() {
                reason = Some(LEFT_OUT.to_owned());
            }
            if plan.put.is_some() || plan.is_damaged {
                for (digest, blob) in self.document(step)?.blobs() {
                    blobs.entry(digest).or_insert(blob).is_optional &= blob.is_optional;
                }
                steps.push(step);
            }
        }
        if steps.is_empty() {
            return Ok(Err(Outcome {
                reason,
                ..withheld.unwrap_or(Status::Unchanged).into()
            }));
        }
        let (may_push, unblocked, found) = tokio::join!(
            self.check_push(),
            self.gate.check_unblocked(image),
            self.uploads.find(&self.name, &blobs)
        );
        may_push?;
        let transfers = unblocked.and(match (found, excess) {
            // The receiver got these blobs with an earlier bundle, and has deleted them since.
            (Err(Error::Image(_)), _) if fate == Fate::Overdue => Ok(None),
            (Ok(_), Some(excess)) => Err(Error::Image(excess.clone())),
            (transfers, _) => transfers.map(Some),
        });
        Ok(match transfers {
            // No tag depends on an image that the registry has replaced.
            Err(Error::Image(reason)) if withheld.is_some() => Err(Outcome {
                reason: Some(reason),
                ..Status::Kept.into()
            }),
            transfers => transfers?
                .ok_or_else(|| Outcome {
                    reason: doubt(&self.arrivals.retention, &image.root),
                    ..Status::Expired.into()
                })
                .map(|transfers| Work {
                    steps,
                    blobs,
                    transfers,
                    moves_tag: plan.moves_tag,
                    is_new: plan.is_new,
                    withheld,
                    reason,
                }),
        })
    }

    async fn import(
        &self,
        image: &'a Image,
        fate: Fate,
        excess: Option<&String>,
    ) -> Result<Outcome, Error> {
        let work = match self.prepare(image, fate, excess).await? {
            Ok(work) => work,
            Err(outcome) => return Ok(outcome),
        };
        self.uploads.transfer(&self.name, work.transfers).await?;
        let mut withheld = work.withheld;
        for step in work.steps {
            let is_root = *step == image.root;
            if is_root && self.options.requires_pullable && withheld.is_none() {
                // A pending scan may end in a refusal, which must not break or displace a working tag.
                let must_wait =
                    work.moves_tag || (work.is_new && self.arrivals.is_contested(&image.root));
                let obstacle = Box::pin(self.obstacle(image, must_wait)).await?;
                if obstacle.is_some() {
                    return Ok(Outcome {
                        obstacle,
                        reason: work.reason,
                        ..Status::Failed.into()
                    });
                }
                if self.options.is_dry_run && (work.moves_tag || work.is_new) {
                    Box::pin(self.gate.foresee_database(image)).await?;
                }
            }
            if self.options.is_dry_run {
                continue;
            }
            let reason = self.write(step).await?;
            if is_root {
                withheld = reason;
            }
        }
        Ok(Outcome {
            reason: work.reason.filter(|_| withheld.is_none()),
            ..withheld.unwrap_or(Status::Imported).into()
        })
    }

    /// Returns the answer of the gate that keeps an image from getting its tag.
    async fn obstacle(&self, image: &Image, must_wait: bool) -> Result<Option<String>, Error> {
        let is_dry_run = self.options.is_dry_run;
        // The gate recognizes an attachment by its tag, so it is asked afterwards.
        if !is_dry_run && is_attachment(&image.root) {
            return Ok(None);
        }
        if !is_dry_run {
            // The gate judges only what is stored. That also starts a scan and a minimum age.
            let untagged = Entry::new(&image.root.repository, None, &image.root.digest);
            self.write(&untagged).await?;
        }
        // This question comes first, so that a scan that ends in between still counts.
        let pending = match must_wait {
            true => self.gate.pending_scan(image, is_dry_run).await?,
            false => None,
        };
        let answer = match is_dry_run {
            true => self.forecast(image).await,
            false => self.gate.stop(image).await,
        };
        let answer = answer.filter(|answer| must_wait || is_refusal(answer));
        Ok(answer.or(pending))
    }

    /// Plans a step again, because the registry may have changed during the uploads. Returns why its
    /// tag is not set.
    async fn write(&self, step: &Entry) -> Result<Option<Status>, Error> {
        let plan = self.plan(step).await?;
        if let Some((digest, config)) = &plan.config {
            unthrottled(|| self.upload(digest, config.clone())).await?;
        }
        if let Some((reference, document, times)) = &plan.put {
            let put = || {
                self.client
                    .put_copy(&self.name, reference, document, *times)
            };
            unthrottled(put).await?;
        }
        Ok(plan.withheld)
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
}
