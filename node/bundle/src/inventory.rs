//! The blobs that a receiver has, which an increment omits, and the receiver's retention.

use roadstead_cluster::boxed;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::Path;

use futures::{StreamExt, stream};
use indicatif::ProgressBar;
use roadstead_proto::{Digest, RepositoryName};
use roadstead_remote::{Client, Retention, optional};

use crate::contents::{CONTENTS, Contents, Holders, add_holder};
use crate::create::selection::{NO_MATCH, Wanted, catalog, select};
use crate::create::sent::Sent;
use crate::create::source;
use crate::layout::files::Files;
use crate::limits::{CARRIED_MAX, CONTENTS_BYTES_MAX, LIST_BYTES_MAX, LOOKUPS_MAX};
use crate::{Error, Row, Selector, read_text, unthrottled};

const HEADER: &str = "# roadstead inventory 1";
/// Starts a line that is a comment to earlier releases.
const RETENTION: &str = "# retention ";

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Inventory {
    pub(crate) blobs: Holders,
    /// By the receiver's name of each repository that has a rule.
    pub(crate) retention: BTreeMap<RepositoryName, Retention>,
    /// For each blob that only [`Contents::carried`] lists, the bundles in a row that did not need it.
    unneeded: BTreeMap<Digest, usize>,
    /// What earlier bundles had. The receiver may not have kept it.
    pub(crate) sent: Sent,
}

async fn intact_blobs(client: &Client, wanted: &Wanted) -> Result<Vec<Digest>, Error> {
    let (found, mut digests) = (source::read(client, wanted, &[]).await?, Vec::new());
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
    #[boxed(?Send)]
    pub async fn take(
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
                        add_holder(&mut inventory.blobs, digest, image.repository.as_str());
                    }
                }
                (image, Err(reason)) => failures.push(Row::new(&image.name(), None, Err(reason))),
            }
            progress.inc(1);
        }
        // Retention may have left a repository without tags.
        let mut all = catalog(client).await.unwrap_or_default();
        all.retain(|name| selectors.iter().any(|it| it.covers(name.as_str())));
        let names = BTreeSet::from_iter(wanted.iter().map(|it| &it.repository).chain(&all));
        let rules = stream::iter(names)
            .map(|name| async move { (name, unthrottled(|| client.retention(name)).await) });
        let mut rules = rules.buffered(LOOKUPS_MAX);
        while let Some((name, retention)) = rules.next().await {
            let retention = retention?;
            if !retention.rules.is_empty() {
                inventory.retention.insert(name.clone(), retention);
            }
        }
        Ok((inventory, failures))
    }

    fn add<'a>(&mut self, digest: &Digest, names: impl Iterator<Item = &'a str>, unneeded: usize) {
        if unneeded == 0 {
            self.unneeded.remove(digest);
        } else if !self.blobs.contains_key(digest) {
            self.unneeded.insert(digest.clone(), unneeded);
        }
        self.blobs.entry(digest.clone()).or_default();
        names.for_each(|name| add_holder(&mut self.blobs, digest, name));
    }

    /// Returns whether a blob is only in repositories that a rule may empty while a bundle travels.
    pub(crate) fn may_expire(&self, digest: &Digest) -> bool {
        let may_be_emptied = |name: &String| {
            let name = name.parse::<RepositoryName>().ok();
            let retention = name.and_then(|name| self.retention.get(&name));
            let mut rules = retention.into_iter().flat_map(|retention| &retention.rules);
            rules.any(|rule| rule.last == 0 && rule.within_ms > 0)
        };
        let holders = self.blobs.get(digest);
        holders.is_some_and(|names| !names.is_empty() && names.iter().all(may_be_emptied))
    }

    /// Returns the blobs to pass on with a bundle that does not list them, so that a bundle of a few
    /// images does not end a chain of increments. The receiver may delete what the sender no longer
    /// has, so that is forgotten: at once if its repository was selected whole, and otherwise later.
    pub(crate) fn carried(
        &self,
        is_listed: impl Fn(&Digest) -> bool,
        selectors: &[Selector],
    ) -> Vec<Holders> {
        let mut is_covered = BTreeMap::new();
        let mut carried = Vec::new();
        for (digest, names) in self.blobs.iter().filter(|it| !is_listed(it.0)) {
            let unneeded = self.unneeded.get(digest).copied().unwrap_or(0);
            let is_gone = names.iter().all(|name| {
                let covers = || selectors.iter().any(|it| it.covers(name));
                *is_covered.entry(name).or_insert_with(covers)
            });
            if !is_gone && unneeded < CARRIED_MAX {
                carried.resize(carried.len().max(unneeded + 1), Holders::new());
                carried[unneeded].insert(digest.clone(), names.clone());
            }
        }
        carried
    }

    pub fn add_file(&mut self, path: &Path) -> Result<(), Error> {
        let added = self.add_text(&read_text(path, LIST_BYTES_MAX)?);
        added.map_err(|reason| Error::Usage(format!("{}: {reason}", path.display())))
    }

    pub(crate) fn add_text(&mut self, text: &str) -> Result<(), String> {
        if text.trim_start().lines().next().map(str::trim_end) != Some(HEADER) {
            return Err("expected the output of `roadstead bundle inventory`".to_owned());
        }
        for (number, line) in (1..).zip(text.lines()) {
            let invalid = |error: &dyn fmt::Display| format!("line {number}: {error}");
            if let Some((name, json)) = line
                .strip_prefix(RETENTION)
                .and_then(|it| it.split_once(" {"))
            {
                let name = name.parse::<RepositoryName>().map_err(|it| invalid(&it))?;
                let retention = serde_json::from_str(&format!("{{{json}"));
                self.retention
                    .insert(name, retention.map_err(|it| invalid(&it))?);
            }
            let mut words = line
                .split('#')
                .next()
                .unwrap_or_default()
                .split_whitespace();
            let Some(digest) = words.next() else { continue };
            let digest: Digest = digest.parse().map_err(|error| invalid(&error))?;
            for name in words.clone() {
                name.parse::<RepositoryName>()
                    .map_err(|error| invalid(&error))?;
            }
            self.add(&digest, words, 0);
        }
        Ok(())
    }

    /// Adds what a receiver has after it imported a bundle. `path` may be just its list of contents.
    pub fn add_bundle(&mut self, path: &Path) -> Result<(), Error> {
        let list = if path.extension().is_some_and(|it| it == "json") && !path.is_dir() {
            read_text(path, CONTENTS_BYTES_MAX)?.into_bytes()
        } else {
            let files = Files::open(path)?;
            let list = files.read(CONTENTS, CONTENTS_BYTES_MAX)?;
            list.ok_or_else(|| files.invalid(format!("not a bundle: {CONTENTS} is missing")))?
        };
        let contents = Contents::parse(&list)?;
        self.sent.add(contents.entries, contents.sent);
        let listed = [(0, &contents.blobs), (0, &contents.omitted)].into_iter();
        for (unneeded, holders) in listed.chain((1..).zip(&contents.carried)) {
            for (digest, names) in holders {
                self.add(digest, names.iter().map(String::as_str), unneeded);
            }
        }
        Ok(())
    }
}

impl fmt::Display for Inventory {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(formatter, "{HEADER}")?;
        for (name, retention) in &self.retention {
            writeln!(
                formatter,
                "{RETENTION}{name} {}",
                serde_json::json!(retention)
            )?;
        }
        let mut blobs = self.blobs.iter();
        blobs.try_for_each(|(digest, names)| writeln!(formatter, "{digest} {}", names.join(" ")))
    }
}
