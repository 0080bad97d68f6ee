//! A directory on a FUSE file system that can discard data that was not fsynced (`tests/volatile`).
//!
//! Invariant: it is unmounted on drop, or when the test process exits.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, sync_channel};
use std::thread;

use tempfile::TempDir;

use crate::mount;
use crate::process::built;
use crate::wait::{self, LONG};

/// Each command gets its reply before the next is sent.
const PENDING_REPLIES_MAX: usize = 1;

/// A mounted file system.
#[derive(Debug)]
pub struct Volume {
    directory: TempDir,
    // `None` only during drop. Closing it makes the process exit.
    commands: Option<ChildStdin>,
    replies: Receiver<String>,
    process: Child,
}

impl Volume {
    /// Mounts an empty volume.
    ///
    /// # Panics
    /// If FUSE is unavailable or the user is not allowed to use it.
    pub fn mount() -> Self {
        let directory = tempfile::Builder::new()
            .prefix("roadstead-volume-")
            .tempdir()
            .expect("a temporary folder can be made");
        let mut process = Command::new(built("roadstead-volatile"))
            .arg(directory.path())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("the file system can be started");
        let commands = process.stdin.take();
        let output = process.stdout.take().expect("its output is a pipe");
        let (sender, replies) = sync_channel(PENDING_REPLIES_MAX);
        // Pipe reads have no timeout, so read in a thread, which ends when the process exits.
        thread::spawn(move || {
            let lines = BufReader::new(output).lines().map_while(Result::ok);
            for line in lines {
                if sender.send(line).is_err() {
                    break;
                }
            }
        });
        let mut volume = Self {
            directory,
            commands,
            replies,
            process,
        };
        let reply = volume.reply();
        assert_eq!(
            reply, "ok",
            "FUSE is needed: /dev/fuse, and to be root or to have fusermount3"
        );
        volume
    }

    /// Returns the mount point.
    pub fn path(&self) -> &Path {
        self.directory.path()
    }

    /// Simulates a power loss that discards everything that was not fsynced. The volume must not be
    /// in use.
    #[track_caller]
    pub fn lose_everything(&mut self) {
        self.command("lose everything");
    }

    /// Simulates a power loss that discards a seeded random part of what was not fsynced.
    #[track_caller]
    pub fn lose_some(&mut self, seed: u64) {
        self.command(&format!("lose some {seed}"));
    }

    /// Turns fsync into a no-op for files or directories (`kind`) whose path in the volume matches
    /// `pattern`. `*` matches any text.
    #[track_caller]
    pub fn ignore(&mut self, kind: &str, pattern: &str) {
        self.command(&format!("ignore {kind} {pattern}"));
    }

    /// Makes a file unreadable, simulating a disk error.
    #[track_caller]
    pub fn damage(&mut self, file: &Path) {
        let number = fs::metadata(file).expect("the file is there").ino();
        self.command(&format!("damage {number}"));
    }

    /// Returns the number of ignored fsyncs.
    #[track_caller]
    pub fn ignored(&mut self) -> u64 {
        let reply = self.command("ignored");
        let number = reply.strip_prefix("ok ").and_then(|text| text.parse().ok());
        number.unwrap_or_else(|| panic!("the volume says {reply:?}"))
    }

    #[track_caller]
    fn command(&mut self, line: &str) -> String {
        let commands = self.commands.as_mut().expect("it is mounted");
        let sent = writeln!(commands, "{line}").and_then(|()| commands.flush());
        sent.expect("the file system listens");
        let reply = self.reply();
        assert!(reply.starts_with("ok"), "{line}: {reply}");
        reply
    }

    #[track_caller]
    fn reply(&mut self) -> String {
        match self.replies.recv_timeout(LONG) {
            Ok(line) => line.trim_end().to_owned(),
            Err(RecvTimeoutError::Disconnected) => "nothing: it has ended".to_owned(),
            Err(RecvTimeoutError::Timeout) => {
                // Killing it fails all pending I/O, so that blocked processes can be killed too.
                let _ = self.process.kill();
                panic!("the file system does not answer in {LONG:?}");
            }
        }
    }

    fn wait_for_exit(&mut self) -> bool {
        wait::poll(LONG, || self.process.try_wait().ok().flatten()).is_some()
    }
}

impl Drop for Volume {
    fn drop(&mut self) {
        drop(self.commands.take());
        // The process unmounts and exits, unless it hangs or was killed.
        if !self.wait_for_exit() {
            let _ = self.process.kill();
            self.wait_for_exit();
        }
        // This is a fallback: the volume is normally unmounted by now.
        let mut unmount = mount::command("umount");
        unmount.arg("--lazy").arg(self.path());
        let _ = unmount.stderr(Stdio::null()).status();
    }
}
