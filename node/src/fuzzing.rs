//! The parsers that are fuzzed.
//!
//! Each [`Parser`] is declared in a `fuzzing` module next to the code that it checks. It runs under
//! libFuzzer in `tests/fuzz`, and as a unit test under the mutator in `testing/fuzz.rs`.

mod proto;
mod storage;

use std::fmt::Display;
use std::io::Write;

use tempfile::NamedTempFile;

use crate::client::bundle;
use crate::maintenance::archive;
use crate::supply_chain::{signatures, vulnerabilities};
use crate::{auth, config, http};

pub(crate) const DIGEST: &str =
    "sha256:e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";

/// The samples and invariants of one parser.
pub(crate) struct Parser {
    /// Returns inputs that `check` accepts.
    pub(crate) seeds: fn() -> Vec<Vec<u8>>,
    /// Asserts the invariants, and returns whether the parser accepted the input.
    pub(crate) check: fn(&[u8]) -> bool,
}

/// Declares a unit test for each parser. A parser has the name of its test, without `fuzz_`.
macro_rules! parsers {
    ($($(#[$attribute:meta])* $test:ident: $parser:expr,)+) => {
        const PARSERS: &[(&str, Parser)] = &[$($(#[$attribute])* (stringify!($test), $parser)),+];

        $(
            #[test]
            $(#[$attribute])*
            fn $test() {
                crate::testing::fuzz::run(&($parser.seeds)(), $parser.check);
            }
        )+
    };
}

// `tests/fuzz/run` reads the names from this list.
parsers! {
    fuzz_segments: archive::fuzzing::SEGMENTS,
    fuzz_archive_keys: archive::fuzzing::KEYS,
    fuzz_backups: archive::fuzzing::BACKUPS,
    fuzz_markers: storage::MARKERS,
    fuzz_checkpoints: storage::CHECKPOINTS,
    fuzz_hash_states: proto::HASH_STATES,
    fuzz_bundle_archives: bundle::fuzzing::ARCHIVES,
    fuzz_bundle_indexes: bundle::fuzzing::INDEXES,
    fuzz_bundle_contents: bundle::fuzzing::LISTS_OF_CONTENTS,
    fuzz_inventories: bundle::fuzzing::INVENTORIES,
    fuzz_bundle_references: bundle::fuzzing::REFERENCES,
    fuzz_configuration: config::fuzzing::FILES,
    fuzz_environment: config::fuzzing::VARIABLES,
    fuzz_policies: config::fuzzing::POLICIES,
    fuzz_resources: config::fuzzing::RESOURCES,
    fuzz_quantities: config::fuzzing::QUANTITIES,
    fuzz_htpasswd: auth::fuzzing::HTPASSWD,
    fuzz_manifests: proto::MANIFESTS,
    fuzz_reports: vulnerabilities::fuzzing::REPORTS,
    fuzz_names: proto::NAMES,
    fuzz_patterns: proto::PATTERNS,
    fuzz_selectors: proto::SELECTORS,
    fuzz_upload_ranges: proto::UPLOAD_RANGES,
    fuzz_blob_ranges: http::fuzzing::BLOB_RANGES,
    fuzz_paths: http::fuzzing::PATHS,
    fuzz_authorization: auth::fuzzing::AUTHORIZATION,
    fuzz_ldap_responses: auth::fuzzing::LDAP_RESPONSES,
    fuzz_scopes: auth::fuzzing::SCOPES,
    fuzz_forwarded_for: auth::fuzzing::FORWARDED_FOR,
    fuzz_cosign_bundles: signatures::fuzzing::COSIGN_BUNDLES,
    fuzz_cosign_payloads: signatures::fuzzing::COSIGN_PAYLOADS,
    fuzz_notation_envelopes: signatures::fuzzing::NOTATION_ENVELOPES,
    fuzz_notation_headers: signatures::fuzzing::NOTATION_HEADERS,
    fuzz_trust: signatures::fuzzing::TRUST,
    fuzz_documents: signatures::fuzzing::DOCUMENTS,
    // A dependency is not compiled with `cfg(test)`, so the cluster crate has its own test.
    #[cfg(fuzzing)]
    fuzz_torn_logs: Parser {
        seeds: roadstead_cluster::fuzzing::seeds,
        check: |input| {
            let directory = tempfile::tempdir().expect("a temporary directory");
            roadstead_cluster::fuzzing::check(directory.path(), input)
        },
    },
    fuzz_frames: http::fuzzing::FRAMES,
    fuzz_first_request: http::fuzzing::FIRST_REQUEST,
}

fn parser(name: &str) -> &'static Parser {
    let mut parsers = PARSERS.iter();
    let found = parsers.find(|(test, _)| test.strip_prefix("fuzz_") == Some(name));
    &found.unwrap_or_else(|| panic!("unknown parser {name}")).1
}

/// Returns the initial corpus of a parser.
pub fn seeds(name: &str) -> Vec<Vec<u8>> {
    (parser(name).seeds)()
}

/// Checks one input of a parser.
pub fn check(name: &str, input: &[u8]) {
    (parser(name).check)(input);
}

pub(crate) fn samples(samples: &[impl AsRef<[u8]>]) -> Vec<Vec<u8>> {
    samples.iter().map(|it| it.as_ref().to_vec()).collect()
}

/// Returns the parsed value, and asserts that an error has a message.
pub(crate) fn accepted<T>(result: Result<T, impl Display>) -> Option<T> {
    result
        .inspect_err(|error| assert!(!error.to_string().is_empty()))
        .ok()
}

pub(crate) fn file_with(content: &[u8]) -> NamedTempFile {
    let mut file = NamedTempFile::new().expect("a temporary file");
    file.write_all(content).expect("a writable file");
    file
}
