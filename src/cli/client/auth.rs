//! Bearer tokens and TLS certificates for client commands.

use std::path::{Path, PathBuf};

use clap::{Args, ValueHint};
use rustls::ClientConfig;

use crate::cli::{EXIT_CONFIG, EXIT_USAGE, Failure};
use crate::daemon::credentials::secret::Secret;
use crate::daemon::credentials::{Login, tls, tokens};
use crate::system::secret_file::CredentialError;

/// The help section of the flags that all client commands share.
pub(crate) const HEADING: &str = "Connection options";

const TOKEN_VARIABLE: &str = "RUMORD_TOKEN_FILE";
const CA_VARIABLE: &str = "RUMORD_CA_FILE";
const CERT_VARIABLE: &str = "RUMORD_CLIENT_CERT";
const KEY_VARIABLE: &str = "RUMORD_CLIENT_KEY";

/// Credential files, which are read when the client is built.
#[derive(Args, Clone, Debug, Default)]
pub(super) struct Auth {
    /// File with the bearer token, as TOKEN or NAME:TOKEN [env: RUMORD_TOKEN_FILE]
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath, help_heading = HEADING)]
    token_file: Option<PathBuf>,
    /// CA certificates for verifying the agent (PEM). Defaults to the system's trust store [env:
    /// RUMORD_CA_FILE]
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath, help_heading = HEADING)]
    ca_file: Option<PathBuf>,
    /// Client certificate (PEM) [env: RUMORD_CLIENT_CERT]
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath, help_heading = HEADING)]
    client_cert: Option<PathBuf>,
    /// Private key for the client certificate (PEM) [env: RUMORD_CLIENT_KEY]
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath, help_heading = HEADING)]
    client_key: Option<PathBuf>,
}

impl Auth {
    /// Reads the token from the user's file, or else takes it from `agent`, the local agent's own credentials.
    ///
    /// # Errors
    /// The file is unreadable or contains no token.
    pub(crate) fn token(&self, agent: Option<&Login>) -> Result<Option<Secret>, Failure> {
        let path = flag_or_variable(&self.token_file, TOKEN_VARIABLE);
        let token = path.map(|path| tokens::of_client(&path)).transpose();
        // The agent prefers a token to a certificate, so its own token is not sent if the user has chosen a
        // certificate.
        let agent = if self.is_chosen() { None } else { agent };
        let of_agent = || agent?.token();
        Ok(token
            .map_err(|error| config_error(&error))?
            .or_else(of_agent))
    }

    /// Whether the user has chosen a token or a certificate.
    pub(super) fn is_chosen(&self) -> bool {
        flag_or_variable(&self.token_file, TOKEN_VARIABLE).is_some()
            || flag_or_variable(&self.client_cert, CERT_VARIABLE).is_some()
    }

    /// Whether the files can be read again, which a pipe or a terminal does not allow.
    pub(crate) fn can_reread(&self) -> bool {
        let files = [
            (&self.token_file, TOKEN_VARIABLE),
            (&self.ca_file, CA_VARIABLE),
            (&self.client_cert, CERT_VARIABLE),
            (&self.client_key, KEY_VARIABLE),
        ];
        files
            .into_iter()
            .filter_map(|(flag, variable)| flag_or_variable(flag, variable)?.metadata().ok())
            .all(|file| file.is_file())
    }

    /// Builds the TLS configuration. The certificate in `server`, which is the local agent's own, is trusted too.
    ///
    /// # Errors
    /// A file is unusable, or only one of the certificate and its key is set.
    pub(crate) fn tls(&self, server: Option<&Login>) -> Result<ClientConfig, Failure> {
        let ca = flag_or_variable(&self.ca_file, CA_VARIABLE);
        let certificate = flag_or_variable(&self.client_cert, CERT_VARIABLE);
        let key = flag_or_variable(&self.client_key, KEY_VARIABLE);
        let own = match (&certificate, &key) {
            (Some(certificate), Some(key)) => Some((certificate.as_path(), key.as_path())),
            (None, None) => None,
            _ => {
                let message = "--client-cert and --client-key must be used together";
                let by_flag = self.client_cert.is_some() || self.client_key.is_some();
                let code = if by_flag { EXIT_USAGE } else { EXIT_CONFIG };
                return Err(Failure::new(code, message));
            }
        };
        let ca = ca.as_deref().map(Path::new);
        tls::client(tls::ClientFiles { ca, server, own }).map_err(|error| config_error(&error))
    }
}

/// The flag's value, or else that of a non-empty variable.
fn flag_or_variable(flag: &Option<PathBuf>, variable: &str) -> Option<PathBuf> {
    let from_environment = || std::env::var_os(variable).filter(|path| !path.is_empty());
    flag.clone()
        .or_else(|| from_environment().map(PathBuf::from))
}

fn config_error(error: &CredentialError) -> Failure {
    Failure::new(EXIT_CONFIG, error.to_string())
}
