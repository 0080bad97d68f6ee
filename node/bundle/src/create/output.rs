//! Writes a layout under a temporary name, and renames it when it is complete and durable.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use bytes::Bytes;
use roadstead_base::runtime::mutex::lock;
use roadstead_proto::{Algorithm, Digest, Hasher};

use crate::Error;
use crate::contents::{Part, part_name};
use crate::layout::archive;
use crate::layout::archive::{BLOCK_BYTES, refusal};
use crate::limits::PARTS_MAX;

/// Where a new bundle goes.
#[derive(Debug)]
pub struct Destination {
    pub(crate) path: PathBuf,
    pub(crate) part_bytes: Option<u64>,
    is_file: bool,
}

impl Destination {
    pub fn new(path: &Path, part_bytes: Option<u64>) -> Result<Self, Error> {
        let path: PathBuf = path.components().collect();
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let is_file = name.ends_with(".tar");
        let problem = if name.is_empty() || path.symlink_metadata().is_ok() {
            "already exists; choose a new name"
        } else if is_file && part_bytes.is_some() {
            "names a tar file, but --split writes a directory of parts"
        } else if [".gz", ".tgz", ".zst"].iter().any(|it| name.ends_with(it)) {
            "names a compressed file, but layers are already compressed; use a name with .tar"
        } else {
            return Ok(Self {
                path,
                part_bytes,
                is_file,
            });
        };
        Err(Error::Usage(format!("{} {problem}", path.display())))
    }

    /// Whether files must be written one at a time.
    pub(crate) fn is_archive(&self) -> bool {
        self.is_file || self.part_bytes.is_some()
    }
}

/// A tar file, or its parts.
struct Archive {
    /// The file, or the directory of the parts.
    path: PathBuf,
    part_bytes: Option<u64>,
    finished: Vec<Part>,
    file: File,
    written: u64,
    hasher: Hasher,
}

fn writable(path: &Path) -> io::Result<File> {
    let mut options = OpenOptions::new();
    options.write(true).create(true).truncate(false).open(path)
}

impl Archive {
    fn write(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            if Some(self.written) == self.part_bytes {
                self.finish_part()?;
                if self.finished.len() == PARTS_MAX {
                    return Err(refusal(too_many_parts()));
                }
                self.file = writable(&self.path.join(part_name(self.finished.len())))?;
            }
            let room = self.part_bytes.unwrap_or(u64::MAX) - self.written;
            let (head, rest) = bytes.split_at(room.min(bytes.len() as u64) as usize);
            self.file.write_all_at(head, self.written)?;
            if self.part_bytes.is_some() {
                self.hasher.update(head);
            }
            self.written += head.len() as u64;
            bytes = rest;
        }
        Ok(())
    }

    fn finish_part(&mut self) -> io::Result<()> {
        let hasher = std::mem::replace(&mut self.hasher, Hasher::new(Algorithm::Sha256));
        self.finished.push(Part {
            size: std::mem::take(&mut self.written),
            digest: hasher.finish(),
        });
        self.file.sync_all()
    }

    fn add(&mut self, name: &str, size: u64, content: Content<'_>) -> io::Result<bool> {
        let (parts, written, hasher) = (self.finished.len(), self.written, self.hasher.clone());
        self.write(&archive::header(name, size)?)?;
        if content(&mut |bytes| self.write(bytes))? {
            let padding = size.next_multiple_of(BLOCK_BYTES) - size;
            return self.write(&vec![0; padding as usize]).map(|()| true);
        }
        while self.finished.len() > parts {
            fs::remove_file(self.path.join(part_name(self.finished.len())))?;
            self.finished.pop();
            self.file = writable(&self.path.join(part_name(self.finished.len())))?;
        }
        (self.written, self.hasher) = (written, hasher);
        self.file.set_len(written).map(|()| false)
    }
}

pub(crate) fn too_many_parts() -> String {
    format!("a bundle has at most {PARTS_MAX} parts; choose a larger size with --split")
}

type Sink<'a> = &'a mut dyn FnMut(&[u8]) -> io::Result<()>;

