//! Fuzzes the body of every message type.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| rumord_fuzz::frames::body(bytes));
