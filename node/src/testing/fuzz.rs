//! A seeded mutation fuzzer for parsers. It runs on stable Rust and has no coverage feedback:
//! inputs that a parser accepts join the corpus instead.
//!
//! Targets are unit tests named `fuzz_*`. `make test` runs a few cases with a fixed seed;
//! `make fuzz` sets `ROADSTEAD_FUZZ_CASES` and `ROADSTEAD_FUZZ_SEED`.

use std::env;
use std::fmt::{Debug, Display};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::str::FromStr;

use roadstead_proto::{ContentRange, Digest, Manifest, MediaType, Reference, RepositoryName};
use serde_json::json;

use crate::config::Config;

const CORPUS_MAX: usize = 512;
const INPUT_BYTES_MAX: usize = 16 * 1024;

/// Delimiters and boundary values of the fuzzed formats, separated by `|`.
const TOKENS: &str = "/|..|:|-|=|,|;| |\t|\r\n|\n  |\0|\"|\\|[|]|{|}|&a |*a|<<: |null|%|é|\u{feff}|\
    0|-1|1e999|4294967296|9223372036854775807|18446744073709551615|18446744073709551616";

/// SplitMix64, so that a seed gives the same cases with every dependency version.
struct Mutator(u64);

impl Mutator {
    fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31)) as usize % bound
    }

    fn span(&mut self, bytes: &[u8]) -> std::ops::Range<usize> {
        let start = self.below(bytes.len() + 1);
        let longest = 1 << self.below(7);
        start..bytes.len().min(start + self.below(longest))
    }

    fn mutate(&mut self, corpus: &[Vec<u8>], tokens: &[&str]) -> Vec<u8> {
        let mut input = corpus[self.below(corpus.len())].clone();
        for _ in 0..=self.below(3) {
            let span = self.span(&input);
            let other = &corpus[self.below(corpus.len())];
            let replacement = match self.below(6) {
                0 => Vec::new(),
                1 => vec![self.below(256) as u8],
                2 => other[self.span(other)].to_vec(),
                3 => input[span.clone()].repeat(2 << self.below(9)),
                _ => tokens[self.below(tokens.len())].into(),
            };
            input.splice(span, replacement);
            input.truncate(INPUT_BYTES_MAX);
        }
        input
    }
}

/// Feeds mutations of valid `samples` to `check`, which asserts the parser's invariants and
/// returns whether it accepted the input.
pub(crate) fn run(samples: &[impl AsRef<[u8]>], check: impl Fn(&[u8]) -> bool) {
    let setting = |name, default| env::var(name).map_or(default, |text| text.parse().expect(name));
    let seed: u64 = setting("ROADSTEAD_FUZZ_SEED", 1);
    let mut mutator = Mutator(seed);
    let tokens: Vec<_> = TOKENS.split('|').collect();
    let mut corpus: Vec<_> = samples
        .iter()
        .map(|sample| sample.as_ref().to_vec())
        .collect();
    for sample in &corpus {
        assert!(check(sample), "invalid sample {}", sample.escape_ascii());
    }
    for case in 0..setting("ROADSTEAD_FUZZ_CASES", 300) {
        // Half of the cases start from a sample, so that the corpus cannot drift away.
        let parents = if case % 2 == 0 {
            samples.len()
        } else {
            corpus.len()
        };
        let input = mutator.mutate(&corpus[..parents], &tokens);
        let Ok(is_accepted) = catch_unwind(AssertUnwindSafe(|| check(&input))) else {
            panic!("SEED={seed} fails at case {case}: {}", input.escape_ascii());
        };
        if is_accepted {
            if corpus.len() == samples.len() + CORPUS_MAX {
                corpus.swap_remove(samples.len() + mutator.below(CORPUS_MAX));
            }
            corpus.push(input);
        }
    }
}

