//! Opens a bundle, or the OCI layout of another tool, and checks all but the content of its blobs.

pub(crate) mod archive;
pub(crate) mod digest_tags;
pub(crate) mod files;
pub(crate) mod images;
pub(crate) mod index;
mod legacy;

use std::collections::{BTreeMap, HashMap, HashSet};
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;

use indicatif::ProgressBar;
use roadstead_base::error::limits::MANIFEST_BYTES_MAX;
use roadstead_base::format::count;
use roadstead_proto::manifest::Content;
use roadstead_proto::{Algorithm, Descriptor, Digest, Reference, RepositoryName};
use roadstead_remote::image::{Role, Step, Walk};
use roadstead_remote::{Document, declared_sizes};
use serde::Serialize;
use serde_json::Value;

use self::files::{Files, blob_path};
use self::images::{Image, Manifests, is_scan_report};
use self::index::{INDEX, Names};
use self::legacy::LEGACY_INDEX;
use crate::contents::{CONTENTS, Contents, SIGNATURE, part_name};
use crate::limits::{CONTENTS_BYTES_MAX, INDEX_BYTES_MAX, KEY_BYTES_MAX, REDUCED_BYTES_MAX};
use crate::{Error, Row, Selector, Status, TrustedKeys, printable};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Signature {
    Verified,
    /// There is a signature, but no key was given.
    Unchecked,
    None,
}

#[derive(Debug)]
pub struct Bundle {
    pub(crate) signature: Signature,
    pub(crate) warnings: Vec<String>,
    pub(crate) files: Arc<Files>,
    /// `None` for the layout of another tool.
    pub(crate) contents: Option<Contents>,
    pub(crate) manifests: Manifests,
    pub(crate) images: Vec<Image>,
    pub(crate) rejected: Vec<Row>,
    /// The size of each blob that the layout has and a manifest needs.
    pub(crate) blobs: BTreeMap<Digest, u64>,
    /// The original of each index from which absent platforms were removed.
    pub(crate) originals: HashMap<Digest, Digest>,
    /// Whether an image had no repository, and got the fallback.
    uses_fallback: bool,
}

/// The result of [`Bundle::inspect`].
#[derive(Debug, Serialize)]
pub struct Inspection {
    pub signature: Signature,
    pub created_at_unix_ms: Option<u64>,
    pub images: Vec<InspectedImage>,
    pub blobs: u64,
    pub bytes: u64,
    pub omitted_blobs: u64,
    pub parts: u64,
    pub warnings: Vec<String>,
}

#[derive(Debug, Serialize)]
pub struct InspectedImage {
    #[serde(flatten)]
    pub row: Row,
    pub push_time_unix_ms: Option<u64>,
    pub attachments: usize,
}

fn is_layout(files: &Files) -> bool {
    let marks = [INDEX, CONTENTS, LEGACY_INDEX];
    marks.iter().any(|name| files.size(name).is_some())
}

/// Verifies the signature before it parses what is signed.
fn read_contents(
    files: &Files,
    keys: Option<&TrustedKeys>,
) -> Result<(Option<Contents>, Signature), Error> {
    let list = files.read(CONTENTS, CONTENTS_BYTES_MAX)?;
    let signed = list.as_ref().zip(files.read(SIGNATURE, KEY_BYTES_MAX)?);
    let signature = match (keys, signed) {
        (None, None) => Signature::None,
        (None, Some(_)) => Signature::Unchecked,
        (Some(keys), Some((list, signature))) if keys.verify(list, &signature) => {
            Signature::Verified
        }
        (Some(_), Some(_)) => {
            return Err(Error::Untrusted(format!(
                "the signature does not match: the bundle was signed with another key, or \
                 {CONTENTS} was altered"
            )));
        }
        // `read_names` says what is wrong with something that is no layout at all.
        (Some(_), None) if !is_layout(files) => Signature::None,
        (Some(_), None) if list.is_none() => {
            return Err(Error::Untrusted(format!(
                "the bundle is not signed, and has no {CONTENTS}; if you joined the parts of a \
                 bundle, name their directory instead"
            )));
        }
        (Some(_), None) => return Err(Error::Untrusted("the bundle is not signed".to_owned())),
    };
    Ok((list.as_deref().map(Contents::parse).transpose()?, signature))
}

