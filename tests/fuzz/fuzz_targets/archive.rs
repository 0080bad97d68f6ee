//! Fuzzes archive segments, backups and the other formats in the object store.

#![no_main]

mod harness;

libfuzzer_sys::fuzz_target!(init: harness::init(), |input: &[u8]| harness::run(input));
