//! Fuzzes token and certificate files.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| rumord_fuzz::credentials::run(bytes));
