//! Fuzzes service attributes.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| rumord_fuzz::services::run(bytes));
