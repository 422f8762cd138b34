//! Gossip keys.

mod absent;
mod encryption;
mod key_files;
mod no_key;
mod permissions;
mod wrong_key;