fn read_names(
    files: &Files,
    contents: Option<&Contents>,
    fallback: Option<&RepositoryName>,
    warnings: &mut Vec<String>,
) -> Result<Names, Error> {
    let Some(bytes) = files.read(INDEX, INDEX_BYTES_MAX)? else {
        return Err(files.invalid(
            if contents.is_none() && files.size(&part_name(0)).is_some() {
                format!("{CONTENTS} is missing; copy it next to the parts")
            } else {
                format!("{INDEX} is missing, so this is not a complete bundle or OCI layout")
            },
        ));
    };
    let mut names = match contents {
        None => index::read(&bytes, fallback)?,
        Some(contents) if contents.index.algorithm().digest(&bytes) != contents.index => {
            return Err(files.invalid(format!("{INDEX} is altered: it does not match {CONTENTS}")));
        }
        Some(contents) => Names {
            entries: contents.entries.clone(),
            is_own: true,
            ..Names::default()
        },
    };
    if contents.is_none() {
        if names.is_own {
            return Err(files.invalid(format!(
                "{CONTENTS} is missing, which has the times of the tags; if you joined the parts of \
                 a bundle, name their directory instead"
            )));
        }
        // crane appends to a layout, and leaves the former image of a tag in it.
        let mut latest = HashMap::new();
        for entry in std::mem::take(&mut names.entries) {
            let (name, digest) = (entry.name(), entry.digest.clone());
            if latest
                .insert(name.clone(), entry)
                .is_some_and(|it| it.digest != digest)
            {
                warnings.push(printable(&format!(
                    "{name} is listed twice; the last one counts"
                )));
            }
        }
        names.entries.extend(latest.into_values());
    }
    names.entries.sort();
    names.entries.dedup();
    let mut pairs = names.entries.iter().zip(names.entries.iter().skip(1));
    match pairs.find(|(first, second)| first.name() == second.name()) {
        Some((entry, _)) => Err(files.invalid(format!("{} is listed twice", entry.name()))),
        None => Ok(names),
    }
}

impl Bundle {
    /// With `keys`, refuses a bundle that none of them has signed. `fallback` is the repository of
    /// images for which the layout names none.
    pub fn open(
        path: &Path,
        keys: Option<&TrustedKeys>,
        fallback: Option<&RepositoryName>,
        progress: &ProgressBar,
    ) -> Result<Self, Error> {
        progress.set_message("reading");
        let mut files = Files::open(path)?;
        let (contents, signature) = read_contents(&files, keys)?;
        if let Some(contents) = contents.as_ref().filter(|it| !it.parts.is_empty()) {
            files = files.join(&contents.parts, progress)?;
        }
        let mut warnings = Vec::new();
        if contents.is_none() && files.size(INDEX).is_none() && is_layout(&files) {
            legacy::convert(&mut files, progress)?;
            warnings.push(legacy::WARNING.to_owned());
        }
        let mut names = read_names(&files, contents.as_ref(), fallback, &mut warnings)?;
        let mut bundle = Self {
            signature,
            warnings,
            uses_fallback: names.has_bare_tag,
            files: Arc::new(files),
            contents,
            manifests: Manifests::default(),
            images: Vec::new(),
            rejected: std::mem::take(&mut names.rejected),
            blobs: BTreeMap::new(),
            originals: HashMap::new(),
        };
        for digest in names
            .entries
            .iter()
            .map(|it| &it.digest)
            .chain(&names.unnamed)
        {
            bundle.load(digest)?;
        }
        bundle.check_manifest_sizes(&names)?;
        bundle.find_blobs()?;
        bundle.drop_scan_reports(&mut names);
        if !names.is_own {
            bundle.drop_absent_platforms(&mut names)?;
        }
        let listed = (names.entries.as_slice(), names.unnamed.as_slice());
        let (images, left) = images::group(&bundle.manifests, listed, fallback)?;
        let named = HashSet::<_>::from_iter(names.entries.iter().map(|it| &it.repository));
        bundle.uses_fallback |= images.iter().any(|it| !named.contains(&it.root.repository));
        bundle.images = images;
        if left > 0 {
            let left = count(left as u64, "manifest");
            let advice = format!("found {left} without a name; pass --repository to import them");
            if bundle.images.is_empty() {
                return Err(Error::Usage(advice));
            }
            bundle.warnings.push(advice);
        }
        if bundle.images.is_empty() && bundle.rejected.is_empty() {
            return Err(bundle.files.invalid("the layout has no images"));
        }
        Ok(bundle)
    }

    /// Keeps only the selected images. Each selector must match one.
    pub fn select(&mut self, selectors: &[Selector]) -> Result<(), Error> {
        let is_idle = |it: &&Selector| !self.images.iter().any(|image| it.matches(&image.root));
        if let Some(selector) = selectors.iter().find(is_idle) {
            return Err(Error::Usage(format!(
                "--only {selector} matches no image; `roadstead bundle show` lists their names"
            )));
        }
        if !selectors.is_empty() {
            let is_selected = |image: &Image| selectors.iter().any(|it| it.matches(&image.root));
            self.images.retain(is_selected);
            self.rejected.clear();
        }
        Ok(())
    }

