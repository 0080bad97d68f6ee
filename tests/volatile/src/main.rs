//! A FUSE file system for tests that simulates power failures by discarding data that was not
//! fsynced. `kill -9` does not reveal a missing fsync, because the kernel keeps the written data,
//! and device mapper is not available on all test machines.
//!
//! ```text
//! roadstead-volatile FOLDER      mounts on FOLDER and serves until standard input is closed
//!
//! lose everything                simulates a power failure that loses all unsynced changes
//! lose some SEED                 the same, but some of the changes had reached the disk
//! ignore file|folder PATTERN     ignores further fsyncs of matching paths, to inject a bug
//! ignored                        prints the number of ignored fsyncs
//! damage NUMBER                  makes further reads of the file with this inode fail
//! ```
//!
//! Each input line gets one output line: `ok`, optionally with a number, or `error` and the reason.
//! All data is kept in memory and is lost on exit, so do not store anything of value in it.
//!
//! It guarantees only what POSIX does: an fsync of a file persists its content but not its name,
//! and an fsync of a directory persists its entries but not their content. Modes, owners and times
//! always persist.

mod directory;
mod disk;
mod file;
mod mounted;
mod rng;

use std::ffi::OsString;
use std::io::{self, BufRead, Write};
use std::path::PathBuf;
use std::process::ExitCode;

use disk::{IgnoredSync, Loss};
use mounted::Mounted;

fn main() -> ExitCode {
    let directory = std::env::args_os().nth(1);
    match serve(directory) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            respond(&format!("error {error}"));
            ExitCode::FAILURE
        }
    }
}

fn serve(directory: Option<OsString>) -> io::Result<()> {
    let directory = directory.map(PathBuf::from);
    let directory = directory.ok_or_else(|| io::Error::other("no folder was given"))?;
    let mut mounted = Mounted::mount(&directory)?;
    respond("ok");
    for line in io::stdin().lock().lines() {
        match execute(&mut mounted, &line?) {
            Ok(text) => respond(text.trim_end()),
            Err(error) => respond(&format!("error {error}")),
        }
    }
    mounted.unmount()
}

fn execute(mounted: &mut Mounted, line: &str) -> io::Result<String> {
    let words: Vec<_> = line.split(' ').collect();
    match words.as_slice() {
        ["lose", "everything"] => mounted.lose_power(Loss::Everything)?,
        ["lose", "some", seed] => {
            let seed = seed.parse().map_err(io::Error::other)?;
            mounted.lose_power(Loss::Some { seed })?;
        }
        ["ignore", kind @ ("file" | "folder"), pattern] => mounted.disk().ignore(IgnoredSync {
            is_directory: *kind == "folder",
            pattern: (*pattern).to_owned(),
        }),
        ["damage", number] => {
            let number = number.parse().map_err(io::Error::other)?;
            mounted.disk().damage(number);
        }
        ["ignored"] => return Ok(format!("ok {}", mounted.disk().ignored())),
        _ => return Err(io::Error::other(format!("what is {line:?}?"))),
    }
    Ok("ok".to_owned())
}

fn respond(line: &str) {
    let mut output = io::stdout().lock();
    // The parent process may have exited. Standard input then closes too, which ends this process.
    let _ = writeln!(output, "{line}").and_then(|()| output.flush());
}
