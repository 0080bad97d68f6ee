//! Reads the files of a layout from a directory, an archive or the parts of one.

use std::collections::HashMap;
use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use indicatif::ProgressBar;
use roadstead_base::format;
use roadstead_base::runtime::mutex::lock;
use roadstead_proto::{Algorithm, Digest, Hasher};
use rustix::fs::{Mode, OFlags};

use super::archive::{self, Extent, Listing, refusal};
use super::index::INDEX;
use super::legacy::LEGACY_INDEX;
use crate::Error;
use crate::contents::{CONTENTS, Part, part_name};
use crate::limits::{
    CHUNK_BYTES, EXPANDED_DOCUMENTS_ALLOWED, EXPANSION_MAX, FILES_MAX, TRANSFERS_MAX,
};

#[derive(Debug)]
enum Storage {
    Directory,
    Archive(File),
    /// The files among which the parts are, and the size of each.
    Parts(Box<Files>, Vec<u64>),
}

#[derive(Debug)]
pub(crate) struct Files {
    path: PathBuf,
    storage: Storage,
    listing: Listing,
    /// Files that exist only in memory.
    added: HashMap<String, Vec<u8>>,
    /// The bytes that [`Self::read`] may still return.
    allowance: AtomicU64,
}

pub(crate) fn blob_path(digest: &Digest) -> String {
    format!("blobs/{}/{}", digest.algorithm(), digest.hex())
}

/// Neither follows a link nor waits for a pipe, in case a listed file has been replaced.
fn open_listed(path: &Path) -> io::Result<File> {
    let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    Ok(rustix::fs::open(path, flags, Mode::empty())?.into())
}

fn list_directory(root: &Path) -> io::Result<Listing> {
    let (mut files, mut pending, mut count) = (Listing::new(), vec![String::new()], 0);
    while let Some(prefix) = pending.pop() {
        for entry in fs::read_dir(root.join(&prefix))? {
            let entry = entry?;
            let name = format!("{prefix}{}", entry.file_name().to_string_lossy());
            let metadata = entry.metadata()?;
            count += 1;
            if count > FILES_MAX {
                return Err(archive::too_many_files());
            } else if metadata.is_file() {
                let size = metadata.len();
                files.insert(name, Extent { offset: 0, size });
            } else if metadata.is_symlink() {
                return Err(refusal(format!("`{name}` is a link")));
            } else if !metadata.is_dir() {
                return Err(refusal(format!("`{name}` is not a regular file")));
            } else if name == "blobs" || prefix == "blobs/" {
                pending.push(format!("{name}/"));
            }
        }
    }
    Ok(files)
}

/// Enters the directory that an archive was made of, as by `tar cf week-12.tar week-12`.
fn entered(listing: Listing) -> Listing {
    let is_mark = |name: &str| [INDEX, CONTENTS, LEGACY_INDEX, &part_name(0)].contains(&name);
    if listing.keys().any(|name| is_mark(name)) {
        return listing;
    }
    let marks = listing.keys().filter_map(|name| name.rsplit_once('/'));
    let mut roots = marks.filter(|it| is_mark(it.1)).map(|it| it.0);
    let root = roots.next().filter(|first| roots.all(|it| it == *first));
    let Some(root) = root.map(|it| format!("{it}/")) else {
        return listing;
    };
    let below = |(name, extent): (String, _)| Some((name.strip_prefix(&root)?.to_owned(), extent));
    listing.into_iter().filter_map(below).collect()
}

