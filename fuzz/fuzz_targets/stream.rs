//! Fuzzes TCP streams.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| rumord_fuzz::streams::run(bytes));
