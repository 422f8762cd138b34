//! The private CAs and the client certificate of HTTPS and gRPC checks.
//!
//! Only the agent's settings name these files. They are read again once a minute, so a renewal needs no
//! reload. Files that have become unusable leave the previous ones in use.
//!
//! With a private CA, a service on an address such as 127.0.0.1 often presents the certificate of its host. Older
//! versions of Consul expect the node's name for that reason. A check without a `tls_server_name` therefore accepts the
//! member's name too.

use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use rustls::ClientConfig;
use tokio::net::TcpStream;
use tokio::time::Instant;

use crate::connector::tls::Tls;
use crate::connector::{Encryption, Handshake};
use crate::daemon::credentials::tls::private_client;
use crate::system::secret_file::CredentialError;
use crate::util::mutex::locked;

const REREAD_INTERVAL: Duration = Duration::from_secs(60);

/// The settings `check_tls_*`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct TlsFiles {
    pub(crate) ca: Option<PathBuf>,
    pub(crate) certificate: Option<PathBuf>,
    pub(crate) key: Option<PathBuf>,
}

/// The configurations for checks with and without a `tls_server_name`.
struct Configs {
    named: ClientConfig,
    unnamed: ClientConfig,
}

impl TlsFiles {
    fn read(&self, member: &str) -> Result<Configs, CredentialError> {
        let client_identity = self.certificate.as_deref().zip(self.key.as_deref());
        let read = |also_accepted_name| {
            private_client(self.ca.as_deref(), client_identity, also_accepted_name)
        };
        Ok(Configs {
            named: read(None)?,
            unnamed: read(Some(member))?,
        })
    }
}

/// The contents of [`TlsFiles`], which all checks share. The default has no files.
#[derive(Clone, Default)]
pub(crate) struct Certificates(Option<Arc<Loaded>>);

struct Loaded {
    files: TlsFiles,
    /// This member's name.
    member: String,
    configs: Mutex<Configs>,
    read_at: Mutex<Instant>,
}

impl Certificates {
    pub(crate) fn load(files: &TlsFiles, member: &str) -> Result<Self, CredentialError> {
        if *files == TlsFiles::default() {
            return Ok(Certificates(None));
        }
        Ok(Certificates(Some(Arc::new(Loaded {
            files: files.clone(),
            member: member.to_owned(),
            configs: Mutex::new(files.read(member)?),
            read_at: Mutex::new(Instant::now()),
        }))))
    }

    /// The TLS client of a check with these `options`.
    pub(super) fn client<'a>(&'a self, options: &'a Tls) -> impl Encryption + 'a {
        Client {
            loaded: self.0.as_ref(),
            options,
        }
    }
}

impl Loaded {
    /// The current configuration. One caller per interval reads the files again, and only that one waits for them.
    async fn config(self: &Arc<Self>, options: &Tls) -> ClientConfig {
        if self.take_turn_to_read() {
            let loaded = Arc::clone(self);
            let read =
                tokio::task::spawn_blocking(move || match loaded.files.read(&loaded.member) {
                    Ok(configs) => *locked(&loaded.configs) = configs,
                    Err(error) => tracing::warn!(%error, "checks keep their previous certificates"),
                });
            // A panic leaves the previous configuration too.
            let _ = read.await;
        }
        let configs = locked(&self.configs);
        match options.server_name {
            Some(_) => configs.named.clone(),
            None => configs.unnamed.clone(),
        }
    }

    fn take_turn_to_read(&self) -> bool {
        let mut read_at = locked(&self.read_at);
        let is_due = read_at.elapsed() >= REREAD_INTERVAL;
        if is_due {
            *read_at = Instant::now();
        }
        is_due
    }
}

struct Client<'a> {
    /// `None` if the settings name no files. `options` then handles the handshake alone.
    loaded: Option<&'a Arc<Loaded>>,
    options: &'a Tls,
}

impl Encryption for Client<'_> {
    fn handshake<'a>(
        &'a self,
        stream: TcpStream,
        host: &'a str,
        protocol: &'a str,
    ) -> Handshake<'a> {
        let Some(loaded) = self.loaded else {
            return self.options.handshake(stream, host, protocol);
        };
        Box::pin(async move {
            let config = loaded.config(self.options).await;
            self.options.connect(config, stream, host, protocol).await
        })
    }
}
