//! Makes the binary under test runnable by a user who cannot read the build cache.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{fs, io};

/// Puts `binary` and the shared libraries of a prebuilt RocksDB into `directory`, which must then
/// be in `LD_LIBRARY_PATH`. Returns the new path of the binary.
pub(crate) fn install(binary: &Path, directory: &Path) -> io::Result<PathBuf> {
    let listing = Command::new("ldd").arg(binary).output()?.stdout;
    for line in String::from_utf8_lossy(&listing).lines() {
        // name => path (address)
        if let Some((name, rest)) = line.trim().split_once(" => ")
            && let Some((path, _address)) = rest.rsplit_once(" (")
            && !path.starts_with("/lib")
            && !path.starts_with("/usr/")
        {
            link_or_copy(Path::new(path), &directory.join(name))?;
        }
    }
    let installed = directory.join("roadstead");
    link_or_copy(binary, &installed)?;
    Ok(installed)
}

fn link_or_copy(from: &Path, to: &Path) -> io::Result<()> {
    let from = fs::canonicalize(from)?;
    if !to.exists() && fs::hard_link(&from, to).is_err() {
        fs::copy(&from, to)?;
    }
    Ok(())
}
