//! Connects a binary to the parsers that `node/src/fuzzing.rs` lists under its name.

use std::path::Path;
use std::{env, fs};

#[cfg(fuzzing)]
use roadstead::fuzzing::{check, seeds};

const TARGET: &str = env!("CARGO_BIN_NAME");

/// Writes the seeds to the corpus, which is the first directory on the command line.
pub(crate) fn init() {
    let mut arguments = env::args_os().skip(1);
    if let Some(corpus) = arguments.find(|argument| Path::new(argument).is_dir()) {
        for (number, seed) in seeds(TARGET).iter().enumerate() {
            let path = Path::new(&corpus).join(format!("seed-{number}"));
            fs::write(path, seed).expect("cannot write to the corpus");
        }
    }
}

pub(crate) fn run(input: &[u8]) {
    check(TARGET, input);
}

// Ordinary builds of the workspace have no entry points, but must still compile this package.

#[cfg(not(fuzzing))]
fn seeds(_target: &str) -> Vec<Vec<u8>> {
    Vec::new()
}

#[cfg(not(fuzzing))]
fn check(target: &str, _input: &[u8]) {
    panic!("{target} was built without `--cfg fuzzing`; use `make fuzz-guided` or `cargo fuzz`");
}