/// Passes a file's bytes to a sink, and returns whether they were the right ones.
type Content<'a> = &'a mut dyn FnMut(Sink<'_>) -> io::Result<bool>;

/// A bundle that is being written. Dropping it unfinished removes it.
pub(crate) struct Output {
    path: PathBuf,
    partial: PathBuf,
    /// Keeps another command from taking this for the leftover of an interrupted one.
    lock: File,
    part_bytes: Option<u64>,
    archive: Option<Mutex<Archive>>,
}

fn remove(path: &Path) -> io::Result<()> {
    if path.symlink_metadata()?.is_dir() {
        return fs::remove_dir_all(path);
    }
    fs::remove_file(path)
}

fn open_locked(path: &Path) -> io::Result<File> {
    let file = File::open(path)?;
    // Some file systems have no locks.
    if matches!(file.try_lock(), Err(fs::TryLockError::WouldBlock)) {
        return Err(refusal("another command is writing this bundle"));
    }
    Ok(file)
}

impl Output {
    pub(crate) fn create(destination: &Destination) -> Result<Self, Error> {
        let mut partial = destination.path.clone().into_os_string();
        partial.push(".partial");
        let partial = PathBuf::from(partial);
        Self::start(destination, &partial).map_err(Error::in_file(&partial))
    }

    fn start(destination: &Destination, partial: &Path) -> io::Result<Self> {
        if partial.exists() {
            open_locked(partial).and_then(|_lock| remove(partial))?;
        }
        let part_bytes = destination.part_bytes;
        let file = if destination.is_file {
            Some(File::create_new(partial)?)
        } else {
            fs::create_dir(partial)?;
            let first = part_bytes.map(|_| writable(&partial.join(part_name(0))));
            first.transpose()?
        };
        let archive = file.map(|file| Archive {
            path: partial.to_owned(),
            part_bytes,
            finished: Vec::new(),
            file,
            written: 0,
            hasher: Hasher::new(Algorithm::Sha256),
        });
        Ok(Self {
            path: destination.path.clone(),
            partial: partial.to_owned(),
            lock: open_locked(partial)?,
            part_bytes,
            archive: archive.map(Mutex::new),
        })
    }

    fn add_to_directory(&self, name: &str, content: Content<'_>) -> io::Result<bool> {
        let path = self.partial.join(name);
        path.parent().map(fs::create_dir_all).transpose()?;
        let mut file = File::create_new(&path)?;
        if content(&mut |bytes| file.write_all(bytes))? {
            return file.sync_all().map(|()| true);
        }
        fs::remove_file(path).map(|()| false)
    }

    fn add_content(&self, name: &str, size: u64, content: Content<'_>) -> Result<bool, Error> {
        let added = match &self.archive {
            Some(archive) => lock(archive).add(name, size, content),
            None => self.add_to_directory(name, content),
        };
        added.map_err(Error::in_file(&self.partial))
    }

    pub(crate) fn add(&self, name: &str, bytes: &[u8]) -> Result<(), Error> {
        let content: Content<'_> = &mut |sink| sink(bytes).map(|()| true);
        self.add_content(name, bytes.len() as u64, content)
            .map(drop)
    }

    /// Returns `false`, and keeps nothing, unless the chunks have this size and digest.
    pub(crate) fn add_blob(
        &self,
        (digest, size): (&Digest, u64),
        chunks: &mut dyn Iterator<Item = Bytes>,
    ) -> Result<bool, Error> {
        self.add_content(
            &crate::layout::files::blob_path(digest),
            size,
            &mut |sink| {
                let (mut hasher, mut length) = (Hasher::new(digest.algorithm()), 0);
                for chunk in &mut *chunks {
                    hasher.update(&chunk);
                    length += chunk.len() as u64;
                    sink(&chunk)?;
                }
                Ok(length == size && hasher.finish() == *digest)
            },
        )
    }

    fn end_archive(&self) -> Result<Vec<Part>, Error> {
        let Some(archive) = &self.archive else {
            return Ok(Vec::new());
        };
        let mut archive = lock(archive);
        let ended = archive.write(&[0; 2 * BLOCK_BYTES as usize]);
        let ended = ended.and_then(|()| archive.finish_part());
        ended.map_err(Error::in_file(&self.partial))?;
        Ok(std::mem::take(&mut archive.finished))
    }

    /// Adds the index and the files that `describe` makes from the parts, and renames the bundle.
    /// What a reader needs first is written last, so that an unfinished bundle is never accepted.
    pub(crate) fn finish(
        &self,
        (index_name, index): (&str, &[u8]),
        describe: impl FnOnce(Vec<Part>) -> Result<Vec<(&'static str, Vec<u8>)>, Error>,
    ) -> Result<(), Error> {
        if self.part_bytes.is_some() {
            self.add(index_name, index)?;
            for (name, bytes) in describe(self.end_archive()?)? {
                let added = self.add_to_directory(name, &mut |sink| sink(&bytes).map(|()| true));
                added.map_err(Error::in_file(&self.partial))?;
            }
        } else {
            for (name, bytes) in describe(Vec::new())? {
                self.add(name, &bytes)?;
            }
            self.add(index_name, index)?;
            self.end_archive()?;
        }
        self.publish().map_err(Error::in_file(&self.path))
    }

    fn publish(&self) -> io::Result<()> {
        for name in ["blobs/sha256", "blobs/sha512", "blobs"] {
            if let Ok(directory) = File::open(self.partial.join(name)) {
                directory.sync_all()?;
            }
        }
        self.lock.sync_all()?;
        if self.path.symlink_metadata().is_ok() {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        fs::rename(&self.partial, &self.path)?;
        let path = std::path::absolute(&self.path)?;
        File::open(path.parent().unwrap_or(&path))?.sync_all()
    }
}

impl Drop for Output {
    fn drop(&mut self) {
        // After the rename, there is nothing to remove.
        let _ = remove(&self.partial);
    }
}
