//! The credentials that the HTTP server is using.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use arc_swap::{ArcSwap, ArcSwapOption};
use rustls::ServerConfig;
use tokio::sync::Notify;

use super::expiry::Expiry;
use super::login::{Login, read_chain};
use super::server_files::HttpSecurity;
use super::tokens::Tokens;
use super::{AdminToken, tls};
use crate::system::files::is_special;
use crate::system::secret_file::{CredentialError, NOT_REGULAR};

/// The result of reading the files again.
pub(crate) struct Contents {
    tokens: Result<Option<Arc<Tokens>>, CredentialError>,
    tls: Result<Option<Arc<ServerConfig>>, CredentialError>,
    expiry: Expiry,
    chain: Option<Vec<Vec<u8>>>,
}

/// The current tokens and TLS configuration. The default has neither.
#[derive(Default)]
pub struct Credentials {
    files: HttpSecurity,
    tokens: ArcSwapOption<Tokens>,
    tls: ArcSwapOption<ServerConfig>,
    expiry: ArcSwap<Expiry>,
    /// The certificates of `tls` in DER. A [`Login`] hands them to commands on this host, which then trust them.
    chain: ArcSwap<Option<Vec<Vec<u8>>>>,
    /// The token of root and of the agent's user. A node that is embedded in another program has none.
    pub(crate) admin: Option<AdminToken>,
    /// Wakes blocking requests and streams when the tokens have been replaced, so that those with a revoked token end.
    pub(crate) reloaded: Arc<Notify>,
}

/// Shows paths and counts, but no secrets.
impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials")
            .field("files", &self.files)
            .field("tokens", &self.tokens())
            .field("tls", &self.tls.load().is_some())
            .finish()
    }
}

impl Credentials {
    /// Loads the configured files.
    ///
    /// # Errors
    /// The first file that cannot be used.
    pub fn load(files: &HttpSecurity) -> Result<Self, CredentialError> {
        let tokens = read_tokens(files)?;
        let tls = tls::server(files)?;
        Ok(Credentials {
            files: files.clone(),
            tokens: ArcSwapOption::new(tokens),
            tls: ArcSwapOption::new(tls),
            expiry: ArcSwap::from_pointee(Expiry::of(files)),
            chain: ArcSwap::from_pointee(read_chain(files)),
            admin: None,
            reloaded: Arc::default(),
        })
    }

    /// Fails like [`load`](Self::load), but does not warn of short tokens. The running agent repeatedly checks whether
    /// its next start would succeed, and the warnings would fill the log.
    pub(crate) fn check(files: &HttpSecurity) -> Result<(), CredentialError> {
        files.tokens.as_deref().map(Tokens::check).transpose()?;
        tls::server(files).map(drop)
    }

    pub(crate) fn with_admin(self, admin: AdminToken) -> Self {
        Credentials {
            admin: Some(admin),
            ..self
        }
    }

    /// Reloads the files. An unusable file is logged and its previous contents are kept.
    pub fn reload(&self) {
        for error in self.replace(self.read_again()) {
            tracing::error!("{error}");
        }
    }

    /// Reads the files without using them yet.
    pub(crate) fn read_again(&self) -> Contents {
        let files = &self.files;
        // A TLS file may be a pipe at the start. That can be read only once, and opening it again would block. The
        // token file needs no such test, because it must be a regular file even at the start.
        let pipe = [&files.certificate, &files.key, &files.client_ca]
            .into_iter()
            .flatten()
            .find(|path| is_special(path));
        Contents {
            tokens: read_tokens(files),
            expiry: Expiry::of(files),
            chain: read_chain(files),
            tls: match pipe {
                Some(path) => Err(CredentialError::new(path.as_path(), NOT_REGULAR)),
                None => tls::server(files),
            },
        }
    }

    /// Starts using `contents`, and returns a message for each unusable file.
    pub(crate) fn replace(&self, contents: Contents) -> Vec<String> {
        let mut errors = Vec::new();
        let mut report = |what, error: CredentialError| {
            errors.push(format!(
                "cannot reload the {what}, keeping the previous ones: {error}"
            ));
        };
        match contents.tokens {
            Ok(Some(tokens)) => {
                tracing::info!(count = tokens.len(), "reloaded the HTTP tokens");
                self.tokens.store(Some(tokens));
                self.reloaded.notify_waiters();
            }
            Ok(None) => {}
            Err(error) => report("HTTP tokens", error),
        }
        match contents.tls {
            Ok(Some(config)) => {
                tracing::info!("reloaded the TLS certificates for new connections");
                self.tls.store(Some(config));
                self.expiry.store(contents.expiry.into());
                self.chain.store(contents.chain.into());
            }
            Ok(None) => {}
            Err(error) => report("TLS certificates", error),
        }
        errors
    }

    /// Whether there is anything to reload.
    pub fn are_in_files(&self) -> bool {
        self.tokens.load().is_some() || self.tls.load().is_some()
    }

    /// Returns the accepted tokens, or `None` if token authentication is off.
    pub fn tokens(&self) -> Option<Arc<Tokens>> {
        self.tokens.load_full()
    }

    /// Returns the TLS configuration, or `None` if TLS is off.
    pub fn tls(&self) -> Option<Arc<ServerConfig>> {
        self.tls.load_full()
    }

    /// The expiry of the certificates in use.
    pub(crate) fn expiry(&self) -> Arc<Expiry> {
        self.expiry.load_full()
    }

    /// The credentials with which a command on this host connects: the certificates to trust, and the token file's
    /// token for operators. The agent hands them over on its local socket.
    pub(crate) fn login(&self) -> Login {
        let token = self.tokens().and_then(|tokens| tokens.operator.clone());
        Login::new(Option::clone(&self.chain.load()), token)
    }

    /// Returns whether client certificates are accepted.
    pub fn takes_certificates(&self) -> bool {
        self.files.client_ca.is_some()
    }
}

fn read_tokens(files: &HttpSecurity) -> Result<Option<Arc<Tokens>>, CredentialError> {
    let read = |path: &PathBuf| Tokens::read(path).map(Arc::new);
    files.tokens.as_ref().map(read).transpose()
}
