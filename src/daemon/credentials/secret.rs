//! Secrets that are read line by line, and kept out of debug output.

use std::fmt;

use zeroize::Zeroizing;

use crate::system::secret_file::CredentialError;

/// Largest file with tokens or certificates, in bytes.
pub(crate) const FILE_BYTES_MAX: usize = 1024 * 1024;

/// A secret string, zeroed on drop.
#[derive(Clone)]
pub(crate) struct Secret(Zeroizing<String>);

impl Secret {
    pub(crate) fn new(text: &str) -> Self {
        Secret(Zeroizing::new(text.to_owned()))
    }

    /// The text itself.
    pub(crate) fn reveal(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[hidden]")
    }
}

impl CredentialError {
    /// Adds a 1-based line number.
    pub(crate) fn at(self, line: usize) -> Self {
        CredentialError {
            line: Some(line),
            ..self
        }
    }
}
