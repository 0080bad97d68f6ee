//! What the fuzz checks of all crates share.
//!
//! Each [`Parser`] is declared in a `fuzzing` module next to the code that it checks. It runs under
//! libFuzzer in `tests/fuzz`, and as a unit test under the seeded [`mutate`].

#![warn(missing_debug_implementations, missing_docs)]

mod mutator;

use std::fmt::Display;
use std::io::Write;

use tempfile::NamedTempFile;

pub use self::mutator::mutate;

/// A valid digest, for seeds.
pub const DIGEST: &str = "sha256:e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";

/// The samples and invariants of one parser.
#[derive(Debug)]
pub struct Parser {
    /// Returns inputs that `check` accepts.
    pub seeds: fn() -> Vec<Vec<u8>>,
    /// Asserts the invariants, and returns whether the parser accepted the input.
    pub check: fn(&[u8]) -> bool,
}

/// Declares a unit test for each parser, and the list `PARSERS` for libFuzzer.
///
/// A parser has the name of its test, without `fuzz_`. `tests/fuzz/run` reads the names from these lists.
#[macro_export]
macro_rules! parsers {
    ($($test:ident: $parser:expr,)+) => {
        /// The parsers of this module, by the name of their test.
        pub const PARSERS: &[(&str, $crate::Parser)] = &[$((stringify!($test), $parser)),+];

        $(
            #[test]
            fn $test() {
                $crate::mutate(&$parser);
            }
        )+
    };
}

/// Copies texts or byte strings into seeds.
pub fn samples(samples: &[impl AsRef<[u8]>]) -> Vec<Vec<u8>> {
    samples.iter().map(|it| it.as_ref().to_vec()).collect()
}

/// Returns the parsed value, and asserts that an error has a message.
pub fn accepted<T>(result: Result<T, impl Display>) -> Option<T> {
    result
        .inspect_err(|error| assert!(!error.to_string().is_empty()))
        .ok()
}

/// Writes a temporary file, for a parser that takes a path.
pub fn file_with(content: &[u8]) -> NamedTempFile {
    let mut file = NamedTempFile::new().expect("a temporary file");
    file.write_all(content).expect("a writable file");
    file
}
