//! The admin token. The agent hands it to commands that run on its host as root or as the agent's user, so that they
//! need no other credential. It lasts for one run, and is never written to a file.

use std::io;

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use subtle::ConstantTimeEq;
use zeroize::Zeroizing;

use super::secret::Secret;

pub(crate) struct AdminToken(Secret);

impl AdminToken {
    /// The identity of its holders in the history.
    pub(crate) const PRINCIPAL: &str = "local-admin";

    pub(crate) fn new() -> io::Result<Self> {
        let mut bytes = Zeroizing::new([0; 32]);
        getrandom::fill(&mut *bytes).map_err(|error| io::Error::other(error.to_string()))?;
        let text = Zeroizing::new(BASE64_URL_SAFE_NO_PAD.encode(*bytes));
        Ok(AdminToken(Secret::new(&text)))
    }

    /// Compares in constant time.
    pub(crate) fn matches(&self, token: &[u8]) -> bool {
        self.reveal().as_bytes().ct_eq(token).into()
    }

    pub(crate) fn reveal(&self) -> &str {
        self.0.reveal()
    }
}
