//! Keys as text: 32 bytes in base64.

use std::str::FromStr;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use thiserror::Error;
use zeroize::Zeroizing;

use crate::member::{KEY_BYTES, Key, KeyId};

/// An error from parsing a key. It never includes the input.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum KeyTextError {
    /// Not base64.
    #[error("is not base64; generate a key with `rumord keygen`")]
    Encoding,
    /// The decoded key has this incorrect length.
    #[error("decodes to {0} bytes instead of {KEY_BYTES}; generate a key with `rumord keygen`")]
    Length(usize),
}

/// Parses a base64 key.
///
/// # Errors
/// Fails unless `text` is 32 bytes in base64.
pub fn read_key(text: &str) -> Result<Key, KeyTextError> {
    let decoded = STANDARD.decode(text.trim());
    let decoded = Zeroizing::new(decoded.map_err(|_| KeyTextError::Encoding)?);
    let mut bytes = Zeroizing::new([0; KEY_BYTES]);
    if decoded.len() != KEY_BYTES {
        return Err(KeyTextError::Length(decoded.len()));
    }
    bytes.copy_from_slice(&decoded);
    Ok(Key::new(bytes))
}

/// Parses a key as `rumord keygen` prints it. Surrounding whitespace is ignored.
impl FromStr for Key {
    type Err = KeyTextError;

    fn from_str(text: &str) -> Result<Self, KeyTextError> {
        read_key(text)
    }
}

/// Encodes a key as base64.
#[must_use]
pub fn key_text(key: &Key) -> Zeroizing<String> {
    Zeroizing::new(STANDARD.encode(key.secret()))
}

/// Generates a random key.
///
/// # Errors
/// Fails if the system's random number generator does.
pub fn new_key() -> Result<Key, getrandom::Error> {
    let mut bytes = Zeroizing::new([0; KEY_BYTES]);
    getrandom::fill(&mut *bytes)?;
    Ok(Key::new(bytes))
}

/// Parses a key id, or a key whose id is then returned.
///
/// # Errors
/// Fails if `text` is neither.
pub fn key_name(text: &str) -> Result<KeyId, KeyTextError> {
    match text.trim().parse() {
        Ok(id) => Ok(id),
        Err(()) => read_key(text).map(|key| key.id()),
    }
}
