//! Values that are parsed from files and replaced when the files change.
//!
//! Contents are polled by path. Unlike inotify or modification times, this also detects
//! Kubernetes' symlink swap and changes on network filesystems.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, thread};

use arc_swap::ArcSwap;
use roadstead_crash::bound;

use crate::conditions::Board;

/// Interval between polls in milliseconds. A change takes effect after two polls.
const POLL_MS: u64 = 1_000;

/// Largest file that is loaded, in MiB.
const FILE_MIB_MAX: u64 = 16;

/// The contents of all watched files, or why one is unreadable.
pub(crate) type Contents = Result<Vec<Vec<u8>>, String>;

/// What is valid in some files, and the first problem with the rest.
#[derive(Debug)]
pub struct Partial<T> {
    /// The valid entries.
    pub value: T,
    /// It names the file, and contains no secret.
    pub problem: Option<String>,
}

impl<T> Partial<T> {
    /// Wraps a value without a problem.
    pub fn whole(value: T) -> Self {
        let problem = None;
        Self { value, problem }
    }

    /// Returns the value only if there is no problem.
    pub fn strict(self) -> Result<T, String> {
        self.problem.map_or(Ok(self.value), Err)
    }
}

/// The most recent valid value. Polling ends when the last clone is dropped.
pub struct Reloading<T>(Arc<ArcSwap<T>>);

impl<T: Send + Sync + 'static> Reloading<T> {
    /// Parses the files now and whenever they change. `setting` identifies them in the log, the
    /// metrics and `cluster status`.
    ///
    /// `parse` receives the contents in the order of `paths`. Its errors are logged, so they must
    /// name the file and contain no secret.
    ///
    /// # Errors
    /// Fails if the first load fails. After a later failure, the previous value stays in use.
    pub fn watch(
        board: &Board,
        setting: &'static str,
        paths: Vec<PathBuf>,
        parse: impl Fn(&[Vec<u8>]) -> Result<T, String> + Send + 'static,
    ) -> Result<Self, String> {
        let contents = read_all(&paths)?;
        let value = parse(&contents)?;
        Self::follow(board, setting, paths, Ok(contents), value, false, parse)
    }

    /// Like [`Self::watch`], for files that grant access. A mistake must not keep a removed entry
    /// in force, so a reload uses the valid entries, and takes unreadable files for empty.
    ///
    /// # Errors
    /// Fails if the first load has any problem. Later, the previous value stays in use only if `parse`
    /// fails.
    pub fn watch_grants(
        board: &Board,
        setting: &'static str,
        paths: Vec<PathBuf>,
        parse: impl Fn(&[Vec<u8>]) -> Result<Partial<T>, String> + Send + 'static,
    ) -> Result<Self, String> {
        let contents = read_all(&paths)?;
        let value = parse(&contents)?.strict()?;
        let empty = vec![Vec::new(); paths.len()];
        let load = move |contents: &Contents| match contents {
            Ok(contents) => parse(contents),
            Err(error) => Ok(Partial {
                value: parse(&empty).map_err(|_| error.clone())?.value,
                problem: Some(error.clone()),
            }),
        };
        Self::poll(board, setting, paths, Ok(contents), value, false, load)
    }

    /// Like [`Self::watch`], for a `value` that was loaded after `contents` were read. With
    /// `retries`, refused contents are parsed again at each poll.
    pub(crate) fn follow(
        board: &Board,
        setting: &'static str,
        paths: Vec<PathBuf>,
        contents: Contents,
        value: T,
        retries: bool,
        parse: impl Fn(&[Vec<u8>]) -> Result<T, String> + Send + 'static,
    ) -> Result<Self, String> {
        let load = move |contents: &Contents| parse(&contents.clone()?).map(Partial::whole);
        Self::poll(board, setting, paths, contents, value, retries, load)
    }

    fn poll(
        board: &Board,
        setting: &'static str,
        paths: Vec<PathBuf>,
        contents: Contents,
        value: T,
        retries: bool,
        load: impl Fn(&Contents) -> Result<Partial<T>, String> + Send + 'static,
    ) -> Result<Self, String> {
        let value = Arc::new(ArcSwap::from_pointee(value));
        if paths.is_empty() {
            return Ok(Self(value));
        }
        let mut changes = Changes::new(contents);
        let status = board.reload(setting);
        let weak = Arc::downgrade(&value);
        let interval = poll_interval();
        let poll = move || {
            let mut has_failed = false;
            loop {
                thread::sleep(interval);
                let Some(value) = weak.upgrade() else { return };
                let has_changed = changes.observe(read_all(&paths));
                let is_retry = retries && has_failed && !changes.is_pending();
                if !has_changed && !is_retry {
                    continue;
                }
                match load(changes.current()) {
                    Ok(parsed) => {
                        value.store(Arc::new(parsed.value));
                        has_failed = false;
                        if let Some(error) = parsed.problem {
                            status.failed_in_part(&error);
                            tracing::error!(setting, %error, "reload failed in part; only the valid entries are in force");
                        } else {
                            status.succeeded();
                            tracing::info!(setting, "reloaded");
                        }
                    }
                    Err(error) => {
                        has_failed = true;
                        if status.failed(&error) || has_changed {
                            tracing::error!(setting, %error, "reload failed; keeping the previous value");
                        }
                    }
                }
            }
        };
        let spawned = thread::Builder::new().name("reload".into()).spawn(poll);
        spawned.map_err(|error| format!("cannot start a thread to watch {setting}: {error}"))?;
        Ok(Self(value))
    }

    /// Returns the current value.
    pub fn get(&self) -> Arc<T> {
        self.0.load_full()
    }
}

