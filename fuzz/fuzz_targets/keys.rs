//! Fuzzes key and keyring files.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| rumord_fuzz::keys::run(bytes));