/// Like [`run`], but for a parser of strings.
pub(crate) fn run_text(samples: &[&str], check: impl Fn(&str) -> bool) {
    run(samples, |input| check(&String::from_utf8_lossy(input)));
}

#[test]
#[should_panic(expected = "fails at case")]
fn a_planted_bug_is_found() {
    run_text(&["abc"], |text| text.is_empty() || !text[..1].is_empty());
}

const DIGEST: &str = "sha256:e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";

/// Returns whether `text` parses. A parsed value must survive formatting, and an error must have a
/// message.
fn round_trips<T: FromStr<Err: Display> + Display + Debug + PartialEq>(text: &str) -> bool {
    let parsed = text.parse::<T>();
    match &parsed {
        Ok(value) => assert_eq!(value.to_string().parse::<T>().ok().as_ref(), Some(value)),
        Err(error) => assert!(!error.to_string().is_empty()),
    }
    parsed.is_ok()
}

#[test]
fn fuzz_names() {
    run_text(&["library/alpine", "a.b__c--d/0"], |text| {
        let is_accepted = round_trips::<RepositoryName>(text);
        let is_safe = text.bytes().all(|byte| byte.is_ascii_graphic())
            && text.split('/').all(|part| !matches!(part, "" | "." | ".."));
        assert!(is_safe || !is_accepted);
        is_accepted
    });
    run_text(&["v1.0-RC_1", DIGEST], round_trips::<Reference>);
    run_text(&[DIGEST], round_trips::<Digest>);
    run_text(
        &["application/vnd.a+json; charset=utf-8"],
        round_trips::<MediaType>,
    );
}

#[test]
fn fuzz_upload_ranges() {
    run_text(&["0-99", "bytes 0-99/100", "bytes=5-5"], |text| {
        let Ok(range) = text.parse::<ContentRange>() else {
            return false;
        };
        let canonical = format!("{}-{}", range.start, range.start + range.length() - 1);
        assert_eq!(canonical.parse(), Ok(range));
        true
    });
}

#[test]
fn fuzz_manifests() {
    let blob = json!({"mediaType": "a/b", "digest": DIGEST, "size": 7, "urls": ["https://a.test"]});
    let child = json!({
        "mediaType": "application/vnd.oci.image.manifest.v1+json",
        "digest": DIGEST,
        "size": 7,
        "platform": {"os": "linux", "architecture": "arm64"},
    });
    let image = json!({
        "schemaVersion": 2,
        "mediaType": child["mediaType"],
        "config": blob,
        "layers": [blob],
        "subject": child,
        "annotations": {"a": "b"},
    });
    let index = json!({
        "schemaVersion": 2,
        "mediaType": "application/vnd.oci.image.index.v1+json",
        "manifests": [child],
    });
    run(&[image.to_string(), index.to_string()], |body| {
        let parsed = Manifest::parse(body, None);
        match &parsed {
            Ok(manifest) => {
                serde_json::from_slice::<serde::de::IgnoredAny>(body).unwrap();
                assert!(manifest.requirements().len() <= body.len() / DIGEST.len());
            }
            Err(error) => assert!(!error.to_string().is_empty()),
        }
        parsed.is_ok()
    });
}

#[test]
fn fuzz_configuration() {
    let samples = [
        include_str!("../config/tests/samples/everything.yml"),
        "version: 0.1\nstorage: {filesystem: }\nhttp:\n  net: unix\n  addr: &a s\n  tls:\n    \
         clientcas: [*a]\n    ciphersuites: [TLS_AES_128_GCM_SHA256]\n    \
         letsencrypt: {cachefile: d, hosts: [a.test]}\n",
    ];
    run(&samples, |text| {
        let mut file = tempfile::NamedTempFile::new().unwrap();
        std::io::Write::write_all(&mut file, text).unwrap();
        let loaded = Config::load(Some(file.path()), std::iter::empty());
        loaded
            .inspect_err(|error| assert!(!error.to_string().is_empty()))
            .is_ok()
    });
}
