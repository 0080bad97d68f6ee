//! Writes, fsyncs and renames a writer's file. Runs on the blocking pool.

use std::collections::VecDeque;
use std::fs::{self, File};
use std::io::{self, IoSlice};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use roadstead_crash::{Point, point};
use tokio::sync::OwnedSemaphorePermit;

use super::direct::Buffer;
use super::directories;
use super::opening::{Name, Opened, Opening};
use crate::error::{Error, Result};

/// The file being written, shared with tasks on the blocking pool.
#[derive(Debug)]
pub(super) struct Target {
    file: File,
    opening: Opening,
    /// The offset at which the file was opened.
    pub(super) offset: u64,
    /// The state of its name at that time.
    pub(super) name: Name,
    is_name_durable: AtomicBool,
}

impl Target {
    pub(super) fn new(opening: Opening, opened: Opened) -> Self {
        let Opened { file, offset, name } = opened;
        Self {
            file,
            opening,
            offset,
            name,
            is_name_durable: AtomicBool::new(name != Name::New),
        }
    }

    pub(super) fn partial(&self) -> &Path {
        &self.opening.paths.partial
    }

    pub(super) fn write(&self, batch: Batch) -> Result<()> {
        point(Point::ObjectWrite);
        batch
            .write(&self.file)
            .map_err(|error| Error::from_io("write", self.partial(), error))?;
        point(Point::ObjectWritten);
        Ok(())
    }

    pub(super) fn sync_data(&self) -> Result<()> {
        self.file
            .sync_data()
            .map_err(|error| Error::from_io("fsync", self.partial(), error))
    }

    pub(super) fn checkpoint(&self, batch: Batch) -> Result<()> {
        self.write(batch)?;
        self.sync_data()?;
        point(Point::ObjectSynced);
        if !self.is_name_durable.load(Ordering::Relaxed) {
            self.sync_directory()?;
            self.is_name_durable.store(true, Ordering::Relaxed);
        }
        point(Point::ObjectCheckpointed);
        Ok(())
    }

    pub(super) fn finish(&self, batch: Batch, size: u64) -> Result<()> {
        self.write(batch)?;
        self.file
            .sync_all()
            .map_err(|error| Error::from_io("fsync", self.partial(), error))?;
        self.publish(size)
    }

    /// Checks the file's size and durably renames it to the object. This is the last step of
    /// `finish`, and the only one if a checkpoint has already synced every byte.
    pub(super) fn publish(&self, size: u64) -> Result<()> {
        expect_size(self.file.metadata(), self.partial(), size)?;
        point(Point::ObjectRename);
        // The data is already durable, so the final name never refers to incomplete content.
        fs::rename(self.partial(), &self.opening.paths.object)
            .map_err(|error| Error::from_io("finish", self.partial(), error))?;
        point(Point::ObjectRenamed);
        self.sync_directory()?;
        point(Point::ObjectFinished);
        Ok(())
    }

    /// Checks that a sealed object still exists. Nothing else remains to finish it.
    pub(super) fn check_sealed(&self, size: u64) -> Result<()> {
        let object = &self.opening.paths.object;
        expect_size(fs::metadata(object), object, size)
    }

    fn sync_directory(&self) -> Result<()> {
        match self.partial().parent() {
            Some(directory) => directories::sync(directory),
            None => Ok(()),
        }
    }
}

/// Fails if the file was modified externally.
fn expect_size(found: io::Result<fs::Metadata>, path: &Path, size: u64) -> Result<()> {
    let found = found.map_err(|error| Error::from_io("stat", path, error))?;
    if found.len() != size {
        let reason = format!("wrote {size} bytes, but the file has {}", found.len());
        return Err(Error::corrupt(path.display().to_string(), reason));
    }
    Ok(())
}

/// Bytes to write at one position in the file: the aligned buffer, then the chunks.
#[derive(Debug)]
pub(super) struct Batch {
    pub(super) position: u64,
    pub(super) aligned: Option<Buffer>,
    pub(super) chunks: VecDeque<Bytes>,
    /// Released when the batch has been written.
    pub(super) _permit: Option<OwnedSemaphorePermit>,
}

impl Batch {
    fn write(self, file: &File) -> io::Result<()> {
        let (mut position, mut slices) = (self.position, Vec::new());
        if let Some(aligned) = &self.aligned {
            let rest = aligned.write(file, position)?;
            position += (aligned.bytes().len() - rest.len()) as u64;
            if !rest.is_empty() {
                slices.push(IoSlice::new(rest));
            }
        }
        slices.extend(self.chunks.iter().map(|chunk| IoSlice::new(chunk)));
        write_at(file, slices, position)?;
        if let Some(aligned) = self.aligned {
            aligned.recycle();
        }
        Ok(())
    }
}

/// Writes all slices consecutively, starting at `position`.
fn write_at(file: &File, mut slices: Vec<IoSlice<'_>>, mut position: u64) -> io::Result<()> {
    let mut rest = slices.as_mut_slice();
    while !rest.is_empty() {
        match rustix::io::pwritev(file, rest, position) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(written) => {
                position += written as u64;
                IoSlice::advance_slices(&mut rest, written);
            }
            Err(rustix::io::Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}
