//! Lists objects by walking directories lazily, one page of entries per blocking task.
//!
//! A walk holds one open directory per level and one page. Entries are not sorted.

use std::fs::{self, DirEntry, ReadDir};
use std::io;
use std::path::{Path, PathBuf};

use futures::StreamExt;
use futures::stream::{self, BoxStream};

use super::blocking;
use super::layout::{self, Layout};
use crate::error::{Error, Result};
use crate::limits::PAGE_ENTRIES;
use crate::path::ObjectKey;
use crate::store::ObjectInfo;

/// Turns a directory entry into an item of the listing, or skips it.
type Visit<T> = fn(&mut Walk, &DirEntry) -> Result<Option<T>>;

/// Lists all objects and unfinished writes whose key starts with the prefix.
pub(super) fn list(layout: &Layout, prefix: &str) -> BoxStream<'static, Result<ObjectInfo>> {
    pages(layout, prefix, Walk::visit)
}

fn pages<T: Send + 'static>(
    layout: &Layout,
    prefix: &str,
    visit: Visit<T>,
) -> BoxStream<'static, Result<T>> {
    let walk = Walk {
        root: layout.root().to_path_buf(),
        prefix: prefix.to_owned(),
        levels: Vec::new(),
        state: State::New,
    };
    stream::unfold(Some(walk), move |walk| async move {
        let walk = walk?;
        match blocking::run("list", move || Ok(walk.page(visit))).await {
            Ok((page, walk)) => Some((page, walk)),
            Err(error) => Some((vec![Err(error)], None)),
        }
    })
    .flat_map(stream::iter)
    .boxed()
}

/// Lists the names of the directories directly under `parent`, one page at a time.
pub(super) fn directories(
    layout: &Layout,
    parent: &ObjectKey,
) -> BoxStream<'static, Result<String>> {
    pages(layout, &format!("{parent}/"), |_, entry| {
        if !is_directory(entry)? {
            return Ok(None);
        }
        let name = entry.file_name().into_string();
        name.map(Some).map_err(|name| {
            Error::invalid_key(&name.to_string_lossy(), "file name is not valid UTF-8")
        })
    })
}

fn is_directory(entry: &DirEntry) -> Result<bool> {
    match entry.file_type() {
        // Following a link could loop forever, and skipping it silently would hide its content.
        Ok(kind) if kind.is_symlink() => Err(Error::invalid_key(
            &entry.file_name().to_string_lossy(),
            "symbolic links are not followed",
        )),
        Ok(kind) => Ok(kind.is_dir()),
        Err(error) if is_absent(&error) => Ok(false),
        Err(error) => Err(Error::from_io("list", &entry.path(), error)),
    }
}

#[derive(Debug)]
struct Walk {
    root: PathBuf,
    prefix: String,
    levels: Vec<Level>,
    state: State,
}

#[derive(Debug, PartialEq, Eq)]
enum State {
    New,
    Walking,
}

/// An open directory.
#[derive(Debug)]
struct Level {
    entries: ReadDir,
    path: PathBuf,
    /// The path relative to the root, with a trailing slash unless it is the root.
    relative: String,
}

impl Walk {
    /// Returns the next page, and the walk if more entries may follow.
    fn page<T>(mut self, visit: Visit<T>) -> (Vec<Result<T>>, Option<Self>) {
        let mut page = Vec::new();
        if self.state == State::New {
            self.state = State::Walking;
            if let Err(error) = self.enter_first() {
                return (vec![Err(error)], None);
            }
        }
        while page.len() < PAGE_ENTRIES {
            let Some(level) = self.levels.last_mut() else {
                return (page, None);
            };
            match level.entries.next() {
                None => {
                    self.levels.pop();
                }
                Some(Ok(entry)) => page.extend(visit(&mut self, &entry).transpose()),
                Some(Err(error)) => {
                    // Skip the unreadable rest of this directory and continue with the others.
                    page.push(Err(Error::from_io("list", &level.path, error)));
                    self.levels.pop();
                }
            }
        }
        (page, Some(self))
    }

