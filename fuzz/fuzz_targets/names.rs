//! Fuzzes DNS queries.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| rumord_fuzz::names::run(bytes));
