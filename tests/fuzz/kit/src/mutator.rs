//! A seeded mutation fuzzer for parsers. It runs on stable Rust and has no coverage feedback:
//! inputs that a parser accepts join the corpus instead.
//!
//! `parsers!` declares a unit test named `fuzz_*` for each parser. `make test` runs a few cases
//! with a fixed seed; `make fuzz` sets `ROADSTEAD_FUZZ_CASES` and `ROADSTEAD_FUZZ_SEED`.

use std::env;
use std::panic::catch_unwind;

use crate::Parser;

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

/// Feeds mutations of a parser's seeds to its check.
pub fn mutate(parser: &Parser) {
    let (samples, check) = ((parser.seeds)(), parser.check);
    let setting = |name, default| env::var(name).map_or(default, |text| text.parse().expect(name));
    let seed: u64 = setting("ROADSTEAD_FUZZ_SEED", 1);
    let mut mutator = Mutator(seed);
    let tokens: Vec<_> = TOKENS.split('|').collect();
    let mut corpus = samples.clone();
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
        let Ok(is_accepted) = catch_unwind(|| check(&input)) else {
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

#[test]
#[should_panic(expected = "fails at case")]
fn a_planted_bug_is_found() {
    mutate(&Parser {
        seeds: || crate::samples(&["abc"]),
        check: |input| {
            let text = String::from_utf8_lossy(input);
            text.is_empty() || !text[..1].is_empty()
        },
    });
}
