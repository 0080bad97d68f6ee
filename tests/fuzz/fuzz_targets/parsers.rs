//! Fuzzes the parser that `ROADSTEAD_FUZZ_PARSER` names.

#![no_main]

use std::path::Path;
use std::sync::LazyLock;
use std::{env, fs};

use roadstead_fuzzing::Parser;

const MODULES: &[&[(&str, Parser)]] = &[
    roadstead_auth::fuzzing::PARSERS,
    roadstead_bundle::fuzzing::PARSERS,
    roadstead_cluster::fuzzing::PARSERS,
    roadstead_config::fuzzing::PARSERS,
    roadstead_gate::signatures::fuzzing::PARSERS,
    roadstead_gate::vulnerabilities::fuzzing::PARSERS,
    roadstead_http::transport::fuzzing::PARSERS,
    roadstead_http::v2::fuzzing::PARSERS,
    roadstead_maintenance::archive::fuzzing::PARSERS,
    roadstead_proto::fuzzing::PARSERS,
    roadstead_storage::fuzzing::PARSERS,
];

static PARSER: LazyLock<&Parser> = LazyLock::new(|| {
    let name = env::var("ROADSTEAD_FUZZ_PARSER").expect("ROADSTEAD_FUZZ_PARSER must name a parser");
    let mut parsers = MODULES.iter().copied().flatten();
    let found = parsers.find(|(test, _)| test.strip_prefix("fuzz_") == Some(&name));
    &found.expect("the parser's module must be in `MODULES`").1
});

libfuzzer_sys::fuzz_target!(init: write_seeds(), |input: &[u8]| {
    (PARSER.check)(input);
});

/// Writes the seeds to the corpus, which is the first directory on the command line.
fn write_seeds() {
    let mut arguments = env::args_os().skip(1);
    if let Some(corpus) = arguments.find(|argument| Path::new(argument).is_dir()) {
        for (number, seed) in (PARSER.seeds)().iter().enumerate() {
            let path = Path::new(&corpus).join(format!("seed-{number}"));
            fs::write(path, seed).expect("cannot write to the corpus");
        }
    }
}
