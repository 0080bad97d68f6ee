//! A small per-test file system that can be filled or frozen. Requires root.
//!
//! Invariant: dropping the `Mount` unmounts the file system, and dropping its `Frozen` thaws it.

use std::env;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

/// Directories of administrative programs, which may not be in the user's `PATH`. `deploy/setup`
/// searches them too.
const SBIN_DIRECTORIES: [&str; 2] = ["/usr/sbin", "/sbin"];

/// A mounted file system.
#[derive(Debug)]
pub struct Mount {
    directory: TempDir,
}

/// A guard that keeps a file system frozen until it is dropped.
///
/// A process that is blocked writing to it cannot be killed, so the guard must be dropped before
/// anything waits for that process. Declare it after the registry.
#[derive(Debug)]
#[must_use = "it is thawed when this goes"]
pub struct Frozen {
    // `None` once thawed.
    path: Option<PathBuf>,
}

impl Mount {
    /// Mounts a tmpfs of `bytes` bytes.
    ///
    /// # Panics
    /// If the user is not allowed to mount.
    #[track_caller]
    pub fn memory(bytes: u64) -> Self {
        let mount = Self::empty();
        let size = format!("size={bytes},mode=0755");
        run(
            "mount",
            &["-t", "tmpfs", "-o", &size, "roadstead-test"],
            mount.path(),
        );
        mount
    }

    /// Mounts a file-backed ext4 file system of `bytes` bytes, which can be frozen.
    ///
    /// # Panics
    /// If the user is not allowed to mount, or there are no loop devices.
    #[track_caller]
    pub fn ext4(bytes: u64) -> Self {
        let mount = Self::empty();
        let image = mount.directory.path().join("image");
        let file = File::create(&image).and_then(|file| file.set_len(bytes));
        file.expect("an image can be made");
        run("mkfs.ext4", &["-q", "-F"], &image);
        let image = image.display().to_string();
        run("mount", &["-o", "loop", &image], mount.path());
        mount
    }

    fn empty() -> Self {
        let directory = tempfile::Builder::new()
            .prefix("roadstead-mount-")
            .tempdir()
            .expect("a temporary folder can be made");
        std::fs::create_dir(directory.path().join("mounted")).expect("a folder can be made");
        Self { directory }
    }

    /// Returns the mount point.
    pub fn path(&self) -> PathBuf {
        self.directory.path().join("mounted")
    }

    /// Remounts the file system read-only or read-write. No process may be writing to it.
    #[track_caller]
    pub fn set_read_only(&self, is_read_only: bool) {
        let mode = if is_read_only { "ro" } else { "rw" };
        run("mount", &["-o", &format!("remount,{mode}")], self.path());
    }

    /// Freezes the file system, which blocks all writers.
    #[track_caller]
    pub fn freeze(&self) -> Frozen {
        run("fsfreeze", &["--freeze"], self.path());
        Frozen {
            path: Some(self.path()),
        }
    }

    /// Fills all free space with one file, and returns its path.
    #[track_caller]
    pub fn fill(&self) -> PathBuf {
        let path = self.path().join("filler");
        let mut file = File::create(&path).expect("the filler can be made");
        let mut chunk = vec![b'x'; 1 << 20];
        while !chunk.is_empty() {
            // If the chunk does not fit, half of it still might.
            if std::io::Write::write_all(&mut file, &chunk).is_err() {
                chunk.truncate(chunk.len() / 2);
            }
        }
        path
    }
}

impl Frozen {
    /// Thaws the file system, which unblocks writers.
    #[track_caller]
    pub fn thaw(mut self) {
        if let Some(path) = self.path.take() {
            run("fsfreeze", &["--unfreeze"], path);
        }
    }
}

impl Drop for Frozen {
    fn drop(&mut self) {
        if let Some(path) = self.path.take() {
            let _ = command("fsfreeze").arg("--unfreeze").arg(path).status();
        }
    }
}

impl Drop for Mount {
    fn drop(&mut self) {
        // Unmount lazily, so that a leftover process cannot keep the file system mounted.
        let _ = command("umount").arg("--lazy").arg(self.path()).status();
    }
}

/// Builds a command whose `PATH` includes the sbin directories.
pub fn command(program: &str) -> Command {
    let path = env::var_os("PATH").unwrap_or_default();
    let sbin = SBIN_DIRECTORIES.iter().map(PathBuf::from);
    let directories = env::split_paths(&path).chain(sbin);
    let path = env::join_paths(directories).expect("no folder of PATH has a colon");
    let mut command = Command::new(program);
    command.env("PATH", path);
    command
}

#[track_caller]
fn run(program: &str, arguments: &[&str], last: impl AsRef<Path>) {
    let last = last.as_ref();
    let ran = command(program).args(arguments).arg(last).output();
    let ran = ran.unwrap_or_else(|error| panic!("{program} cannot be run: {error}"));
    assert!(
        ran.status.success(),
        "{program} {arguments:?} {}: {} (it needs root)",
        last.display(),
        String::from_utf8_lossy(&ran.stderr)
    );
}
