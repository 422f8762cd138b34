//! Gossip keys.

mod absent;
mod encryption;
mod key_files;
mod no_key;
mod wrong_key;
