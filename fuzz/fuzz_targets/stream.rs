//! Fuzzes the length-prefixed frames of a TCP connection.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| rumord_fuzz::streams::run(bytes));
