//! Fuzzes the configuration, the environment and the policy document.

#![no_main]

mod harness;

libfuzzer_sys::fuzz_target!(init: harness::init(), |input: &[u8]| harness::run(input));
