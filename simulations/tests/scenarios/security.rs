//! Encryption, cluster isolation and malformed input.

mod clusters;
mod hostile;
mod key_rotation;
