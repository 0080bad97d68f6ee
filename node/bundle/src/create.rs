//! Writes the selected images of a registry to a bundle.

pub(crate) mod output;
pub(crate) mod selection;
pub(crate) mod sent;
pub(crate) mod source;

use roadstead_cluster::boxed;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::rc::Rc;
use std::sync::Arc;

use futures::{StreamExt, TryStreamExt, stream};
use indicatif::ProgressBar;
use roadstead_base::runtime::task::spawn_blocking;
use roadstead_cluster::unix_ms;
use roadstead_proto::{Algorithm, Digest, RepositoryName};
use roadstead_remote::sites::sync::SMALL_BLOB_BYTES;
use roadstead_remote::{Blob, Client, declared_sizes};
use serde::Serialize;
use tokio::sync::mpsc;

use self::output::{Output, too_many_parts};
use self::selection::{NO_MATCH, select};
use self::sent::Selected;
use crate::contents::{CONTENTS, Contents, Entry, Holders, SIGNATURE, add_holder};
use crate::layout::digest_tags::Subjects;
use crate::layout::files::blob_path;
use crate::layout::images::Manifests;
use crate::layout::index::INDEX;
use crate::layout::{images, index};
use crate::limits::{
    CHUNKS_QUEUED, CONTENTS_BYTES_MAX, ENTRIES_MAX, FILES_MAX, INDEX_BYTES_MAX, LOOKUPS_MAX,
    PARTS_MAX, TRANSFERS_MAX,
};
use crate::retention::{doubt, unwanted, was_removed};
use crate::{Destination, Error, Inventory, Row, Selector, Signer, Status, contents, unthrottled};

const NOT_STORED: &str = "the registry has no intact copy";

const STALE: &str = "its tag may be stale: the registry could not confirm it";

/// What to create.
#[derive(Debug)]
pub struct Creation {
    pub selectors: Vec<Selector>,
    /// Those of the selectors that are on the command line.
    pub arguments: Vec<Selector>,
    /// The platforms to include of each index. Without any, all are.
    pub platforms: Vec<String>,
    /// The blobs to omit.
    pub known: Inventory,
    pub destination: Destination,
    pub signer: Option<Signer>,
    pub is_dry_run: bool,
}

#[derive(Debug, Default, Serialize)]
pub struct Created {
    /// `None` if no bundle was written.
    pub path: Option<String>,
    pub is_dry_run: bool,
    pub is_signed: bool,
    pub images: Vec<Row>,
    pub blobs: u64,
    pub bytes: u64,
    pub omitted_blobs: u64,
    pub omitted_bytes: u64,
    pub parts: u64,
}

impl Created {
    /// Counts the included tags that the registry could not confirm.
    pub fn stale_tags(&self) -> u64 {
        let reasons = self.images.iter().filter_map(|row| row.reason.as_deref());
        reasons.filter(|reason| reason.starts_with(STALE)).count() as u64
    }

    /// Whether the selectors matched nothing at all.
    pub fn is_empty(&self) -> bool {
        let mut reasons = self.images.iter().map(|it| it.reason.as_deref());
        reasons.all(|it| it == Some(NO_MATCH))
    }
}

struct Image {
    /// The image itself, then its attachments.
    entries: Vec<Entry>,
    manifests: Vec<Digest>,
    absent: Vec<Digest>,
    is_stale: bool,
}

impl Image {
    fn blobs<'a>(&'a self, all: &'a Manifests) -> impl Iterator<Item = (&'a Digest, Blob)> {
        let documents = self.manifests.iter().filter_map(|it| all.get(it));
        documents.flat_map(|it| it.blobs())
    }

    fn row(&self, all: &Manifests, result: Result<Status, String>) -> Row {
        let root = &self.entries[0];
        let mut row = Row::new(&root.name(), Some(&root.digest), result)
            .omitting(all.get(&root.digest).map(Rc::as_ref))
            .lacking(&self.absent);
        if self.is_stale && row.status == Status::Included {
            row.reason = Some(match &row.reason {
                Some(reason) => format!("{STALE}; {reason}"),
                None => STALE.to_owned(),
            });
        }
        row
    }

    fn selected<'a>(&'a self, all: &'a Manifests) -> Selected<'a> {
        let digests = self.blobs(all).map(|(digest, _)| digest);
        (&self.entries[0], digests.collect())
    }
}