impl<T> Clone for Reloading<T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<T> fmt::Debug for Reloading<T> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Reloading").finish_non_exhaustive()
    }
}

/// Returns the interval at which files are polled.
pub fn poll_interval() -> Duration {
    Duration::from_millis(bound("ROADSTEAD_RELOAD_MS", POLL_MS))
}

/// Accepts a polled value after two polls agree, because a partly written file can be valid too.
#[derive(Debug)]
pub struct Changes<T> {
    current: T,
    pending: Option<T>,
}

impl<T: PartialEq> Changes<T> {
    /// Starts with `current` as the accepted value.
    pub fn new(current: T) -> Self {
        Self {
            current,
            pending: None,
        }
    }

    /// Records the result of a poll. Returns whether the accepted value has changed.
    pub fn observe(&mut self, polled: T) -> bool {
        let pending = self.pending.take();
        if polled == self.current {
            return false;
        }
        if pending.as_ref() == Some(&polled) {
            self.current = polled;
            return true;
        }
        self.pending = Some(polled);
        false
    }

    /// Returns the accepted value.
    pub fn current(&self) -> &T {
        &self.current
    }

    /// Returns whether the last poll found a value that is not accepted yet.
    pub fn is_pending(&self) -> bool {
        self.pending.is_some()
    }
}

/// Reads the current contents of the files.
pub(crate) fn read_all(paths: &[PathBuf]) -> Contents {
    let read = |path: &PathBuf| {
        read_file(path).map_err(|error| format!("cannot read {}: {error}", path.display()))
    };
    paths.iter().map(read).collect()
}

fn read_file(path: &Path) -> io::Result<Vec<u8>> {
    // Opening a named pipe would block.
    if !fs::metadata(path)?.is_file() {
        return Err(io::Error::other("not a regular file"));
    }
    let mut file = File::open(path)?.take((FILE_MIB_MAX << 20) + 1);
    let mut contents = Vec::new();
    file.read_to_end(&mut contents)?;
    if file.limit() == 0 {
        return Err(io::Error::other(format!("larger than {FILE_MIB_MAX} MiB")));
    }
    Ok(contents)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn change_is_reported_once_after_it_is_stable() {
        let mut changes = Changes::new("old");
        for unstable in ["old", "", "old", "", "ne", "new"] {
            assert!(!changes.observe(unstable), "{unstable}");
            assert_eq!(*changes.current(), "old");
        }
        assert!(changes.observe("new"));
        assert!(!changes.observe("new"));
        assert_eq!(*changes.current(), "new");
    }

    #[test]
    fn oversized_file_is_refused() {
        let file = tempfile::NamedTempFile::new().unwrap();
        file.as_file().set_len(1 << 40).unwrap();
        let error = read_all(&[file.path().to_owned()]).unwrap_err();
        assert!(error.ends_with("larger than 16 MiB"), "{error}");
    }
}
