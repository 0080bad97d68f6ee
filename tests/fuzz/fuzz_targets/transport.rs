//! Fuzzes the HTTP/2 frame counter and the HTTP/1.0 filter.

#![no_main]

mod harness;

libfuzzer_sys::fuzz_target!(init: harness::init(), |input: &[u8]| harness::run(input));
