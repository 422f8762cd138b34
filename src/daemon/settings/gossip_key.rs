//! The sources of the gossip key, and the rule that an agent needs one beyond loopback.
//!
//! [`KEY_VARIABLE`] is not in the table of settings, because a flag would show the key in `ps`, and a configuration
//! file is seldom private.

use std::ffi::OsString;

use super::AgentConfig;
use super::error::{Location, SettingsError};
use super::sources::RawSettings;
use crate::daemon::credentials::keyring::read_key;
use crate::daemon::os::subprocess::KEY_VARIABLE;
use crate::member::{KEYS_MAX, Keyring};
use crate::node::DEFAULT_GOSSIP_PORT;

impl AgentConfig {
    /// Applies [`KEY_VARIABLE`]. Like any variable, it overrides the files and yields to a flag.
    pub(crate) fn with_key_variable(
        mut self,
        raw: &RawSettings,
        env: impl Fn(&str) -> Option<OsString>,
    ) -> Result<Self, SettingsError> {
        let Some(text) = env(KEY_VARIABLE).filter(|text| !text.is_empty()) else {
            return Ok(self);
        };

        match raw.last("key_file").map(|file| &file.place) {
            Some(Location::Flag(_)) => {}
            Some(place @ Location::Variable(_)) => {
                let problem = format!("{KEY_VARIABLE} is set too; unset one of them");
                return Err(SettingsError::at(place, problem));
            }
            Some(Location::Line(..)) | None => {
                self.key_file = None;
                self.key = Some(parse(&text.to_string_lossy())?);
            }
        }
        Ok(self)
    }

    pub(super) fn has_key(&self) -> bool {
        self.key_file.is_some() || self.key.is_some()
    }

    /// Whether these settings expose unencrypted gossip to the network although `insecure` is off. Blocks if `bind` is
    /// a host name.
    pub(crate) fn lacks_key(&self) -> bool {
        !self.has_key() && !self.insecure && !self.gossips_on_loopback()
    }

    /// Blocks if `bind` is a host name.
    pub(crate) fn gossips_on_loopback(&self) -> bool {
        let bound = self.gossip.bind.listen_address(DEFAULT_GOSSIP_PORT);
        bound.is_ok_and(|address| address.ip().to_canonical().is_loopback())
    }
}

/// Reads keys that are separated by commas or white space. Errors do not quote the text, which is a secret.
fn parse(text: &str) -> Result<Keyring, SettingsError> {
    let invalid = |problem| SettingsError::at(&Location::Variable(KEY_VARIABLE.into()), problem);
    let words = text.split(',').flat_map(str::split_whitespace);
    let keys = words.map(read_key).collect::<Result<Vec<_>, _>>();
    let keys = keys.map_err(|problem| invalid(format!("a key {problem}")))?;
    Keyring::of_file(&keys).ok_or_else(|| {
        invalid(format!(
            "expected 1 to {KEYS_MAX} keys, with the primary key first"
        ))
    })
}
