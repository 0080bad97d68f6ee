//! The blobs that a receiver has, which an increment omits.

use std::fmt;
use std::path::Path;

use futures::{StreamExt, stream};
use indicatif::ProgressBar;
use roadstead_proto::{Digest, RepositoryName};

use super::contents::{CONTENTS, Contents, Holders, add_holder};
use super::files::Files;
use super::limits::{CONTENTS_BYTES_MAX, LIST_BYTES_MAX, LOOKUPS_MAX};
use super::selection::{NO_MATCH, Wanted, select};
use super::{Error, Row, Selector, read_text, source, unthrottled};
use crate::base::remote_registry::{Client, optional};

const HEADER: &str = "# roadstead inventory 1";

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Inventory(pub(super) Holders);

async fn intact_blobs(client: &Client, wanted: &Wanted) -> Result<Vec<Digest>, Error> {
    let (found, mut digests) = (source::read(client, wanted).await?, Vec::new());
    for (digest, blob) in found.documents.iter().flat_map(|document| document.blobs()) {
        let head = || client.head_size(&wanted.repository, digest);
        let is_certain = !found.may_lack_blobs && !blob.is_optional;
        if is_certain || optional(unthrottled(head).await)?.is_some() {
            digests.push(digest.clone());
        }
    }
    Ok(digests)
}

impl Inventory {
    /// Lists the intact blobs of the selected images. Also returns the images that it cannot read.
    pub(crate) async fn take(
        client: &Client,
        selectors: &[Selector],
        progress: &ProgressBar,
    ) -> Result<(Self, Vec<Row>), Error> {
        let client = &client.stored();
        let (wanted, mut failures) = select(client, selectors).await?;
        // A new registry has nothing.
        failures.retain(|it| it.reason.as_deref() != Some(NO_MATCH));
        progress.set_length(wanted.len() as u64);
        let images = stream::iter(&wanted).map(|it| async move {
            match intact_blobs(client, it).await {
                Ok(digests) => Ok((it, Ok(digests))),
                Err(error) => error.into_reason(client).await.map(|why| (it, Err(why))),
            }
        });
        let (mut images, mut inventory) = (images.buffered(LOOKUPS_MAX), Self::default());
        while let Some(image) = images.next().await {
            match image? {
                (image, Ok(digests)) => {
                    for digest in &digests {
                        add_holder(&mut inventory.0, digest, image.repository.as_str());
                    }
                }
                (image, Err(reason)) => failures.push(Row::new(&image.name(), None, Err(reason))),
            }
            progress.inc(1);
        }
        Ok((inventory, failures))
    }

    pub(crate) fn add_file(&mut self, path: &Path) -> Result<(), Error> {
        let added = self.add_text(&read_text(path, LIST_BYTES_MAX)?);
        added.map_err(|reason| Error::Usage(format!("{}: {reason}", path.display())))
    }

    pub(super) fn add_text(&mut self, text: &str) -> Result<(), String> {
        if text.trim_start().lines().next().map(str::trim_end) != Some(HEADER) {
            return Err("expected the output of `roadstead bundle inventory`".to_owned());
        }
        for (number, line) in (1..).zip(text.lines()) {
            let mut words = line
                .split('#')
                .next()
                .unwrap_or_default()
                .split_whitespace();
            let Some(digest) = words.next() else { continue };
            let invalid = |error: &dyn fmt::Display| format!("line {number}: {error}");
            let digest: Digest = digest.parse().map_err(|error| invalid(&error))?;
            self.0.entry(digest.clone()).or_default();
            for name in words {
                name.parse::<RepositoryName>()
                    .map_err(|error| invalid(&error))?;
                add_holder(&mut self.0, &digest, name);
            }
        }
        Ok(())
    }

    /// Adds what a receiver has after it imported a bundle. `path` may be just its list of contents.
    pub(crate) fn add_bundle(&mut self, path: &Path) -> Result<(), Error> {
        let list = if path.extension().is_some_and(|it| it == "json") && !path.is_dir() {
            read_text(path, CONTENTS_BYTES_MAX)?.into_bytes()
        } else {
            let files = Files::open(path)?;
            let list = files.read(CONTENTS, CONTENTS_BYTES_MAX)?;
            list.ok_or_else(|| files.invalid(format!("not a bundle: {CONTENTS} is missing")))?
        };
        let contents = Contents::parse(&list)?;
        for (digest, names) in contents.blobs.iter().chain(&contents.omitted) {
            self.0.entry(digest.clone()).or_default();
            for name in names {
                add_holder(&mut self.0, digest, name);
            }
        }
        Ok(())
    }
}

impl fmt::Display for Inventory {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(formatter, "{HEADER}")?;
        let mut blobs = self.0.iter();
        blobs.try_for_each(|(digest, names)| writeln!(formatter, "{digest} {}", names.join(" ")))
    }
}
