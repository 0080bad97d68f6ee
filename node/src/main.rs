//! The `roadstead` binary. All of its logic is in this package's library.

use std::process::ExitCode;

fn main() -> ExitCode {
    roadstead::cli::run(std::env::args_os())
}
