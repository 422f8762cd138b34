//! The credentials with which a command on the agent's host reaches the agent without any flags. The agent hands them
//! over on its local socket, or the command reads them from the agent's files.

use rustls::pki_types::CertificateDer;
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use super::pem::certificates;
use super::secret::Secret;
use super::server_files::HttpSecurity;
use super::tokens;

#[derive(Serialize, Deserialize)]
pub(crate) struct Login {
    /// The server's certificates in DER, which the command then trusts. `None` without TLS.
    chain: Option<Vec<Vec<u8>>>,
    /// The first token with full rights in the token file, or else its first token.
    token: Option<Zeroizing<String>>,
}

impl Login {
    pub(crate) fn new(chain: Option<Vec<Vec<u8>>>, token: Option<Secret>) -> Self {
        let token = token.map(|token| token.reveal().to_owned().into());
        Login { chain, token }
    }

    /// Reads as much of `files` as this user can.
    pub(crate) fn read(files: &HttpSecurity) -> Self {
        // A pipe can be read only once, and is meant for the agent.
        let tokens = files.tokens.as_deref().filter(|path| path.is_file());
        Login::new(read_chain(files), tokens.and_then(tokens::of_operator))
    }

    pub(crate) fn token(&self) -> Option<Secret> {
        self.token.as_ref().map(|token| Secret::new(token))
    }

    pub(crate) fn has_tls(&self) -> bool {
        self.chain.is_some()
    }

    pub(super) fn certificates(&self) -> Vec<CertificateDer<'static>> {
        let chain = self.chain.iter().flatten();
        chain.map(|der| der.clone().into()).collect()
    }
}

/// The chain is empty if its file is unreadable, or a pipe.
pub(super) fn read_chain(files: &HttpSecurity) -> Option<Vec<Vec<u8>>> {
    let path = files.certificate.as_deref()?;
    let found = path.is_file().then(|| certificates(path).ok());
    let found = found.flatten().unwrap_or_default();
    Some(found.iter().map(|der| der.to_vec()).collect())
}
