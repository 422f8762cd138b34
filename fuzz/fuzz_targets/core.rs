//! Fuzzes one node with a script of inputs.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| rumord_fuzz::script::run(bytes));
