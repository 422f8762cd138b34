//! Fuzzes a running cluster.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| rumord_fuzz::peers::run(bytes));
