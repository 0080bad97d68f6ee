//! Opens a writer's file for `create`, `resume` and `take_over`. Runs on the blocking pool.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::Path;
use std::sync::Arc;

use roadstead_crash::{Point, point};

use super::directories::{self, Directories};
use super::layout::Paths;
use super::mount::size;
use crate::error::{Error, Result};
use crate::key_locks::Lease;
use crate::limits::COPY_BYTES;

/// The paths and shared state needed to open a writer.
#[derive(Debug)]
pub(super) struct Opening {
    pub(super) paths: Paths,
    pub(super) directories: Arc<Directories>,
    pub(super) lease: Arc<Lease>,
}

/// An open file, and the offset at which writing continues.
#[derive(Debug)]
pub(super) struct Opened {
    pub(super) file: File,
    pub(super) offset: u64,
    pub(super) name: Name,
}

/// The state of a file's directory entry when the file is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Name {
    /// The file was just created, and its entry is not durable yet.
    New,
    /// The file is a durable unfinished write.
    Partial,
    /// The file is the durable, sealed object.
    Final,
}

impl Opening {
    pub(super) fn create(&self) -> Result<Opened> {
        point(Point::ObjectCreate);
        self.expect_unfinished()?;
        let file = self.directories.create_file(&self.paths.partial)?;
        point(Point::ObjectCreated);
        Ok(Opened {
            file,
            offset: 0,
            name: Name::New,
        })
    }

    pub(super) fn resume(&self, offset: u64) -> Result<Opened> {
        let partial = &self.paths.partial;
        let failed = |action| move |error| Error::from_io(action, partial, error);
        let file = match File::options().read(true).write(true).open(partial) {
            Ok(file) => file,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                self.expect_unfinished()?;
                return Err(Error::from_io("resume", partial, error));
            }
            Err(error) => return Err(Error::from_io("resume", partial, error)),
        };
        let stored = size(&file, offset).map_err(failed("stat"))?;
        expect_at_least(offset, stored)?;
        file.set_len(offset).map_err(failed("truncate"))?;
        Ok(Opened {
            file,
            offset,
            name: Name::Partial,
        })
    }

    pub(super) fn resume_sealed(&self, offset: u64) -> Result<Opened> {
        let object = &self.paths.object;
        let failed = |action| move |error| Error::from_io(action, object, error);
        let file = File::open(object).map_err(failed("resume"))?;
        expect_at_least(offset, size(&file, offset).map_err(failed("stat"))?)?;
        let name = Name::Final;
        Ok(Opened { file, offset, name })
    }

    pub(super) fn take_over(&self, from: &Paths, offset: u64) -> Result<Opened> {
        self.expect_unfinished()?;
        let (source, source_path) = open_source(from)?;
        let failed = |action, path| move |error| Error::from_io(action, path, error);
        let stored = size(&source, offset).map_err(failed("stat", source_path))?;
        expect_at_least(offset, stored)?;

        let partial = &self.paths.partial;
        match fs::remove_file(partial) {
            Ok(()) => {}
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(Error::from_io("replace", partial, error)),
        }
        // Create a new file instead of truncating the old one, so that a writer that still has the
        // old file open cannot modify this one.
        let file = self.directories.create_file(partial)?;
        let copied = self.copy(&source, source_path, &file, offset);
        if copied.is_err() {
            // The incomplete copy will not be resumed, and a full disk needs the space. If this
            // removal fails, the file is deleted when the key is abandoned.
            let _ = fs::remove_file(partial);
        }
        copied?;
        point(Point::ObjectTakenOver);
        Ok(Opened {
            file,
            offset,
            name: Name::Partial,
        })
    }

    fn copy(&self, source: &File, from: &Path, mut file: &File, offset: u64) -> Result<()> {
        let partial = &self.paths.partial;
        let failed = |action, path| move |error| Error::from_io(action, path, error);
        let mut copied = 0;
        while copied < offset {
            self.ensure_not_abandoned()?;
            let mut part = source.take(COPY_BYTES.min(offset - copied));
            let length = io::copy(&mut part, &mut file).map_err(failed("copy to", partial))?;
            if length == 0 {
                let reason = format!("file ends at byte {copied}, expected {offset} bytes");
                return Err(Error::corrupt(from.display().to_string(), reason));
            }
            copied += length;
        }
        point(Point::ObjectCopied);
        file.sync_data().map_err(failed("fsync", partial))?;
        if let Some(directory) = partial.parent() {
            directories::sync(directory)?;
        }
        // The fsync of a large file is slow. If the copy was abandoned meanwhile, fail so that its
        // space is freed for other uploads.
        self.ensure_not_abandoned()
    }

    /// Fails with [`Error::Stopped`] if the caller no longer waits for the copy.
    fn ensure_not_abandoned(&self) -> Result<()> {
        if self.lease.is_abandoned() {
            return Err(Error::Stopped {
                subject: format!("copy to {}", self.paths.partial.display()),
            });
        }
        Ok(())
    }

    fn expect_unfinished(&self) -> Result<()> {
        let object = &self.paths.object;
        match fs::symlink_metadata(object) {
            Ok(_) => Err(Error::already_exists(object.display().to_string())),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            Err(error) => Err(Error::from_io("stat", object, error)),
        }
    }
}

/// Opens the key's unfinished write or, if there is none, its finished object.
fn open_source(from: &Paths) -> Result<(File, &Path)> {
    match File::open(&from.partial) {
        Ok(file) => Ok((file, &from.partial)),
        // The order matters: a previous writer that is still active may rename the unfinished write
        // to the object, but never the reverse.
        Err(error) if error.kind() == io::ErrorKind::NotFound => File::open(&from.object)
            .map(|file| (file, from.object.as_path()))
            .map_err(|error| Error::from_io("take over", &from.object, error)),
        Err(error) => Err(Error::from_io("take over", &from.partial, error)),
    }
}

fn expect_at_least(offset: u64, stored: u64) -> Result<()> {
    if stored < offset {
        let reason = format!("expected {offset} stored bytes, found {stored}");
        return Err(Error::invalid_checkpoint(reason));
    }
    Ok(())
}
