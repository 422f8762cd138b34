//! Fuzzes HTTP requests.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| rumord_fuzz::http::run(bytes));
