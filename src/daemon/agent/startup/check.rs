//! Finds what would prevent a start, for `restart`, `reload` and `config check`.

use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use super::{
    Addresses, Listeners, RunError, choose_keys, decide_writes, require_key, unix_seconds,
    unusable_services, valid_definitions,
};
use crate::daemon::credentials::Credentials;
use crate::daemon::os::listen;
use crate::daemon::services::checks::Certificates;
use crate::daemon::services::local_registry::Restored;
use crate::daemon::settings::{AgentConfig, Loader};
use crate::store::SqliteStore;
use crate::util::mutex::locked;

/// A generous bound on the wait for the file system and name lookups.
const TIMEOUT: Duration = Duration::from_secs(15);

type Step = fn(&AgentConfig) -> Result<(), RunError>;

/// The steps that depend only on the settings and the files that they name: HTTP writes, credentials and certificates,
/// service definitions, and gossip keys.
const FILE_STEPS: [Step; 4] = [
    |config| decide_writes(config).map(drop),
    |config| {
        Credentials::check(&config.http_security)?;
        Ok(Certificates::load(&config.check_tls, config.name.as_str()).map(drop)?)
    },
    |config| Ok(valid_definitions(config).map(drop)?),
    |config| choose_keys(config, None).map(drop),
];

/// The problems in the settings, and in the files and stored data that they name. The caller runs
/// [`require_key`] first.
pub(crate) fn problems(config: &AgentConfig) -> impl Iterator<Item = RunError> {
    let [writes, credentials, definitions, keys] = FILE_STEPS;
    let in_order = [writes, credentials, check_stored_data, definitions, keys];
    in_order.into_iter().filter_map(|step| step(config).err())
}

/// Checks only the settings and their files. That suffices for a start with the addresses and the data directory that
/// the running agent already uses.
pub(super) fn of_files(config: &AgentConfig) -> Result<(), RunError> {
    require_key(config)?;
    FILE_STEPS.into_iter().try_for_each(|step| step(config))
}

fn check_stored_data(config: &AgentConfig) -> Result<(), RunError> {
    let Some(dir) = &config.data_dir else {
        return Ok(());
    };
    SqliteStore::check_contents(dir, &config.cluster, unix_seconds())?;
    Restored::check(dir).map_err(|error| unusable_services(dir, &error))
}

/// A running agent, whose directory and ports its next start can use.
#[derive(Clone)]
pub(crate) struct Running {
    /// Reads the settings again from their sources.
    pub(crate) reread: Loader,
    pub(crate) data_dir: Option<PathBuf>,
    gossip: SocketAddr,
    bound: Addresses,
    /// Locked during a check. A check binds the configured ports, so two at once would make each other fail.
    checking: Arc<Mutex<()>>,
}

impl Running {
    pub(crate) fn new(
        reread: Loader,
        settings: &AgentConfig,
        gossip: SocketAddr,
        bound: &Addresses,
    ) -> Self {
        Running {
            reread,
            checking: Arc::default(),
            data_dir: settings.data_dir.clone(),
            gossip,
            bound: bound.clone(),
        }
    }

    /// The settings of the next start, or the reason why it would fail.
    pub(crate) async fn next_start(&self) -> Result<AgentConfig, String> {
        let running = self.clone();
        let checked = tokio::task::spawn_blocking(move || {
            let config = (running.reread)().map_err(|error| error.to_string())?;
            running.check(&config).map_err(|error| error.to_string())?;
            Ok(config)
        });
        match tokio::time::timeout(TIMEOUT, checked).await {
            Ok(result) => result.map_err(|error| error.to_string())?,
            Err(_) => Err("a file system or name server is not responding; check them".into()),
        }
    }

    /// Fails if a start with `config` would. The ports and the directory that this agent holds count as free.
    pub(super) fn check(&self, config: &AgentConfig) -> Result<(), RunError> {
        let _turn = locked(&self.checking);
        if let Some(dir) = &config.data_dir {
            let real = |dir: &Path| dir.canonicalize().ok();
            let is_own = real(dir) == self.data_dir.as_deref().and_then(real);
            SqliteStore::check_access(dir, is_own)?;
        }
        require_key(config)?;
        problems(config).next().map_or(Ok(()), Err)?;
        // The HTTP and DNS sockets stay open while gossip is checked, which reveals two settings with the same port.
        let holds = |address, error: &io::Error| self.holds(address, error);
        let _sockets = Listeners::check(config, &holds)?;
        Ok(config.gossip.check(&config.join, holds)?)
    }

    /// Whether this agent's own sockets explain the `error` of binding `address`.
    fn holds(&self, address: SocketAddr, error: &io::Error) -> bool {
        let Addresses { http, dns } = &self.bound;
        let listeners = [&[self.gossip][..], &http.borrow(), &dns.borrow()].concat();
        let own = Vec::from_iter(
            listeners
                .iter()
                .filter(|listener| listener.port() == address.port()),
        );
        // The address is already this agent's, or is part of a wildcard that it holds.
        let is_covered = own
            .iter()
            .any(|listener| listener.ip().is_unspecified() || listener.ip() == address.ip());
        // After a change from `127.0.0.1:80` to `0.0.0.0:80`, the new wildcard collides with this agent's old socket.
        // That explains the error only if the port has no further listeners, which would belong to another program.
        let is_widened = address.ip().is_unspecified() && !own.is_empty();
        error.kind() == io::ErrorKind::AddrInUse
            && (is_covered || (is_widened && listen::tcp_listeners(address).len() <= own.len()))
    }
}
