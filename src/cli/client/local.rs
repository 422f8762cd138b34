//! Finds the connection to the local agent. The running agent is asked first, because its settings
//! may have been edited since it read them.
//!
//! The agent replies with its address, its certificate, and the first of its configured tokens that has full rights. If
//! it does not answer, the command reads all three from the agent's files.
//!
//! The reply also has the admin token, which the agent makes at its start. That token allows reads, and changes of the
//! gossip keys and of the agents that grant locks. [`crate::daemon::admin_socket`] gives it out too.
//!
//! The agent answers only root and its own user, on one of two Unix sockets:
//!
//! - `RUMORD_RELOAD_SOCKET`, if the systemd unit sets this variable, or both the agent and the command have it.
//! - One in `/tmp/rumord-UID`, if the same user runs both with the same `--config`. If a flag or variable sets the
//!   agent's `http`, the command needs `--http` too.

use std::ffi::OsString;
use std::fs::File;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{env, io};

use serde::de::DeserializeOwned;

use super::unit::{Unit, are_same_files};
use crate::cli::{EXIT_CONFIG, Failure};
use crate::daemon::credentials::Login;
use crate::daemon::credentials::secret::Secret;
use crate::daemon::loader::Flags;
use crate::daemon::settings::AgentConfig;
use crate::daemon::socket::{self, Location};

/// The configuration file of the packages.
const PACKAGED: &str = "/etc/rumord/rumord.toml";
/// Maximum wait for the agent's reply. It is short, because the command can fall back on the agent's settings.
const LOCATE_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) struct LocalAgent {
    address: SocketAddr,
    /// The agent's certificate and its first token with full rights.
    pub(super) login: Login,
    pub(super) admin_token: Option<Secret>,
    /// Whether the other fields came from the running agent, and not from its settings.
    pub(crate) is_running: bool,
    /// The certificate or token file in the settings, if this user may not read it.
    pub(super) denied_file: Option<PathBuf>,
}

impl LocalAgent {
    /// The agent that `RUMORD_CONFIG` or the packaged file describes, if this user can read that.
    pub(crate) fn find() -> Result<Option<Self>, Failure> {
        let path = default_config();
        if !(path.is_file() || path.is_dir()) || File::open(&path).is_err() {
            return Ok(None);
        }
        Self::read(&[path], None).map(Some)
    }

    /// The agent that runs with `paths`, or else the one that they describe. `port` is that of
    /// `--http`.
    pub(crate) fn read(paths: &[PathBuf], port: Option<u16>) -> Result<Self, Failure> {
        let unit = Unit::installed().unwrap_or_default();
        let location = locate_running(paths, port, &unit);
        let is_running = location.is_some();
        let admin_token = location
            .as_ref()
            .and_then(|location| location.admin_token.as_ref());
        let admin_token = admin_token.map(|token| Secret::new(token));
        let mut denied_file = None;
        let (addresses, login) = match location {
            Some(location) => (location.http, location.login),
            None => {
                let config = load_settings(paths, &unit)?;
                let addresses = config.http.current().collect();
                // The settings may name systemd's private copies of the credentials, which this process cannot see.
                let files = unit.with_sources(config.http_security);
                let mut needed = [&files.certificate, &files.tokens].into_iter().flatten();
                denied_file = needed.find(|path| is_denied(path)).cloned();
                (addresses, Login::read(&files))
            }
        };
        let message = "these settings turn the HTTP API off, or its address does not exist yet; set \
                       http in them, bring up its interface, or omit --config";
        // Loopback is preferred, and then a wildcard that covers it, because writes without a token usually need
        // loopback. The lowest rank wins, and `false` sorts first.
        let rank =
            |address: &SocketAddr| (!address.ip().is_loopback(), !address.ip().is_unspecified());
        Ok(LocalAgent {
            address: (addresses.into_iter().min_by_key(rank))
                .ok_or_else(|| Failure::new(EXIT_CONFIG, message))?,
            login,
            admin_token,
            is_running,
            denied_file,
        })
    }

