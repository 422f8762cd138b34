//! Consul's definitions of services and checks, as found in API requests and in files.
//!
//! Unlike in Consul, if a check has an initial `Status`, `SuccessBeforePassing` and `FailuresBeforeCritical` also apply
//! to its first result.

mod fields;
pub(crate) mod file;
mod hcl;
mod tagged;
#[cfg(test)]
mod tests;

use std::time::Duration;

use serde_json::Value;

pub(crate) use self::fields::Fields;
pub(crate) use self::tagged::TaggedAddress;
use crate::daemon::services::checks::{Check, CheckSpec, InvalidField};
use crate::daemon::services::cluster_catalog::address;
use crate::daemon::services::local_registry::Definition;
use crate::member::{ServiceInstance, Tags};

/// Consul raises shorter intervals to this.
const INTERVAL_MIN: Duration = Duration::from_secs(1);
/// Consul raises a shorter `DeregisterCriticalServiceAfter` to this. Checks start as critical, so a shorter time could
/// deregister an instance before its first check has passed.
const DEREGISTER_MIN: Duration = Duration::from_secs(60);
/// Consul's default timeout for a check that runs a command.
const COMMAND_TIMEOUT: &str = "30s";
// Consul's limits on the meta of a service.
const META_ENTRIES_MAX: usize = 64;
const META_KEY_BYTES_MAX: usize = 128;
const META_VALUE_BYTES_MAX: usize = 512;

/// Fields of features that rumord lacks. They are accepted only if they are empty.
const UNSUPPORTED_SERVICE_FIELDS: [&str; 5] = ["Kind", "Proxy", "Connect", "Ports", "SocketPath"];
const UNSUPPORTED_CHECK_FIELDS: [&str; 11] = [
    "AliasNode",
    "AliasService",
    "DockerContainerID",
    "H2PING",
    "H2PingUseTLS",
    "OSService",
    "ProxyGRPC",
    "ProxyHTTP",
    "Script",
    "TCPUseTLS",
    "UDP",
];

/// The source of a definition. Only files may define command checks.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Source {
    Api,
    File,
}

/// Reads a service definition with its checks.
pub(crate) fn service(mut fields: Fields, source: Source) -> Result<Definition, String> {
    let name: String = fields.require("Name")?;
    let mut instance = ServiceInstance::new(&name, fields.take("Port")?.unwrap_or(0));
    instance.id = fields.take("ID")?.unwrap_or(name);
    let tags: Vec<Option<String>> = fields.take("Tags")?.unwrap_or_default();
    instance.tags = tags.into_iter().map(Option::unwrap_or_default).collect();
    instance.meta = meta(&mut fields)?;
    if let Some(text) = fields.take("Address")? {
        address::set(&mut instance, text);
    }
    instance.enable_tag_override = fields.flag("EnableTagOverride")?;

    if let Some(mut weights) = fields.object("Weights")? {
        // Consul fills in a missing weight in a file, but not in a request.
        if source == Source::File {
            weights.default_to("Passing", 1);
            weights.default_to("Warning", 1);
        }
        instance.weight = weights.require("Passing")?;
        instance.warning_weight = weights.take("Warning")?.unwrap_or(0);
        weights.finish()?;
    }

    // An instance has no field for tagged addresses, so they travel in its meta.
    instance.meta.extend(tagged_addresses(&mut fields)?);

    let checks = fields.one_and_many("Check", "Checks")?.into_iter();
    let checks = checks.map(|fields| check(fields, source));
    let checks = checks.collect::<Result<_, _>>()?;
    fields.ignore(&["Locality"]);
    finish(fields, &UNSUPPORTED_SERVICE_FIELDS)?;
    instance.validate().map_err(|error| error.to_string())?;
    Ok(Definition { instance, checks })
}

/// Reads a check that is defined outside a service. Also returns the ID of its service, if any.
pub(crate) fn separate_check(
    mut fields: Fields,
    source: Source,
) -> Result<(Option<String>, Check), String> {
    let service = fields.take("ServiceID")?;
    let name: Option<String> = fields.take("Name")?;
    let mut spec = check_spec(&mut fields)?;
    // In a file, an ID is enough.
    if name.is_none() && (source == Source::Api || spec.id.is_none()) {
        return Err(fields.error("Name", "a value is required"));
    }
    spec.id = spec.id.or_else(|| name.clone());
    spec.name = name;
    Ok((service, validate(spec, fields, source)?))
}

/// Reads a check inside a service, which belongs to that service whatever `ServiceID` says.
fn check(mut fields: Fields, source: Source) -> Result<Check, String> {
    fields.ignore(&["ServiceID"]);
    validate(check_spec(&mut fields)?, fields, source)
}

