//! Fuzzes whole frames.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| rumord_fuzz::frames::frame(bytes));