    /// Fails if every image has a repository, and one of them is not `fallback`.
    pub fn check_fallback(&mut self, fallback: &RepositoryName) -> Result<(), Error> {
        let mut names = self.images.iter().map(|it| &it.root.repository);
        let Some(other) = names.find(|it| *it != fallback) else {
            return Ok(());
        };
        let fact = format!("--repository applies only to images without a name, not to {other}");
        if !self.uses_fallback {
            return Err(Error::Usage(format!(
                "{fact}; nothing was imported. To put them in another place, use --prefix"
            )));
        }
        self.warnings.push(fact);
        Ok(())
    }

    /// Reads a manifest and its children.
    fn load(&mut self, root: &Digest) -> Result<(), Error> {
        let mut walk = Walk::new(Reference::Digest(root.clone()), 0);
        while let Some(step) = walk.next_step() {
            if let Step::Read(link) = step
                && let Reference::Digest(digest) = &link.reference
                && self.manifests.get(digest).is_none()
                && let Some(document) = self.read_manifest(digest, &link.role)?
            {
                let document = Rc::new(document);
                self.manifests.insert(Rc::clone(&document))?;
                walk.enter(link, document)?;
            }
        }
        Ok(())
    }

    fn read_manifest(&self, digest: &Digest, role: &Role) -> Result<Option<Document>, Error> {
        let name = blob_path(digest);
        let contents = self.contents.as_ref();
        let may_be_absent = || contents.is_none_or(|contents| contents.absent.contains(digest));
        let problem = match self.files.read(&name, MANIFEST_BYTES_MAX as u64)? {
            None if *role == Role::Child && may_be_absent() => return Ok(None),
            None => format!("the manifest {name} is missing"),
            Some(body) => match Document::parse(body.into(), digest.algorithm(), None) {
                Ok(mut document) if document.digest == *digest => {
                    let omitted = contents.and_then(|it| it.omitted_platforms.get(digest));
                    document.omitted = omitted.cloned().unwrap_or_default();
                    return Ok(Some(document));
                }
                _ => format!("{name} is altered, or is not a supported manifest"),
            },
        };
        Err(self.files.invalid(problem))
    }

    fn check_manifest_sizes(&self, names: &Names) -> Result<(), Error> {
        let listed = names.sizes.iter().map(|(digest, size)| (digest, *size));
        let nested = self
            .manifests
            .all
            .values()
            .flat_map(|it| declared_sizes(&it.manifest));
        match self.manifests.with_false_size(listed.chain(nested)) {
            Some(digest) => Err(self
                .files
                .invalid(format!("an index has a false size for {digest}"))),
            None => Ok(()),
        }
    }

    fn find_blobs(&mut self) -> Result<(), Error> {
        for document in self.manifests.all.values() {
            for (digest, declared) in document.blobs() {
                let name = blob_path(digest);
                let is_listed = |it: &Contents| it.blobs.contains_key(digest);
                let problem = match self.files.size(&name) {
                    Some(size) if declared.size == size || declared.size == 0 => {
                        self.blobs.insert(digest.clone(), size);
                        continue;
                    }
                    Some(size) => format!(
                        "{name} is truncated or has a false size: {size} bytes, not {}",
                        declared.size
                    ),
                    None if self.contents.as_ref().is_some_and(is_listed) => {
                        format!("{name} is missing")
                    }
                    None => continue,
                };
                return Err(self.files.invalid(problem));
            }
        }
        Ok(())
    }

    /// The receiver's scanner makes its own.
    fn drop_scan_reports(&mut self, names: &mut Names) {
        let all = &mut self.manifests.all;
        let before = all.len();
        all.retain(|_, document| !is_scan_report(document));
        names.entries.retain(|it| all.contains_key(&it.digest));
        names.unnamed.retain(|it| all.contains_key(it));
        if all.len() < before {
            let reports = count((before - all.len()) as u64, "scan report");
            self.warnings.push(format!("ignored {reports}"));
        }
    }