    pub(crate) fn url(&self) -> String {
        let scheme = if self.login.has_tls() {
            "https"
        } else {
            "http"
        };
        if self.address.ip().is_unspecified() {
            format!("{scheme}://{}:{}", Ipv4Addr::LOCALHOST, self.address.port())
        } else {
            format!("{scheme}://{}", self.address)
        }
    }
}

/// Whether this user lacks the permission to read `path`. A pipe is not opened, because that could block.
pub(super) fn is_denied(path: &Path) -> bool {
    let opened = path.metadata().and_then(|found| {
        if found.is_file() || found.is_dir() {
            File::open(path).map(drop)
        } else {
            Ok(())
        }
    });
    opened.is_err_and(|error| error.kind() == io::ErrorKind::PermissionDenied)
}

/// The path in `RUMORD_CONFIG`.
pub(crate) fn named_config() -> Option<PathBuf> {
    let named = env::var_os("RUMORD_CONFIG").filter(|path| !path.is_empty());
    named.map(PathBuf::from)
}

/// The path in `RUMORD_CONFIG`, or else the packaged file.
pub(crate) fn default_config() -> PathBuf {
    named_config().unwrap_or_else(|| PACKAGED.into())
}

/// Sends `request` to the agent's socket at `path`, and waits up to `wait` for the reply.
pub(crate) fn ask<T: DeserializeOwned>(
    path: &Path,
    request: &[u8],
    wait: Duration,
) -> io::Result<T> {
    let mut stream = UnixStream::connect(path)?;
    stream.set_read_timeout(Some(wait))?;
    stream.write_all(request)?;
    let mut reply = Vec::new();
    stream.read_to_end(&mut reply)?;
    Ok(serde_json::from_slice(&reply)?)
}

/// The location of the agent that runs with `paths`, if this user may ask for it.
fn locate_running(paths: &[PathBuf], port: Option<u16>, unit: &Unit) -> Option<Location> {
    // The unit's socket is tried only if the service runs with the same files.
    let named_sockets = [
        unit.variable(socket::VARIABLE)
            .filter(|_| unit.reads(paths))
            .map(PathBuf::from),
        env::var_os(socket::VARIABLE).map(PathBuf::from),
    ];
    // The name of an agent's socket includes the port only if a flag or variable sets its `http`, so both are tried.
    let default_sockets = [port, None].map(|port| socket::default_paths(paths, port));
    let locate = |path: PathBuf| ask::<Location>(&path, socket::LOCATE, LOCATE_TIMEOUT).ok();
    let mut found = named_sockets
        .into_iter()
        .flatten()
        .chain(default_sockets.into_iter().flatten())
        .filter_map(locate);
    // A variable can name the socket of another agent, so the reply must list the same files.
    found.find(|location| are_same_files(&location.config, paths))
}

/// Loads the settings in `paths`. If the systemd unit reads the same files, its flags and variables apply too.
fn load_settings(paths: &[PathBuf], unit: &Unit) -> Result<AgentConfig, Failure> {
    let loaded = if unit.reads(paths) {
        let variable = |name: &str| unit.variable(name).map(OsString::from);
        AgentConfig::load_for_client(&unit.flags(), variable)
    } else {
        // For a command, `RUMORD_HTTP` names the agent to contact. It says nothing about where this agent listens.
        let variable = |name: &str| {
            if name == "RUMORD_HTTP" {
                None
            } else {
                env::var_os(name)
            }
        };
        AgentConfig::load_for_client(&Flags::of_config(paths), variable)
    };
    loaded.map_err(|error| {
        let message = format!(
            "{error}. To reach the agent, correct its settings, use sudo, or pass --http without --config"
        );
        Failure::new(error.exit_code(), message)
    })
}