fn read_parts(
    files: &Files,
    sizes: &[u64],
    mut offset: u64,
    mut buffer: &mut [u8],
) -> io::Result<()> {
    for (position, size) in sizes.iter().enumerate() {
        if offset < *size && !buffer.is_empty() {
            let length = (size - offset).min(buffer.len() as u64);
            let (head, rest) = buffer.split_at_mut(length as usize);
            files.fill(&part_name(position), offset, head)?;
            buffer = rest;
        }
        offset = offset.saturating_sub(*size);
    }
    if !buffer.is_empty() {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(())
}

impl Files {
    pub(crate) fn open(path: &Path) -> Result<Self, Error> {
        let mut allowance = u64::MAX;
        let mut open = || -> io::Result<_> {
            let metadata = fs::metadata(path)?;
            if metadata.is_dir() {
                return Ok((Storage::Directory, list_directory(path)?));
            } else if !metadata.is_file() {
                return Err(refusal("expected a directory or a regular file"));
            } else if path.ends_with(part_name(0)) {
                return Err(refusal("this is a part of a bundle; name its directory"));
            }
            if let Some((spool, listing)) = archive::decompress(File::open(path)?)? {
                allowance = metadata.len().saturating_mul(EXPANSION_MAX);
                return Ok((Storage::Archive(spool), listing));
            }
            let file = File::open(path)?;
            let listing = archive::list(&mut |offset, buffer| file.read_exact_at(buffer, offset))?;
            Ok((Storage::Archive(file), listing))
        };
        let (storage, listing) = open().map_err(Error::in_file(path))?;
        Ok(Self {
            path: path.to_owned(),
            storage,
            listing: entered(listing),
            added: HashMap::new(),
            allowance: allowance.max(EXPANDED_DOCUMENTS_ALLOWED).into(),
        })
    }

    /// Checks the parts among these files, and opens the archive that they form.
    pub(crate) fn join(self, parts: &[Part], progress: &ProgressBar) -> Result<Self, Error> {
        let sizes = Vec::from_iter(parts.iter().map(|it| it.size));
        let named = parts.iter().enumerate();
        let named = named.map(|(at, it)| (part_name(at), it.digest.clone(), it.size));
        let problems = self.check_all(named.collect(), progress);
        if !problems.is_empty() {
            return Err(self.invalid(problems.join("; ")));
        }
        let read_at = &mut |offset, buffer: &mut [u8]| read_parts(&self, &sizes, offset, buffer);
        let listing = archive::list(read_at).map_err(Error::in_file(&self.path))?;
        Ok(Self {
            path: self.path.clone(),
            listing,
            added: HashMap::new(),
            allowance: self.allowance.load(Ordering::Relaxed).into(),
            storage: Storage::Parts(Box::new(self), sizes),
        })
    }

    pub(crate) fn is_directory(&self) -> bool {
        matches!(self.storage, Storage::Directory)
    }

    pub(crate) fn add(&mut self, name: String, content: Vec<u8>) {
        let size = content.len() as u64;
        self.listing
            .insert(name.clone(), Extent { offset: 0, size });
        self.added.insert(name, content);
    }

    /// Gives a file of an archive a second name.
    pub(crate) fn link(&mut self, name: String, existing: &str) {
        let extent = self.listing.get(existing).copied();
        self.listing.extend(extent.map(|it| (name, it)));
    }

    pub(crate) fn invalid(&self, reason: impl Into<String>) -> Error {
        Error::in_file(&self.path)(reason.into())
    }

    pub(crate) fn size(&self, name: &str) -> Option<u64> {
        self.listing.get(name).map(|it| it.size)
    }

    /// Reads at most `length` bytes, starting at `start`.
    pub(crate) fn read_at(&self, name: &str, start: u64, length: usize) -> io::Result<Vec<u8>> {
        let extent = self.listing.get(name).ok_or(io::ErrorKind::NotFound)?;
        let mut buffer = vec![0; extent.size.saturating_sub(start).min(length as u64) as usize];
        self.fill(name, start, &mut buffer)?;
        Ok(buffer)
    }

    /// The caller has checked that the file is large enough.
    fn fill(&self, name: &str, start: u64, buffer: &mut [u8]) -> io::Result<()> {
        let extent = self.listing.get(name).ok_or(io::ErrorKind::NotFound)?;
        let offset = extent.offset + start;
        if let Some(content) = self.added.get(name) {
            return content
                .get(start as usize..)
                .unwrap_or_default()
                .read_exact(buffer);
        }
        match &self.storage {
            Storage::Directory => open_listed(&self.path.join(name))?.read_exact_at(buffer, offset),
            Storage::Archive(file) => file.read_exact_at(buffer, offset),
            Storage::Parts(files, sizes) => read_parts(files, sizes, offset, buffer),
        }
    }

    /// Reads a whole file, if it exists.
    pub(crate) fn read(&self, name: &str, bytes_max: u64) -> Result<Option<Vec<u8>>, Error> {
        match self.size(name) {
            None => Ok(None),
            Some(size) if size > bytes_max => {
                let limit = format::size(bytes_max);
                Err(self.invalid(format!("{name} is larger than {limit}")))
            }
            Some(size) if !self.added.contains_key(name) && !self.spend(size) => {
                Err(self.invalid(format!(
                    "its documents expand to more than {EXPANSION_MAX} times its size; if you \
                     trust it, decompress it first"
                )))
            }
            Some(size) => (self.read_at(name, 0, size as usize).map(Some))
                .map_err(|error| self.invalid(format!("cannot read {name}: {error}"))),
        }
    }

    fn spend(&self, bytes: u64) -> bool {
        let (order, spend) = (Ordering::Relaxed, |left: u64| left.checked_sub(bytes));
        self.allowance.try_update(order, order, spend).is_ok()
    }

    /// Fails unless a file has this size and digest.
    pub(crate) fn check(
        &self,
        name: &str,
        (digest, size): (&Digest, u64),
        progress: &ProgressBar,
    ) -> Result<(), String> {
        match self.size(name) {
            None => return Err(format!("{name} is missing")),
            Some(found) if found < size => {
                return Err(format!("{name} is truncated to {found} of {size} bytes"));
            }
            Some(found) if found > size => {
                return Err(format!(
                    "{name} is altered: it has {found} bytes, not {size}"
                ));
            }
            Some(_) => {}
        }
        if self.digest(name, digest.algorithm(), progress)? != *digest {
            return Err(format!("{name} is altered: it does not match its digest"));
        }
        Ok(())
    }

    pub(crate) fn digest(
        &self,
        name: &str,
        algorithm: Algorithm,
        progress: &ProgressBar,
    ) -> Result<Digest, String> {
        let mut hasher = Hasher::new(algorithm);
        for start in (0..self.size(name).unwrap_or(0)).step_by(CHUNK_BYTES) {
            let chunk = self.read_at(name, start, CHUNK_BYTES);
            let chunk = chunk.map_err(|error| format!("cannot read {name}: {error}"))?;
            hasher.update(&chunk);
            progress.inc(chunk.len() as u64);
        }
        Ok(hasher.finish())
    }

    /// Checks several files concurrently, and returns their problems.
    pub(crate) fn check_all(
        &self,
        files: Vec<(String, Digest, u64)>,
        progress: &ProgressBar,
    ) -> Vec<String> {
        progress.reset();
        progress.set_message("checking");
        progress.set_length(files.iter().fold(0, |sum, it| it.2.saturating_add(sum)));
        let (pending, problems) = (Mutex::new(files.into_iter()), Mutex::new(Vec::new()));
        let next = || lock(&pending).next();
        std::thread::scope(|scope| {
            for _ in 0..TRANSFERS_MAX {
                scope.spawn(|| {
                    while let Some((name, digest, size)) = next() {
                        let problem = self.check(&name, (&digest, size), progress).err();
                        lock(&problems).extend(problem);
                    }
                });
            }
        });
        let mut problems = std::mem::take(&mut *lock(&problems));
        problems.sort();
        problems
    }
}
