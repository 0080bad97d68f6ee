//! Reads objects. The next chunk is read on the blocking pool while the consumer handles the
//! current one.

use std::fs::{self, File};
use std::io;
use std::ops::Range;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream;
use rustix::buffer::spare_capacity;
use rustix::fs::OFlags;
use rustix::io::Errno;
use tokio::task::JoinHandle;

use super::mount::look_up;
use super::{blocking, probe};
use crate::error::{Error, Result};
use crate::limits::{READ_CHUNK_BYTES, SMALL_READ_BYTES};
use crate::store::{BlobReader, range_within};

/// An open object.
#[derive(Debug)]
pub(super) struct Object {
    file: Arc<File>,
    path: Arc<Path>,
    // The root directory of the store.
    root: Arc<Path>,
    size: u64,
    modified_unix_ms: i64,
}

/// Opens an object. Runs on the blocking pool.
pub(super) fn open(path: PathBuf, root: Arc<Path>) -> Result<Object> {
    let file = look_up(&root, &path, File::open)
        .map_err(|error| read_error("open", &path, &root, error))?;
    // Access times are never used, and the kernel would update them for each page that is sent.
    // Errors are ignored, because the file may belong to another user.
    let _ = rustix::fs::fcntl_setfl(&file, OFlags::NOATIME);
    let found = file
        .metadata()
        .map_err(|error| Error::from_io("stat", &path, error))?;
    let size = size_of(&path, &found)?;
    Ok(Object {
        file: Arc::new(file),
        path: path.into(),
        root,
        size,
        modified_unix_ms: found
            .mtime()
            .saturating_mul(1000)
            .saturating_add(found.mtime_nsec() / 1_000_000),
    })
}

/// Returns the size of an object. Runs on the blocking pool.
pub(super) fn size(path: &Path, root: &Path) -> Result<u64> {
    let found =
        look_up(root, path, fs::metadata).map_err(|error| read_error("stat", path, root, error))?;
    size_of(path, &found)
}

fn size_of(path: &Path, found: &fs::Metadata) -> Result<u64> {
    if found.is_file() {
        return Ok(found.len());
    }
    // A parent directory of other keys is not an object.
    Err(Error::not_found(path.display().to_string()))
}

/// Converts an error from opening, statting or reading an object.
fn read_error(action: &str, path: &Path, root: &Path, error: io::Error) -> Error {
    let subject = format!("{action} {}", path.display());
    match Errno::from_io_error(&error) {
        // The object cannot exist if a parent in its path is a file.
        Some(Errno::NOTDIR) => Error::NotFound {
            subject,
            source: Some(error.into()),
        },
        // The disk works but cannot read this file, so the data is lost. Other errors may be
        // transient.
        Some(Errno::IO | Errno::UCLEAN | Errno::BADMSG) if probe::is_operational(root) => {
            Error::corrupt(subject, error.to_string())
        }
        _ => Error::from_io(action, path, error),
    }
}

impl Object {
    /// Runs on the blocking pool. A small range is read immediately, because a second task would
    /// cost more than the read.
    pub(super) fn read(self, range: Option<Range<u64>>) -> Result<BlobReader> {
        let range = range_within(range, self.size)?;
        let (size, file) = (self.size, Arc::clone(&self.file));
        let modified = Some(self.modified_unix_ms);
        let chunks = if (1..=SMALL_READ_BYTES).contains(&(range.end - range.start)) {
            stream::iter([self.chunk(range.clone())]).boxed()
        } else {
            let reading = Reading {
                object: Arc::new(self),
                rest: range.clone(),
                ahead: None,
            };
            stream::unfold(reading, Reading::next).boxed()
        };
        Ok(BlobReader::new(size, range, chunks)
            .with_file(file)
            .modified_at(modified))
    }

    /// Reads one chunk. Runs on the blocking pool.
    fn chunk(&self, part: Range<u64>) -> Result<Bytes> {
        // The length is at most `READ_CHUNK_BYTES`, so the cast is lossless.
        let length = (part.end - part.start) as usize;
        let mut chunk = Vec::with_capacity(length);
        while chunk.len() < length {
            let position = part.start + chunk.len() as u64;
            match rustix::io::pread(&self.file, spare_capacity(&mut chunk), position) {
                Ok(0) => {
                    let reason = format!("file ends at byte {position} of {}", self.size);
                    return Err(Error::corrupt(self.path.display().to_string(), reason));
                }
                Ok(_) | Err(Errno::INTR) => {}
                Err(error) => return Err(read_error("read", &self.path, &self.root, error.into())),
            }
        }
        // The vector's capacity may exceed the requested length, so the read may have returned
        // more.
        chunk.truncate(length);
        Ok(Bytes::from(chunk))
    }
}

/// The state between two chunks.
#[derive(Debug)]
struct Reading {
    object: Arc<Object>,
    /// The range for which no read has been started yet.
    rest: Range<u64>,
    ahead: Option<JoinHandle<Result<Bytes>>>,
}

impl Reading {
    async fn next(mut self) -> Option<(Result<Bytes>, Self)> {
        let current = self.ahead.take().or_else(|| self.start_next_read())?;
        let chunk = blocking::joined("read", current.await);
        if chunk.is_ok() {
            self.ahead = self.start_next_read();
        } else {
            // An error is the last item.
            self.rest.start = self.rest.end;
        }
        Some((chunk, self))
    }

    fn start_next_read(&mut self) -> Option<JoinHandle<Result<Bytes>>> {
        if self.rest.is_empty() {
            return None;
        }
        let end = self.rest.end.min(self.rest.start + READ_CHUNK_BYTES as u64);
        let part = self.rest.start..end;
        self.rest.start = end;
        let object = Arc::clone(&self.object);
        Some(tokio::task::spawn_blocking(move || object.chunk(part)))
    }
}
