//! The `roadstead` binary. It joins the commands to the server; each feature is a crate beside it.

use std::io::Write;
use std::process::ExitCode;

fn main() -> ExitCode {
    let code = roadstead_cli::run(std::env::args_os().collect(), roadstead_server::run_node);
    // A closed terminal must not change the exit code.
    let _ = std::io::stdout().flush();
    // A normal exit destroys RocksDB's static objects, and crashes any thread that still uses or
    // closes a database. Such a thread cannot be joined, because it may hang on a disk.
    match (0..=u8::MAX).find(|number| ExitCode::from(*number) == code) {
        Some(number) => signal_hook::low_level::exit(number.into()),
        None => code,
    }
}