/// Returns the digest tags of one repository whose images are left out.
fn orphans(images: &[&Image], left_out: &BTreeMap<Entry, Option<String>>) -> Vec<Entry> {
    let mut subjects = Subjects::default();
    for image in images {
        let root = &image.entries[0];
        subjects.add(root, image.manifests.iter(), left_out.contains_key(root));
    }
    let roots = images.iter().map(|image| &image.entries[0]);
    roots
        .filter(|root| subjects.has_expired(root))
        .cloned()
        .collect()
}

/// For each requested blob, its size or why it is not in the bundle.
type Copied = HashMap<Digest, Result<u64, String>>;

struct Creator<'a> {
    client: &'a Client,
    creation: &'a Creation,
    progress: &'a ProgressBar,
    manifests: Manifests,
    report: Created,
}

/// Images that cannot be read are reported and left out.
#[boxed(?Send)]
pub async fn create(
    client: &Client,
    creation: &Creation,
    progress: &ProgressBar,
) -> Result<Created, Error> {
    let mut creator = Creator {
        client,
        creation,
        progress,
        manifests: Manifests::default(),
        report: Created::default(),
    };
    let output = (!creation.is_dry_run).then(|| Output::create(&creation.destination));
    let output = output.transpose()?.map(Arc::new);
    client.recognize().await?;
    let images = creator.find().await?;
    let copied = creator.copy_blobs(&images, output.as_ref()).await?;
    let (contents, manifests) = creator.settle(&images, &copied);
    if let Some(output) = output.filter(|_| !contents.entries.is_empty()) {
        progress.set_message("finishing");
        for document in manifests.iter().filter_map(|it| creator.manifests.get(it)) {
            // A manifest can also be a layer of another.
            if !matches!(copied.get(&document.digest), Some(Ok(_))) {
                output.add(&blob_path(&document.digest), &document.body)?;
            }
        }
        creator.finish(&output, contents)?;
    }
    creator.report.images.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(Created {
        is_dry_run: creation.is_dry_run,
        is_signed: creation.signer.is_some(),
        ..creator.report
    })
}

fn too_large() -> Error {
    Error::Usage(format!(
        "a bundle has at most {ENTRIES_MAX} tags and attachments, and {FILES_MAX} files; select \
         fewer images"
    ))
}

