//! Validation that involves several settings.
//!
//! Each rule tests the merged `settings`. It uses `raw`, the values as they were written, to find the flag, variable or
//! line at which to report an error.

use std::net::SocketAddr;

use crate::protocol::ConfigError;

use super::error::{Location, SettingsError};
use super::sources::{RawSettings, Value};
use super::values::security::HTTPS;
use super::{AgentConfig, HttpWrites, keys};
use crate::daemon::os::listen::includes;

/// Validates the merged settings. An error points at the value that caused the conflict.
pub(crate) fn all(settings: &AgentConfig, raw: &RawSettings) -> Result<(), SettingsError> {
    protocol(settings, raw)?;
    metadata(settings, raw)?;
    ports(settings, raw)?;
    voter(settings, raw)?;
    security(settings, raw)?;
    scheme(settings, raw)?;
    reads(settings, raw)?;
    writes(settings, raw)
}

fn protocol(settings: &AgentConfig, raw: &RawSettings) -> Result<(), SettingsError> {
    let Err(error) = settings.protocol.check() else {
        return Ok(());
    };
    let problem = error.to_string();
    if let Some(value) = raw.last(error.key) {
        return Err(SettingsError::at(&value.place, problem));
    }
    // The operator has not set the parameter that is out of range, so another setting has moved its bounds. Of several
    // such settings, the last in `keys::all` is blamed. The profile comes before those that it presets, so it is blamed
    // only if none of them is a cause.
    let culprit = keys::all()
        .filter(|key| is_cause(key.name, &error, raw))
        .last()
        .and_then(|key| Some((key, raw.last(key.name)?)));
    let located = match culprit {
        Some((key, value)) => {
            let reason = format!("with the value {:?}, {problem}", value.text);
            key.error(&value.place, &reason)
        }
        None => SettingsError::at(&Location::Flag(error.key.into()), problem),
    };
    Err(located)
}

/// Whether `error` goes away, or changes, without the key named `name`.
fn is_cause(name: &str, error: &ConfigError, raw: &RawSettings) -> bool {
    raw.last(name).is_some()
        && raw
            .apply_except(Some(name))
            .is_ok_and(|without| without.protocol.check().as_ref() != Err(error))
}

/// The services and checks must be consistent, and fit in the gossiped metadata along with the tags.
pub(crate) fn metadata(settings: &AgentConfig, raw: &RawSettings) -> Result<(), SettingsError> {
    let checked = settings.all_definitions().and_then(|all| {
        all.validate(&settings.tags)
            .map_err(|error| error.to_string())
    });
    checked.map_err(|problem| match &raw.last_definition {
        Some(place) => SettingsError::at(place, problem),
        None => blame(raw, ["tag", "service"], problem),
    })
}

/// A voter is one of the agents that grant locks through Raft. It must remember its votes, and accept Raft messages
/// only from members.
fn voter(settings: &AgentConfig, raw: &RawSettings) -> Result<(), SettingsError> {
    let problem = if !settings.voter {
        return Ok(());
    } else if !cfg!(feature = "locks") {
        "voter requires a build with the Cargo feature locks"
    } else if settings.is_data_dir_off {
        "voter requires data_dir, where it stores its votes and log; set it to a directory"
    } else if !settings.has_key() && !settings.bind().ip().is_loopback() {
        "voter requires key_file or RUMORD_KEY unless bind is a loopback address; see `rumord keygen`"
    } else {
        return Ok(());
    };
    Err(blame(raw, ["voter"; 2], problem.into()).into_conflict())
}

