//! Reads the files of a layout from a directory, an archive or the parts of one.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use indicatif::ProgressBar;
use roadstead_proto::{Digest, Hasher};
use rustix::fs::{Mode, OFlags};

use super::Error;
use super::archive::{self, Extent, Listing, refusal};
use super::contents::{Part, part_name};
use super::limits::{CHUNK_BYTES, FILES_MAX, TRANSFERS_MAX};
use crate::base::format;
use crate::base::mutex::lock;

#[derive(Debug)]
enum Storage {
    Directory,
    Archive(File),
    /// The size of each part.
    Parts(Vec<u64>),
}

#[derive(Debug)]
pub(super) struct Files {
    path: PathBuf,
    storage: Storage,
    listing: Listing,
}

pub(super) fn blob_path(digest: &Digest) -> String {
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

fn read_parts(
    root: &Path,
    sizes: &[u64],
    mut offset: u64,
    mut buffer: &mut [u8],
) -> io::Result<()> {
    for (position, size) in sizes.iter().enumerate() {
        if offset < *size && !buffer.is_empty() {
            let length = (size - offset).min(buffer.len() as u64);
            let (head, rest) = buffer.split_at_mut(length as usize);
            open_listed(&root.join(part_name(position)))?.read_exact_at(head, offset)?;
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
    pub(super) fn open(path: &Path) -> Result<Self, Error> {
        let open = || -> io::Result<_> {
            let metadata = fs::metadata(path)?;
            if metadata.is_dir() {
                return Ok((Storage::Directory, list_directory(path)?));
            } else if !metadata.is_file() {
                return Err(refusal("expected a directory or a regular file"));
            } else if path.ends_with(part_name(0)) {
                return Err(refusal("this is a part of a bundle; name its directory"));
            }
            if let Some((spool, listing)) = archive::decompress(File::open(path)?)? {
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
            listing,
        })
    }

    /// Checks the parts in this directory, and opens the archive that they form.
    pub(super) fn join(self, parts: &[Part], progress: &ProgressBar) -> Result<Self, Error> {
        if !matches!(self.storage, Storage::Directory) {
            return Err(self.invalid("the parts of a bundle must be in a directory"));
        }
        let sizes = Vec::from_iter(parts.iter().map(|it| it.size));
        let named = parts.iter().enumerate();
        let named = named.map(|(at, it)| (part_name(at), it.digest.clone(), it.size));
        let problems = self.check_all(named.collect(), progress);
        if !problems.is_empty() {
            return Err(self.invalid(problems.join("; ")));
        }
        let read_at =
            &mut |offset, buffer: &mut [u8]| read_parts(&self.path, &sizes, offset, buffer);
        let listing = archive::list(read_at).map_err(Error::in_file(&self.path))?;
        Ok(Self {
            storage: Storage::Parts(sizes),
            listing,
            ..self
        })
    }

    pub(super) fn invalid(&self, reason: impl Into<String>) -> Error {
        Error::in_file(&self.path)(reason.into())
    }

    pub(super) fn size(&self, name: &str) -> Option<u64> {
        self.listing.get(name).map(|it| it.size)
    }

    /// Reads at most `length` bytes, starting at `start`.
    pub(super) fn read_at(&self, name: &str, start: u64, length: usize) -> io::Result<Vec<u8>> {
        let extent = self.listing.get(name).ok_or(io::ErrorKind::NotFound)?;
        let mut buffer = vec![0; extent.size.saturating_sub(start).min(length as u64) as usize];
        let offset = extent.offset + start;
        match &self.storage {
            Storage::Directory => {
                open_listed(&self.path.join(name))?.read_exact_at(&mut buffer, offset)?;
            }
            Storage::Archive(file) => file.read_exact_at(&mut buffer, offset)?,
            Storage::Parts(sizes) => read_parts(&self.path, sizes, offset, &mut buffer)?,
        }
        Ok(buffer)
    }

    /// Reads a whole file, if it exists.
    pub(super) fn read(&self, name: &str, bytes_max: u64) -> Result<Option<Vec<u8>>, Error> {
        match self.size(name) {
            None => Ok(None),
            Some(size) if size > bytes_max => {
                let limit = format::size(bytes_max);
                Err(self.invalid(format!("{name} is larger than {limit}")))
            }
            Some(size) => (self.read_at(name, 0, size as usize).map(Some))
                .map_err(|error| self.invalid(format!("cannot read {name}: {error}"))),
        }
    }

    /// Fails unless a file has this size and digest.
    pub(super) fn check(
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
        let mut hasher = Hasher::new(digest.algorithm());
        for start in (0..size).step_by(CHUNK_BYTES) {
            let chunk = self.read_at(name, start, CHUNK_BYTES);
            let chunk = chunk.map_err(|error| format!("cannot read {name}: {error}"))?;
            hasher.update(&chunk);
            progress.inc(chunk.len() as u64);
        }
        if hasher.finish() != *digest {
            return Err(format!("{name} is altered: it does not match its digest"));
        }
        Ok(())
    }

    /// Checks several files concurrently, and returns their problems.
    pub(super) fn check_all(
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
