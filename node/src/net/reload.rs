//! Values that are parsed from files and replaced when the files change.
//!
//! Contents are polled by path. Unlike inotify or modification times, this also detects
//! Kubernetes' symlink swap and changes on network filesystems.

use std::fmt;
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use arc_swap::ArcSwap;
use roadstead_cluster::conditions::Reload;
use roadstead_crash::bound;

/// Interval between polls in milliseconds. A change takes effect after two polls.
const POLL_MS: u64 = 1_000;

/// Largest file that is loaded, in MiB.
const FILE_MIB_MAX: u64 = 16;

/// The contents of all watched files, or why one is unreadable.
type Contents = Result<Vec<Vec<u8>>, String>;

/// The most recent valid value. Polling ends when the last clone is dropped.
pub(crate) struct Reloading<T>(Arc<ArcSwap<T>>);

impl<T: Send + Sync + 'static> Reloading<T> {
    /// Parses the files now and whenever they change. `setting` identifies them in the log, the
    /// metrics and `cluster status`.
    ///
    /// `parse` receives the contents in the order of `paths`. Its errors are logged, so they must
    /// name the file and contain no secret.
    ///
    /// # Errors
    /// Fails if the first load fails. After a later failure, the previous value stays in use.
    pub(crate) fn watch(
        setting: &'static str,
        paths: Vec<PathBuf>,
        parse: impl Fn(&[Vec<u8>]) -> Result<T, String> + Send + 'static,
    ) -> Result<Self, String> {
        let contents = read_all(&paths)?;
        let value = Arc::new(ArcSwap::from_pointee(parse(&contents)?));
        if paths.is_empty() {
            return Ok(Self(value));
        }
        let mut changes = Changes {
            applied: Ok(contents),
            pending: None,
        };
        let status = Reload::new(setting);
        let weak = Arc::downgrade(&value);
        let interval = Duration::from_millis(bound("ROADSTEAD_RELOAD_MS", POLL_MS));
        let poll = move || {
            loop {
                thread::sleep(interval);
                let Some(value) = weak.upgrade() else { return };
                let Some(contents) = changes.observe(read_all(&paths)) else {
                    continue;
                };
                match contents.and_then(|contents| parse(&contents)) {
                    Ok(parsed) => {
                        value.store(Arc::new(parsed));
                        status.succeeded();
                        tracing::info!(setting, "reloaded");
                    }
                    Err(error) => {
                        status.failed(&error);
                        tracing::error!(setting, %error, "reload failed; keeping the previous value");
                    }
                }
            }
        };
        let spawned = thread::Builder::new().name("reload".into()).spawn(poll);
        spawned.map_err(|error| format!("cannot start a thread to watch {setting}: {error}"))?;
        Ok(Self(value))
    }

    /// Returns the current value.
    pub(crate) fn get(&self) -> Arc<T> {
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

/// Reports each change once, after two polls agree: a partly written file can be valid too.
struct Changes {
    applied: Contents,
    pending: Option<Contents>,
}

impl Changes {
    fn observe(&mut self, contents: Contents) -> Option<Contents> {
        let pending = self.pending.take();
        if contents == self.applied {
            return None;
        }
        if pending.as_ref() == Some(&contents) {
            self.applied = contents;
            return pending;
        }
        self.pending = Some(contents);
        None
    }
}

fn read_all(paths: &[PathBuf]) -> Contents {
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
        let file = |text: &str| Ok(vec![text.as_bytes().to_vec()]);
        let mut changes = Changes {
            applied: file("old"),
            pending: None,
        };
        for unstable in ["old", "", "old", "", "ne", "new"] {
            assert_eq!(changes.observe(file(unstable)), None, "{unstable}");
        }
        assert_eq!(changes.observe(file("new")), Some(file("new")));
        assert_eq!(changes.observe(file("new")), None);
    }

    #[test]
    fn oversized_file_is_refused() {
        let file = tempfile::NamedTempFile::new().unwrap();
        file.as_file().set_len(1 << 40).unwrap();
        let error = read_all(&[file.path().to_owned()]).unwrap_err();
        assert!(error.ends_with("larger than 16 MiB"), "{error}");
    }
}
