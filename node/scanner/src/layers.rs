//! Finds the packages that scanners leave out of their SBOMs, by the file names in the layers.

use std::fs::{self, File};
use std::io::{self, BufReader, Read};
use std::path::{Path, PathBuf};

use roadstead_base::compression;
use roadstead_base::runtime::task::spawn_blocking;
use serde::{Deserialize, Serialize};
use tokio_util::sync::CancellationToken;

use crate::limits::{DOWNLOAD_BYTES_MAX, NAME_BYTES_MAX};

const JAVA_ARCHIVES: [&str; 4] = [".ear", ".jar", ".par", ".war"];

#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Contents {
    /// Neither scanner checks the Conda packages of an image.
    pub(crate) has_conda: bool,
    /// Trivy lists only the archives that it can identify.
    pub(crate) has_java: bool,
}

/// Reads the layers of an image layout. Dropping the future stops that.
pub(crate) async fn inspect(layout: PathBuf) -> io::Result<Contents> {
    let stop = CancellationToken::new();
    let _guard = stop.clone().drop_guard();
    spawn_blocking(move || read_layout(&layout, &stop)).await?
}

fn read_layout(layout: &Path, stop: &CancellationToken) -> io::Result<Contents> {
    let mut contents = Contents::default();
    for algorithm in fs::read_dir(layout.join("blobs"))? {
        for blob in fs::read_dir(algorithm?.path())? {
            let reader = open(&blob?.path())?;
            // The manifest and the config are no archives, and the scanner reports a damaged layer.
            let _ = contents.add_layer(reader, stop);
        }
    }
    Ok(contents)
}

fn open(path: &Path) -> io::Result<Box<dyn Read>> {
    match compression::decoder(BufReader::new(File::open(path)?))? {
        Some(decoder) => Ok(decoder),
        None => Ok(Box::new(BufReader::new(File::open(path)?))),
    }
}

impl Contents {
    fn add_layer(&mut self, layer: impl Read, stop: &CancellationToken) -> io::Result<()> {
        let mut archive = tar::Archive::new(layer.take(DOWNLOAD_BYTES_MAX));
        // Without `raw`, the reader loads extension headers of any size.
        let entries = archive.entries()?.raw(true);
        for entry in entries.take_while(|_| !stop.is_cancelled()) {
            let entry = entry?;
            let kind = entry.header().entry_type();
            self.add_names(&entry.path_bytes());
            if kind.is_gnu_longname() || kind.is_pax_local_extensions() {
                let mut extension = Vec::new();
                entry.take(NAME_BYTES_MAX).read_to_end(&mut extension)?;
                self.add_names(&extension);
            }
        }
        Ok(())
    }

    fn add_names(&mut self, names: &[u8]) {
        for name in String::from_utf8_lossy(names).split(['\0', '\n']) {
            self.has_conda |= name.contains("conda-meta/") && name.ends_with(".json");
            self.has_java |= JAVA_ARCHIVES.iter().any(|suffix| name.ends_with(suffix));
        }
    }
}