    /// `docker save` writes the whole index, but only the platforms that were pulled.
    fn drop_absent_platforms(&mut self, names: &mut Names) -> Result<(), Error> {
        let mut reduced = HashMap::new();
        for entry in &mut names.entries {
            if !reduced.contains_key(&entry.digest) {
                let document = self.reduce(&entry.digest);
                let digest = document.as_ref().map(|it| it.digest.clone());
                reduced.insert(entry.digest.clone(), digest);
                document.map(|it| self.manifests.insert(it)).transpose()?;
            }
            if let Some(Some(digest)) = reduced.get(&entry.digest) {
                self.warnings.push(format!(
                    "{} lacks some platforms; without them it has another digest, to which its \
                     signatures do not apply",
                    entry.name()
                ));
                let original = std::mem::replace(&mut entry.digest, digest.clone());
                self.originals.insert(digest.clone(), original);
            }
        }
        Ok(())
    }

    /// Returns an index with only its present platforms, if some are present and some are not.
    fn reduce(&self, digest: &Digest) -> Option<Document> {
        let document = self.manifests.get(digest)?;
        let Content::Index { manifests } = &document.manifest.content else {
            return None;
        };
        let is_present = |child: &Descriptor| match self.manifests.get(&child.digest) {
            Some(child) => match &child.manifest.content {
                Content::Image { config, .. } => self.blobs.contains_key(&config.digest),
                Content::Index { .. } => true,
            },
            None => self.blobs.contains_key(&child.digest),
        };
        // BuildKit lists attestations under this platform.
        let runs = |it: &Descriptor| it.platform.as_ref().is_some_and(|it| it.os != "unknown");
        if manifests.iter().all(is_present)
            || document.body.len() > REDUCED_BYTES_MAX
            || !manifests.iter().any(|it| runs(it) && is_present(it))
        {
            return None;
        }
        let mut index: Value = serde_json::from_slice(&document.body).ok()?;
        let mut kept = manifests.iter().map(is_present);
        let listed = index.get_mut("manifests")?.as_array_mut()?;
        listed.retain(|_| kept.next() == Some(true));
        Document::parse(index.to_string().into(), Algorithm::Sha256, None).ok()
    }

    /// The manifests of an image that neither the layout nor, knowingly, its source had.
    pub(crate) fn lost_manifests<'a>(&self, image: &'a Image) -> Vec<&'a Digest> {
        let contents = self.contents.as_ref();
        let is_lost = |digest: &&Digest| contents.is_none_or(|it| !it.absent.contains(*digest));
        image.absent.iter().filter(is_lost).collect()
    }

    /// Checks the content of every blob.
    pub fn inspect(self, progress: &ProgressBar) -> Result<Inspection, Error> {
        let contents = self.contents.as_ref();
        let parts = contents.map_or(0, |it| it.parts.len() as u64);
        // The digests of parts cover their blobs.
        if parts == 0 {
            let files = self.blobs.iter();
            let files = files.map(|(digest, size)| (blob_path(digest), digest.clone(), *size));
            let problems = self.files.check_all(files.collect(), progress);
            if !problems.is_empty() {
                return Err(self.files.invalid(problems.join("; ")));
            }
        }
        let is_accounted = |digest: &Digest| {
            self.blobs.contains_key(digest)
                || contents.is_some_and(|it| it.omitted.contains_key(digest))
        };
        let describe = |image: &Image| {
            let documents = image
                .steps
                .iter()
                .filter_map(|it| self.manifests.get(&it.digest));
            let blobs = documents.flat_map(|it| it.blobs());
            let blobs = blobs.filter(|(digest, it)| !it.is_optional && !is_accounted(digest));
            let mut lacking = blobs.map(|it| it.0).chain(self.lost_manifests(image));
            let result = match lacking.next() {
                Some(digest) => Err(format!("the layout lacks {digest}")),
                None => Ok(Status::Included),
            };
            let index = self.manifests.get(&image.root.digest).map(Rc::as_ref);
            InspectedImage {
                row: Row::new(&image.root.name(), Some(&image.root.digest), result).omitting(index),
                push_time_unix_ms: image.root.push_time,
                attachments: image.attachments,
            }
        };
        let mut images = Vec::from_iter(self.images.iter().map(describe));
        images.extend(self.rejected.into_iter().map(|row| InspectedImage {
            row,
            push_time_unix_ms: None,
            attachments: 0,
        }));
        Ok(Inspection {
            signature: self.signature,
            created_at_unix_ms: contents.map(|it| it.created_at_unix_ms),
            images,
            blobs: self.blobs.len() as u64,
            bytes: self
                .blobs
                .values()
                .fold(0, |sum, it| it.saturating_add(sum)),
            omitted_blobs: contents.map_or(0, |it| it.omitted.len() as u64),
            parts,
            warnings: self.warnings,
        })
    }
}
