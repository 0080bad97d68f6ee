//! Fuzzes bundles, the OCI layouts of other tools, and inventories.

#![no_main]

mod harness;

libfuzzer_sys::fuzz_target!(init: harness::init(), |input: &[u8]| harness::run(input));