/// Gossip, HTTP and DNS all listen on TCP, so they need different ports.
fn ports(settings: &AgentConfig, raw: &RawSettings) -> Result<(), SettingsError> {
    let mut all = vec![("bind", settings.bind())];
    all.extend(settings.http.known().map(|address| ("http", address)));
    all.extend(settings.dns.known().map(|address| ("dns", address)));
    for (index, &(first, one)) in all.iter().enumerate() {
        for &(second, other) in &all[index + 1..] {
            // One setting may list an address twice over, as in 0.0.0.0:7481 and 127.0.0.1:7481.
            let problem = if first == second && (includes(one, other) || includes(other, one)) {
                format!("{first} has both {one} and {other}; keep only the wider one")
            } else if overlaps(one, other) {
                let port = one.port();
                format!("{first} and {second} cannot both use port {port}; change one of them")
            } else {
                continue;
            };
            return Err(blame(raw, [first, second], problem).into_conflict());
        }
    }
    Ok(())
}

fn overlaps(one: SocketAddr, other: SocketAddr) -> bool {
    let covers_all = one.ip().is_unspecified() || other.ip().is_unspecified();
    one.port() == other.port()
        // Port 0 selects a free port.
        && one.port() != 0
        && one.is_ipv4() == other.is_ipv4()
        && (one.ip() == other.ip() || covers_all)
}

/// Reads can require credentials only if there is a way to verify them.
fn reads(settings: &AgentConfig, raw: &RawSettings) -> Result<(), SettingsError> {
    if !settings.protects_reads() || settings.http_security.authenticates() {
        return Ok(());
    }
    let problem = "http_reads = authenticated requires http_token_file or tls_client_ca";
    Err(blame(raw, ["http_reads"; 2], problem.into()).into_conflict())
}

/// Writes on a non-loopback address require authentication or a list of networks. Without those, `http_writes = on` is
/// an error, whereas `auto` merely refuses the writes.
fn writes(settings: &AgentConfig, raw: &RawSettings) -> Result<(), SettingsError> {
    match settings
        .http
        .possible()
        .find(|address| !address.ip().is_loopback())
    {
        Some(http) if settings.http_writes == HttpWrites::On && !settings.identifies_writers() => {
            let problem = format!(
                "http_writes = on would allow unauthenticated writes on {http}; set \
                 http_token_file or tls_client_ca, list networks in http_write_from, bind http to a \
                 loopback address, or set http_writes to auto"
            );
            Err(blame(raw, ["http_writes", "http"], problem).into_conflict())
        }
        _ => Ok(()),
    }
}

/// Some TLS settings require others.
fn security(settings: &AgentConfig, raw: &RawSettings) -> Result<(), SettingsError> {
    let of_checks = match (&settings.check_tls.certificate, &settings.check_tls.key) {
        (Some(_), None) => Some(("check_tls_cert", "check_tls_key")),
        (None, Some(_)) => Some(("check_tls_key", "check_tls_cert")),
        _ => None,
    };
    let Some((name, required)) = settings.http_security.missing_dependency().or(of_checks) else {
        return Ok(());
    };
    let problem = format!("{name} requires {required}; set both or neither");
    Err(blame(raw, [name, required], problem).into_conflict())
}

/// An HTTPS URL in `http` requires a certificate. Client commands read the same `RUMORD_HTTP` as the agent, and would
/// otherwise use TLS with a plain server.
fn scheme(settings: &AgentConfig, raw: &RawSettings) -> Result<(), SettingsError> {
    let url = raw
        .last("http")
        .filter(|url| url.text.to_ascii_lowercase().contains(HTTPS));
    match url {
        Some(Value { text, place }) if settings.http_security.certificate.is_none() => {
            let problem =
                format!("{text:?} needs a certificate; set tls_cert and tls_key, or use http://");
            Err(SettingsError::at(place, problem).into_conflict())
        }
        _ => Ok(()),
    }
}

/// Reports `problem` at whichever of `names` came from the source with higher precedence. A problem of a single setting
/// passes its name twice.
fn blame(raw: &RawSettings, names: [&'static str; 2], problem: String) -> SettingsError {
    let places = names
        .iter()
        .filter_map(|name| raw.last(name))
        .map(|Value { place, .. }| place);
    let culprit = places.max().cloned();
    SettingsError::at(&culprit.unwrap_or(Location::Flag(names[0].into())), problem)
}
