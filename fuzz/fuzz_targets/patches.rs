//! Fuzzes metadata patches.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| rumord_fuzz::patches::run(bytes));