impl Creator<'_> {
    async fn find(&mut self) -> Result<Vec<Image>, Error> {
        let (client, platforms) = (self.client, &self.creation.platforms);
        self.progress.set_message("listing images");
        let (wanted, failures) = select(client, &self.creation.selectors).await?;
        self.report.images = failures;
        if wanted.len() > ENTRIES_MAX {
            return Err(too_large());
        }
        let found = stream::iter(&wanted).map(|it| async move {
            match source::read(client, it, platforms).await {
                Ok(found) => Ok((it, Ok(found))),
                Err(error) => error.into_reason(client).await.map(|why| (it, Err(why))),
            }
        });
        let (mut found, mut images) = (found.buffered(LOOKUPS_MAX), Vec::new());
        while let Some(image) = found.next().await {
            match image? {
                (wanted, Err(reason)) => {
                    let row = Row::new(&wanted.name(), None, Err(reason));
                    self.report.images.push(row);
                }
                (_, Ok(found)) => {
                    images.push(Image {
                        entries: found.entries,
                        manifests: found.documents.iter().map(|it| it.digest.clone()).collect(),
                        absent: found.absent,
                        is_stale: found.is_stale,
                    });
                    let mut documents = found.documents.into_iter();
                    documents.try_for_each(|it| self.manifests.insert(it))?;
                }
            }
        }
        self.leave_out_unwanted(&mut images);
        // A bundle that no import accepts must not be written.
        let entries = BTreeSet::from_iter(images.iter().flat_map(|it| it.entries.clone()));
        let entries = Vec::from_iter(entries);
        if entries.len() > ENTRIES_MAX
            || index::write(&entries, &self.manifests).len() as u64 > INDEX_BYTES_MAX
        {
            return Err(too_large());
        }
        images::group(&self.manifests, (&entries, &[]), None)?;
        Ok(images)
    }

    /// Leaves out the images that the receiver lacks and would not keep, unless they were named.
    fn leave_out_unwanted(&mut self, images: &mut Vec<Image>) {
        let Creation {
            known, selectors, ..
        } = self.creation;
        // Where the receiver has an image. Its config, which is the first blob, tells it from others.
        let holders = |image: &Image| {
            let first = self.manifests.get(image.manifests.first()?)?;
            let mut blobs = first.blobs().map(|it| known.blobs.get(it.0));
            let holders = blobs.next()??;
            blobs.all(|it| it.is_some()).then_some(holders)
        };
        let mut repositories = BTreeMap::<_, Vec<_>>::new();
        for image in images.iter().filter(|_| !known.retention.is_empty()) {
            let name = image.entries[0].repository.as_str();
            repositories.entry(name).or_default().push(image);
        }
        let is_named = |root: &Entry| selectors.iter().any(|selector| selector.names(root));
        let mut left_out = BTreeMap::new();
        for (name, images) in repositories {
            // The receiver may import with a prefix, or have other images under this name.
            let copies = images.iter().filter_map(|it| holders(it)).flatten();
            let emptied = known.retention.iter().filter(|(_, retention)| {
                images
                    .iter()
                    .any(|it| was_removed(retention, &it.entries[0]))
            });
            let copies = copies
                .map(String::as_str)
                .chain(emptied.map(|it| it.0.as_str()));
            let suffix = format!("/{name}");
            let copies =
                BTreeSet::from_iter(copies.filter(|it| *it == name || it.ends_with(&suffix)));
            let copy = copies.first().filter(|_| copies.len() == 1);
            let Some(retention) = copy.and_then(|it| known.retention.get(&it.parse().ok()?)) else {
                continue;
            };
            let lacking = images.iter().filter(|it| holders(it).is_none());
            let lacking = BTreeSet::from_iter(lacking.map(|it| &it.entries[0]));
            for root in unwanted(retention, images.iter().map(|it| &it.entries[0]).collect()) {
                if lacking.contains(root) && !is_named(root) {
                    left_out.insert(root.clone(), doubt(retention, root));
                }
            }
            let orphans = orphans(&images, &left_out);
            let unnamed = orphans.into_iter().filter(|root| !is_named(root));
            left_out.extend(unnamed.map(|root| (root, None)));
        }
        images.retain(|image| !left_out.contains_key(&image.entries[0]));
        for (root, reason) in left_out {
            let row = Row::new(&root.name(), Some(&root.digest), Ok(Status::Expired));
            self.report.images.push(Row { reason, ..row });
        }
    }

    async fn copy_blobs(
        &self,
        images: &[Image],
        output: Option<&Arc<Output>>,
    ) -> Result<Copied, Error> {
        let (destination, mut wanted) = (&self.creation.destination, BTreeMap::new());
        let Creation {
            known,
            selectors,
            arguments,
            ..
        } = self.creation;
        let selected = Vec::from_iter(images.iter().map(|image| image.selected(&self.manifests)));
        let resent = known.sent.needed_again(&selected, selectors, arguments);
        let is_lacking = |digest: &Digest| !known.blobs.contains_key(digest);
        for image in images {
            let is_new = image
                .blobs(&self.manifests)
                .any(|(digest, _)| is_lacking(digest));
            for (digest, blob) in image.blobs(&self.manifests) {
                if resent.contains(digest)
                    || is_lacking(digest)
                    || (is_new && known.may_expire(digest))
                {
                    let repository = &image.entries[0].repository;
                    wanted.entry(digest).or_insert((repository, blob.size));
                }
            }
        }
        let bytes = wanted.values().fold(0, |sum, it| it.1.saturating_add(sum));
        if wanted.len() + self.manifests.all.len() + 8 > FILES_MAX {
            return Err(too_large());
        } else if bytes / destination.part_bytes.unwrap_or(u64::MAX) >= PARTS_MAX as u64 {
            return Err(Error::Usage(too_many_parts()));
        }
        self.progress.set_message("writing");
        self.progress.set_length(bytes);
        let copy = async |(digest, (repository, size)): (&Digest, (&RepositoryName, u64))| {
            let result = match self.copy_blob(repository, (digest, size), output).await {
                Ok(size) => Ok(size),
                Err(Error::Registry(error)) if error.is_not_found() => Err(NOT_STORED.to_owned()),
                Err(error) => Err(error.into_reason(self.client).await?),
            };
            Ok::<_, Error>((digest.clone(), result))
        };
        // An archive takes one blob at a time, and a small one can wait for that in memory.
        let is_serial = destination.is_archive() && output.is_some();
        let (small, large): (Vec<_>, _) = wanted
            .into_iter()
            .partition(|(_, it)| (1..=SMALL_BLOB_BYTES).contains(&it.1));
        let small = stream::iter(small).map(&copy).buffer_unordered(LOOKUPS_MAX);
        let large = stream::iter(large)
            .map(&copy)
            .buffer_unordered(if is_serial { 1 } else { TRANSFERS_MAX });
        small.chain(large).try_collect().await
    }

    /// Downloads on this thread, while another hashes and writes.
    async fn copy_blob(
        &self,
        repository: &RepositoryName,
        (digest, declared): (&Digest, u64),
        output: Option<&Arc<Output>>,
    ) -> Result<u64, Error> {
        let Some(output) = output.map(Arc::clone) else {
            let size = unthrottled(|| self.client.head_size(repository, digest)).await?;
            return Ok(size.unwrap_or(declared));
        };
        let download = unthrottled(|| self.client.blob(repository, digest, Some(declared)));
        let mut download = download.await?;
        let (size, owned) = (download.size.unwrap_or(declared), digest.clone());
        let (sender, mut receiver) = mpsc::channel(CHUNKS_QUEUED);
        let writer = spawn_blocking(move || {
            let mut chunks = std::iter::from_fn(|| receiver.blocking_recv());
            output.add_blob((&owned, size), &mut chunks)
        });
        let received = async move {
            while let Some(chunk) = download.chunks.try_next().await? {
                self.progress.inc(chunk.len() as u64);
                if sender.send(chunk).await.is_err() {
                    break;
                }
            }
            Ok::<_, Error>(())
        };
        let received = received.await;
        let written = writer.await;
        if written.map_err(|error| Error::Bundle(error.to_string()))?? {
            return Ok(size);
        }
        received?;
        Err(Error::Image("it is damaged in the registry".to_owned()))
    }

    /// Lists the images that have all their blobs. Also returns their manifests.
    fn settle(&mut self, images: &[Image], copied: &Copied) -> (Contents, BTreeSet<Digest>) {
        let (mut blobs, mut omitted) = (Holders::new(), Holders::new());
        let (mut entries, mut manifests, mut absent) =
            (BTreeMap::new(), BTreeSet::new(), BTreeSet::new());
        let mut included = Vec::new();
        for image in images {
            let problem = |(digest, blob): (&Digest, Blob)| match copied.get(digest)? {
                Err(reason) if blob.is_optional && reason == NOT_STORED => None,
                Err(reason) => Some(format!("blob {digest}: {reason}")),
                Ok(size) if blob.size != *size && blob.size != 0 => {
                    Some(format!("its manifest has a false size for blob {digest}"))
                }
                _ => None,
            };
            let (root, problem) = (
                &image.entries[0],
                image.blobs(&self.manifests).find_map(problem),
            );
            let documents = image
                .manifests
                .iter()
                .filter_map(|it| self.manifests.get(it));
            let declared = documents.flat_map(|it| declared_sizes(&it.manifest));
            let child = self.manifests.with_false_size(declared);
            let problem =
                problem.or(child.map(|it| format!("its index has a false size for {it}")));
            let result = problem.map_or(Ok(Status::Included), Err);
            let is_included = result.is_ok();
            self.report.images.push(image.row(&self.manifests, result));
            if !is_included {
                continue;
            }
            for (digest, blob) in image.blobs(&self.manifests) {
                let report = &mut self.report;
                let (holders, bytes, size) = match copied.get(digest) {
                    Some(Ok(size)) => (&mut blobs, &mut report.bytes, *size),
                    Some(Err(_)) => continue,
                    None => (&mut omitted, &mut report.omitted_bytes, blob.size),
                };
                if !holders.contains_key(digest) {
                    *bytes = bytes.saturating_add(size);
                }
                for known in self.creation.known.blobs.get(digest).into_iter().flatten() {
                    add_holder(holders, digest, known);
                }
                add_holder(holders, digest, root.repository.as_str());
            }
            entries.extend(
                image
                    .entries
                    .iter()
                    .map(|entry| (entry.name(), entry.clone())),
            );
            manifests.extend(image.manifests.iter().cloned());
            absent.extend(image.absent.iter().cloned());
            included.push(image.selected(&self.manifests));
        }
        let mut omitted_platforms = BTreeMap::new();
        for index in manifests.iter().filter_map(|it| self.manifests.get(it)) {
            if !index.omitted.is_empty() {
                absent.extend(index.omitted_children());
                omitted_platforms.insert(index.digest.clone(), index.omitted.clone());
            }
        }
        (self.report.blobs, self.report.omitted_blobs) = (blobs.len() as u64, omitted.len() as u64);
        let is_listed = |it: &Digest| blobs.contains_key(it) || omitted.contains_key(it);
        let Creation {
            known, selectors, ..
        } = self.creation;
        let contents = Contents {
            carried: known.carried(is_listed, selectors),
            sent: known
                .sent
                .passed_on(&included, selectors, &self.creation.arguments),
            bundle_version: contents::VERSION,
            created_at_unix_ms: unix_ms(),
            index: Algorithm::Sha256.digest(&[]),
            entries: entries.into_values().collect(),
            blobs,
            omitted,
            absent,
            omitted_platforms,
            parts: Vec::new(),
        };
        (contents, manifests)
    }

    fn finish(&mut self, output: &Output, mut contents: Contents) -> Result<(), Error> {
        let (creation, report) = (self.creation, &mut self.report);
        let index = index::write(&contents.entries, &self.manifests);
        contents.index = Algorithm::Sha256.digest(&index);
        output.add("oci-layout", br#"{"imageLayoutVersion":"1.0.0"}"#)?;
        output.finish((INDEX, &index), |parts| {
            report.parts = parts.len() as u64;
            contents.parts = parts;
            let list = serde_json::to_vec(&contents);
            let list = list.map_err(|error| Error::Bundle(error.to_string()))?;
            if list.len() as u64 > CONTENTS_BYTES_MAX {
                return Err(too_large());
            }
            let signature = creation.signer.as_ref().map(|it| it.sign(&list));
            let signature = signature
                .transpose()?
                .map(|it| (SIGNATURE, it.into_bytes()));
            Ok(signature.into_iter().chain([(CONTENTS, list)]).collect())
        })?;
        report.path = Some(creation.destination.path.display().to_string());
        Ok(())
    }
}
