//! The mapping between object keys and file paths.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::error::{Error, Result};
use crate::path::ObjectKey;

/// The file name suffix of unfinished writes. No key may end with it.
const PARTIAL_SUFFIX: &str = ".partial";

/// The root directory, and the location of each key under it.
#[derive(Clone, Debug)]
pub(super) struct Layout {
    root: Arc<Path>,
}

/// The two files of a key.
#[derive(Clone, Debug)]
pub(super) struct Paths {
    pub(super) object: PathBuf,
    pub(super) partial: PathBuf,
}

impl Paths {
    /// Returns the directory that contains both files.
    pub(super) fn directory(&self) -> &Path {
        self.object.parent().unwrap_or(&self.object)
    }
}

impl Layout {
    pub(super) fn new(root: &Path) -> Self {
        Self { root: root.into() }
    }

    pub(super) fn root(&self) -> &Arc<Path> {
        &self.root
    }

    /// Returns the paths of a key's files.
    ///
    /// # Errors
    ///
    /// [`Error::InvalidKey`] for a key that would be mistaken for an unfinished write.
    pub(super) fn paths(&self, key: &ObjectKey) -> Result<Paths> {
        if key.as_str().ends_with(PARTIAL_SUFFIX) {
            let reason = format!("the suffix {PARTIAL_SUFFIX} is reserved for incomplete uploads");
            return Err(Error::invalid_key(key.as_str(), reason));
        }
        let object = self.root.join(key.as_str());
        let partial = self.root.join(format!("{key}{PARTIAL_SUFFIX}"));
        Ok(Paths { object, partial })
    }
}

/// Parses a file path relative to the root. Returns its key and whether it is an unfinished write.
pub(super) fn parse_path(relative: &str) -> Result<(ObjectKey, bool)> {
    match relative.strip_suffix(PARTIAL_SUFFIX) {
        Some(key) => Ok((ObjectKey::parse(key)?, true)),
        None => Ok((ObjectKey::parse(relative)?, false)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_and_paths_round_trip() {
        let layout = Layout::new(Path::new("/store"));
        let key = ObjectKey::parse("a/b.c").unwrap();
        let paths = layout.paths(&key).unwrap();
        assert_eq!(paths.object, Path::new("/store/a/b.c"));
        assert_eq!(paths.partial, Path::new("/store/a/b.c.partial"));
        assert_eq!(parse_path("a/b.c").unwrap(), (key.clone(), false));
        assert_eq!(parse_path("a/b.c.partial").unwrap(), (key, true));
    }

    #[test]
    fn key_with_the_suffix_of_unfinished_writes_is_refused() {
        let layout = Layout::new(Path::new("/store"));
        let key = ObjectKey::parse("a/b.partial").unwrap();
        assert_eq!(layout.paths(&key).unwrap_err().kind(), "invalid_key");
    }

    #[test]
    fn bare_suffix_is_not_a_valid_key() {
        assert_eq!(parse_path(".partial").unwrap_err().kind(), "invalid_key");
        assert_eq!(parse_path("a/.partial").unwrap_err().kind(), "invalid_key");
    }
}
