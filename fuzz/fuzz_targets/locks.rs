//! Fuzzes lock messages.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| rumord_fuzz::locks::run(bytes));
