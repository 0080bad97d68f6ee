//! Copies the data directory of a stopped node, for commands that must not change it.

use std::path::Path;
use std::{fs, io};

use super::{Metadata, open_error};
use crate::error::OpenError;
use crate::identity::Identity;

impl Metadata {
    /// Copies `datadir` to the new directory `target`. Does nothing if it contains no metadata.
    /// A node that runs on the copy must not write to the object store.
    ///
    /// # Errors
    /// [`OpenError`], also if the node is running.
    pub fn copy_directory(datadir: &Path, target: &Path) -> Result<(), OpenError> {
        if Self::is_fresh(datadir) {
            return Ok(());
        }
        let _lock = Identity::open(datadir)?;
        fs::create_dir(target)
            .and_then(|()| {
                let names = ["identity", "log", "snapshots", "state"].into_iter();
                names
                    .filter(|name| datadir.join(name).exists())
                    .try_for_each(|name| copy(&datadir.join(name), &target.join(name)))
            })
            .map_err(|error| open_error(target.to_owned(), error))
    }
}

fn copy(source: &Path, target: &Path) -> io::Result<()> {
    if source.is_dir() {
        fs::create_dir(target)?;
        for entry in fs::read_dir(source)? {
            let name = entry?.file_name();
            copy(&source.join(&name), &target.join(&name))?;
        }
        return Ok(());
    }
    // Table files are immutable, and a link needs no space.
    let is_table = source.extension().is_some_and(|suffix| suffix == "sst");
    if !is_table || fs::hard_link(source, target).is_err() {
        fs::copy(source, target)?;
    }
    Ok(())
}
