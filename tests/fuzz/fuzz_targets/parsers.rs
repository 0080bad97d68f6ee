//! Fuzzes the parser of `node/src/fuzzing.rs` that `ROADSTEAD_FUZZ_PARSER` names.

#![no_main]

use std::path::Path;
use std::sync::LazyLock;
use std::{env, fs};

#[cfg(not(fuzzing))]
use roadstead as _;
#[cfg(fuzzing)]
use roadstead::fuzzing::{check, seeds};

static PARSER: LazyLock<String> = LazyLock::new(|| {
    env::var("ROADSTEAD_FUZZ_PARSER").expect("ROADSTEAD_FUZZ_PARSER must name a parser")
});

libfuzzer_sys::fuzz_target!(init: write_seeds(), |input: &[u8]| check(&PARSER, input));

/// Writes the seeds to the corpus, which is the first directory on the command line.
fn write_seeds() {
    let mut arguments = env::args_os().skip(1);
    if let Some(corpus) = arguments.find(|argument| Path::new(argument).is_dir()) {
        for (number, seed) in seeds(&PARSER).iter().enumerate() {
            let path = Path::new(&corpus).join(format!("seed-{number}"));
            fs::write(path, seed).expect("cannot write to the corpus");
        }
    }
}

// Ordinary builds of the workspace have no entry points, but must still compile this package.

#[cfg(not(fuzzing))]
fn seeds(_name: &str) -> Vec<Vec<u8>> {
    Vec::new()
}

#[cfg(not(fuzzing))]
fn check(_name: &str, _input: &[u8]) {
    panic!("built without `--cfg fuzzing`; use `make fuzz-guided` or `cargo fuzz`");
}
