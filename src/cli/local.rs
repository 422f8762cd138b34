//! Takes the connection to the local agent from its settings.

use std::env;
use std::ffi::OsString;
use std::fs::File;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;

use super::output::print_stderr;
use super::unit::Unit;
use super::{EXIT_CONFIG, Failure};
use crate::daemon::settings::{AgentConfig, Flags, HttpSecurity, Phase};

/// The configuration file of the packages.
const PACKAGED: &str = "/etc/rumord/rumord.toml";

pub(super) struct LocalAgent {
    address: SocketAddr,
    pub(super) files: HttpSecurity,
}

impl LocalAgent {
    /// The agent that `RUMORD_CONFIG` or the packaged file describes, if this user can read that.
    pub(super) fn find() -> Option<Self> {
        let named = env::var_os("RUMORD_CONFIG").filter(|path| !path.is_empty());
        let path = PathBuf::from(named.unwrap_or_else(|| PACKAGED.into()));
        if !(path.is_file() || path.is_dir()) || File::open(&path).is_err() {
            return None;
        }
        let warn = |failure: Failure| {
            print_stderr(&format!(
                "warning: using the default address: {}",
                failure.message
            ))
        };
        Self::read(&[path]).map_err(warn).ok()
    }

    /// Reads `paths`, with the flags and variables of the service if they are its files.
    pub(super) fn read(paths: &[PathBuf]) -> Result<Self, Failure> {
        let unit = Unit::installed().unwrap_or_default();
        let config = if unit.reads(paths) {
            load(&unit.flags(), |name| {
                unit.variable(name).map(OsString::from)
            })?
        } else {
            // In a command's environment, this variable is the address of some agent.
            let variable = |name: &str| env::var_os(name).filter(|_| name != "RUMORD_HTTP");
            load(&Flags::of_config(paths), variable)?
        };
        let message = "these settings turn the HTTP API off; set http in them, or omit --config";
        // Writes without a token usually need loopback.
        let rank = |it: &SocketAddr| (!it.ip().is_loopback(), !it.ip().is_unspecified());
        Ok(LocalAgent {
            address: (config.http.into_iter().min_by_key(rank))
                .ok_or_else(|| Failure::new(EXIT_CONFIG, message))?,
            files: unit.with_sources(config.http_security),
        })
    }

    pub(super) fn url(&self) -> String {
        let scheme = if self.files.certificate.is_some() {
            "https"
        } else {
            "http"
        };
        match self.address.ip().is_unspecified() {
            true => format!("{scheme}://{}:{}", Ipv4Addr::LOCALHOST, self.address.port()),
            false => format!("{scheme}://{}", self.address),
        }
    }
}

/// The agent keeps running after a bad edit, so its commands must too.
fn load(flags: &Flags, env: impl Fn(&str) -> Option<OsString>) -> Result<AgentConfig, Failure> {
    AgentConfig::load(Phase::Startup, flags, &env).or_else(|error| {
        let config = AgentConfig::load_connection(flags, &env);
        let config = config.inspect(|_| print_stderr(&format!("warning: {error}")));
        config.ok_or_else(|| error.into())
    })
}