    /// Opens the deepest directory that contains all keys with the prefix.
    fn enter_first(&mut self) -> Result<()> {
        let relative = match self.prefix.rfind('/') {
            None => "",
            // Validate the directory as a key, so that a prefix cannot escape the root.
            Some(slash) => {
                ObjectKey::parse(&self.prefix[..slash])?;
                &self.prefix[..=slash]
            }
        };
        let (path, relative) = (self.root.join(relative), relative.to_owned());
        match fs::read_dir(&path) {
            Ok(entries) => {
                self.levels.push(Level {
                    entries,
                    path,
                    relative,
                });
                Ok(())
            }
            Err(error) if is_absent(&error) && self.root.is_dir() => Ok(()),
            // If the root is missing, the contents of the store are unknown.
            Err(error) if is_absent(&error) => Err(Error::Unavailable {
                subject: format!("list {}", self.root.display()),
                source: error.into(),
            }),
            Err(error) => Err(Error::from_io("list", &path, error)),
        }
    }

    /// Converts a directory entry to a listing entry. A subdirectory is entered and yields no
    /// entry.
    fn visit(&mut self, entry: &DirEntry) -> Result<Option<ObjectInfo>> {
        let path = entry.path();
        let parent = self
            .levels
            .last()
            .map_or("", |level| level.relative.as_str());
        let name = entry.file_name();
        let relative = format!("{parent}{}", name.to_string_lossy());
        if !relative.starts_with(&self.prefix) {
            return Ok(None);
        }
        if name.to_str().is_none() {
            return Err(Error::invalid_key(
                &relative,
                "file name is not valid UTF-8",
            ));
        }
        let kind = match entry.file_type() {
            Ok(kind) => kind,
            Err(error) if is_absent(&error) => return moved(&path, &relative),
            Err(error) => return Err(Error::from_io("list", &path, error)),
        };
        if kind.is_dir() {
            return self.enter(path, relative);
        }
        match fs::metadata(&path) {
            Ok(found) if found.is_file() => info(&relative, found.len()),
            // Following a link to a directory could loop forever.
            Ok(_) => Err(Error::invalid_key(
                &relative,
                "not a regular file or directory",
            )),
            Err(error) if is_absent(&error) && kind.is_symlink() => {
                Err(Error::invalid_key(&relative, "dangling symbolic link"))
            }
            Err(error) if is_absent(&error) => moved(&path, &relative),
            Err(error) => Err(Error::from_io("list", &path, error)),
        }
    }

    fn enter(&mut self, path: PathBuf, relative: String) -> Result<Option<ObjectInfo>> {
        // A directory whose path is not a valid key cannot contain one. This check also bounds the
        // depth.
        ObjectKey::parse(&relative)?;
        match fs::read_dir(&path) {
            Ok(entries) => {
                self.levels.push(Level {
                    entries,
                    path,
                    relative: relative + "/",
                });
                Ok(None)
            }
            Err(error) if is_absent(&error) => Ok(None),
            Err(error) => Err(Error::from_io("list", &path, error)),
        }
    }
}

/// Handles a file that disappeared after its name was read. It was either deleted, or it was an
/// unfinished write that has been finished since, and the walk may have missed its new name.
fn moved(path: &Path, relative: &str) -> Result<Option<ObjectInfo>> {
    let (key, unfinished) = layout::parse_path(relative)?;
    if !unfinished {
        return Ok(None);
    }
    let object = path.with_extension("");
    match fs::metadata(&object) {
        Ok(found) => Ok(Some(ObjectInfo {
            key,
            size: found.len(),
            unfinished: false,
        })),
        Err(error) if is_absent(&error) => Ok(None),
        Err(error) => Err(Error::from_io("list", &object, error)),
    }
}

fn info(relative: &str, size: u64) -> Result<Option<ObjectInfo>> {
    let (key, unfinished) = layout::parse_path(relative)?;
    Ok(Some(ObjectInfo {
        key,
        size,
        unfinished,
    }))
}

fn is_absent(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::NotFound | io::ErrorKind::NotADirectory
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn write_that_finishes_during_the_walk_is_listed() {
        let root = tempfile::tempdir().unwrap();
        fs::write(root.path().join("a.b"), "bytes").unwrap();
        let found = moved(&root.path().join("a.b.partial"), "a.b.partial")
            .unwrap()
            .unwrap();
        assert_eq!(
            (found.key.as_str(), found.size, found.unfinished),
            ("a.b", 5, false)
        );
    }

    #[test]
    fn file_deleted_during_the_walk_is_not_listed() {
        let root = tempfile::tempdir().unwrap();
        for name in ["gone", "gone.partial"] {
            assert_eq!(moved(&root.path().join(name), name).unwrap(), None);
        }
    }
}