fn check_spec(fields: &mut Fields) -> Result<CheckSpec, String> {
    let command: Option<Vec<String>> = fields.take("Args")?.or(fields.take("ScriptArgs")?);
    let default_timeout = command.as_ref().map(|_| COMMAND_TIMEOUT.to_owned());
    // These are accepted, but have no effect.
    fields.ignore(&["FailuresBeforeWarning", "OutputMaxSize", "Shell"]);
    // The second argument of `duration` is a minimum, to which a shorter value is raised.
    Ok(CheckSpec {
        id: fields.take("CheckID")?.or(fields.take("ID")?),
        name: fields.take("Name")?,
        notes: fields.take("Notes")?,
        status: fields.take("Status")?,
        http: fields.take("HTTP")?,
        method: fields.take("Method")?,
        headers: fields.map("Header")?,
        body: fields.take("Body")?,
        disable_redirects: fields.flag("DisableRedirects")?,
        tcp: fields.take("TCP")?,
        grpc: fields.take("GRPC")?,
        grpc_use_tls: fields.flag("GRPCUseTLS")?,
        tls_server_name: fields.take("TLSServerName")?,
        tls_skip_verify: fields.flag("TLSSkipVerify")?,
        command,
        ttl: fields.duration("TTL", Duration::ZERO)?,
        interval: fields.duration("Interval", INTERVAL_MIN)?,
        timeout: fields
            .duration("Timeout", Duration::ZERO)?
            .or(default_timeout),
        rise: fields.take("SuccessBeforePassing")?,
        fall: fields.take("FailuresBeforeCritical")?,
        deregister_after: fields.duration("DeregisterCriticalServiceAfter", DEREGISTER_MIN)?,
    })
}

fn validate(spec: CheckSpec, fields: Fields, source: Source) -> Result<Check, String> {
    let validated = match source {
        Source::Api => spec.validate(),
        Source::File => spec.validate_allowing_commands(),
    };
    let check = match validated {
        Err(InvalidField { field, problem }) => Err(fields.error(consul_name(field), problem)),
        // rumord has a default interval, but Consul has none.
        Ok(check) if check.spec.ttl.is_none() && check.spec.interval.is_none() => {
            Err(fields.error("Interval", "a duration such as \"10s\" is required"))
        }
        Ok(check) => Ok(check),
    };
    // A misspelt field is reported first, because it is the likely cause of any other error.
    finish(fields, &UNSUPPORTED_CHECK_FIELDS)?;
    check
}

/// Translates the name of a [`CheckSpec`] field.
fn consul_name(field: &str) -> &str {
    match field {
        "id" => "CheckID",
        "name" => "Name",
        "notes" => "Notes",
        "http" => "HTTP",
        "method" => "Method",
        "headers" => "Header",
        "body" => "Body",
        "tcp" => "TCP",
        "grpc" => "GRPC",
        "tls_server_name" => "TLSServerName",
        "command" => "Args",
        "ttl" => "TTL",
        "interval" => "Interval",
        "timeout" => "Timeout",
        "deregister_after" => "DeregisterCriticalServiceAfter",
        other => other,
    }
}

fn meta(fields: &mut Fields) -> Result<Tags, String> {
    let meta: Tags = fields.map("Meta")?;
    if meta.len() > META_ENTRIES_MAX {
        return Err(fields.error(
            "Meta",
            format!("expected at most {META_ENTRIES_MAX} entries"),
        ));
    }
    for (key, value) in &meta {
        let valid = (1..=META_KEY_BYTES_MAX).contains(&key.len())
            && key
                .chars()
                .all(|c| c.is_ascii_alphanumeric() || matches!(c, '_' | '-'))
            && !key.starts_with("consul-")
            && value.len() <= META_VALUE_BYTES_MAX;
        if !valid {
            let problem = format!(
                "invalid entry {key:?}; a key has 1 to {META_KEY_BYTES_MAX} letters, digits, _ or \
                 - and no \"consul-\" prefix, and a value at most {META_VALUE_BYTES_MAX} bytes"
            );
            return Err(fields.error("Meta", problem));
        }
    }
    Ok(meta)
}

/// Reads `TaggedAddresses`, and returns them as entries for the instance's meta.
fn tagged_addresses(fields: &mut Fields) -> Result<Tags, String> {
    let mut meta = Tags::new();
    for (tag, value) in fields.map::<Value>("TaggedAddresses")? {
        let mut entry = fields.nested(&format!("TaggedAddresses.{}", tag.escape_debug()), value)?;
        let tagged = TaggedAddress {
            address: &entry.take::<String>("Address")?.unwrap_or_default(),
            port: entry.take("Port")?.unwrap_or(0),
        };
        meta.extend([tagged.to_meta(&tag)]);
    }
    Ok(meta)
}

/// Handles the fields that services and checks share, and rejects any that remain.
fn finish(mut fields: Fields, unsupported: &[&str]) -> Result<(), String> {
    fields.ignore(&["Token"]);
    for name in ["Namespace", "Partition"] {
        if fields
            .take::<String>(name)?
            .is_some_and(|value| value != "default")
        {
            return Err(fields.error(name, "only \"default\" is supported"));
        }
    }
    fields.refuse(unsupported)?;
    fields.finish()
}
