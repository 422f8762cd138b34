//! Settings for the agent's identity, listeners, metadata and logging.
//!
//! In each `Key`, `set` parses a value into the settings. `default` formats the value that a profile presets, or
//! returns `None` if there is no fixed default. `put` parses text by the type of the field that it is given.

use std::num::NonZeroU16;
use std::time::Duration;

use crate::daemon::settings::targets;
use crate::daemon::settings::values::addresses::join_addresses;
use crate::daemon::settings::values::choices::{HttpWrites, LinkMarking, LogFormat};
use crate::daemon::settings::values::clients::Clients;
use crate::daemon::settings::values::{
    Text, addresses, invalid, log_directives, metadata, on_or_off, put, write_duration,
};
use crate::member::NodeName;
use crate::util::value;

use super::{Key, Kind};

const NODE: &str = "Node";
const NETWORK: &str = "Network";
const HTTP: &str = "HTTP";
const DNS: &str = "DNS";
const METADATA: &str = "Metadata";
const LOGGING: &str = "Logging";

// These bounds are generous. They only catch values that must be mistakes.
const LEAVE_TIMEOUT_MAX: Duration = Duration::from_secs(600);
const DNS_TTL_MAX: Duration = Duration::from_hours(24);
const EPHEMERAL_MAX: Duration = Duration::from_hours(24);

pub(super) static KEYS: &[Key] = &[
    Key {
        name: "config",
        value_name: "PATH",
        heading: NODE,
        help: "TOML configuration file, or a directory of *.toml files and Consul definitions. \
               Repeat to merge several in order",
        kind: Kind::OutsideFiles,
        example: "/etc/rumord/rumord.toml",
        default: |_| None,
        // The files are read before any key is applied, so the path is only validated here, and then discarded.
        set: |_, text| put(&mut std::path::PathBuf::new(), text),
    },
    Key {
        name: "name",
        value_name: "NAME",
        heading: NODE,
        help: "Member name, unique in the cluster: up to 253 letters, digits, dots, hyphens and \
               underscores. Defaults to the host name",
        kind: Kind::Text,
        example: "n1",
        default: |_| None,
        set: |settings, text| settings.set_name(text),
    },
    Key {
        name: "cluster",
        value_name: "NAME",
        heading: NODE,
        help: "Cluster name. Messages from other clusters are rejected",
        kind: Kind::Text,
        example: "default",
        default: |settings| Some(settings.cluster.clone()),
        set: |settings, text| {
            // A cluster name follows the rules for member names.
            settings.cluster = NodeName::read(text)?.to_string();
            Ok(())
        },
    },
    Key {
        name: "data_dir",
        value_name: "DIR",
        heading: NODE,
        help: "Directory that stores the node's identity, known members, services and events \
               across restarts, or off to keep them only in memory. Defaults to \
               rumord/CLUSTER/NAME in $XDG_STATE_HOME or ~/.local/state",
        kind: Kind::Text,
        example: "/var/lib/rumord",
        default: |_| None,
        set: |settings, text| {
            settings.set_data_dir(Text::read(text)?);
            Ok(())
        },
    },
    Key {
        name: "voter",
        value_name: "MODE",
        heading: NODE,
        help: "Offer this agent as one of the three or five voters that grant locks. Requires a \
               data directory and, outside loopback, a gossip key",
        kind: Kind::Choice(&["on", "off"]),
        example: "on",
        default: |settings| Some(on_or_off(settings.voter)),
        set: |settings, text| put(&mut settings.voter, text),
    },
    Key {
        name: "ephemeral",
        value_name: "DURATION",
        heading: NODE,
        help: "Have the cluster forget this member that long after it dies or leaves, 1s to 24h, or \
               `off`. For hosts that never return, such as spot instances",
        kind: Kind::Text,
        example: "5m",
        default: |settings| {
            Some(
                settings
                    .ephemeral
                    .as_ref()
                    .map_or("off".into(), write_duration),
            )
        },
        set: |settings, text| {
            settings.ephemeral = ephemeral_retention(text)?;
            Ok(())
        },
    },
    Key {
        name: "event_retention_size",
        value_name: "BYTES",
        heading: NODE,
        help: "Space for the event log, from which absent members catch up; at least 1MiB. \
               Defaults to 256MiB with a data directory, and to 16,384 entries without one",
        kind: Kind::Text,
        example: "1GiB",
        default: |_| None,
        set: |settings, text| match value::size::<u64>(text)? {
            bytes if bytes < 1 << 20 => Err(invalid("size", text, "at least 1MiB")),
            bytes => {
                settings.event_retention_size = Some(bytes);
                Ok(())
            }
        },
    },
    Key {
        name: "event_handler",
        value_name: "[FILTER=]COMMAND",
        heading: NODE,
        help: "Shell command to run as a Serf event handler, optionally only for events such as \
               member-join,user:deploy,query:load",
        kind: Kind::List("event_handlers"),
        example: "user:deploy=/usr/local/bin/deploy",
        default: |_| None,
        set: |settings, text| targets::add_event_handler(&mut settings.recipients, text),
    },
    Key {
        name: "leave_timeout",
        value_name: "DURATION",
        heading: NODE,
        help: "Maximum time to wait for acknowledgements when leaving the cluster, up to 10m",
        kind: Kind::Text,
        example: "5s",
        default: |settings| Some(write_duration(&settings.leave_timeout)),
        set: |settings, text| {
            let timeout = value::duration(text)?;
            if timeout > LEAVE_TIMEOUT_MAX {
                return Err(invalid("timeout", text, "at most 10m"));
            }
            settings.leave_timeout = timeout;
            Ok(())
        },
    },
    Key {
        name: "leave_on_sigterm",
        value_name: "on|off",
        heading: NODE,
        help: "Leave the cluster on SIGTERM. If off, other members list the stopped agent as dead",
        kind: Kind::Choice(&["on", "off"]),
        example: "off",
        default: |settings| Some(on_or_off(settings.leave_on_sigterm)),
        set: |settings, text| put(&mut settings.leave_on_sigterm, text),
    },
    Key {
        name: "restart_on_sigterm",
        value_name: "on|off",
        heading: NODE,
        help: "Announce a restart on SIGTERM instead of leaving, so that services stay in \
               discovery while a container is replaced",
        kind: Kind::Choice(&["on", "off"]),
        example: "on",
        default: |settings| Some(on_or_off(settings.restart_on_sigterm)),
        set: |settings, text| put(&mut settings.restart_on_sigterm, text),
    },
    Key {
        name: "bind",
        value_name: "ADDR[:PORT]",
        heading: NETWORK,
        help: "IP address, interface or network to listen on for gossip (UDP and TCP). :PORT means \
               all IPv4 and IPv6 addresses. Port 0 selects a free port",
        kind: Kind::Text,
        example: "0.0.0.0:7480",
        default: |settings| Some(settings.gossip.bind.to_string()),
        set: addresses::set_bind,
    },
    Key {
        name: "advertise",
        value_name: "ADDR[:PORT]",
        heading: NETWORK,
        help: "IP address, interface (eth1) or network (10.0.0.0/8) at which other members reach \
               this node. Detected from the routing table by default",
        kind: Kind::Text,
        example: "192.0.2.7:7480",
        default: |_| None,
        set: addresses::set_advertise,
    },
    Key {
        name: "join",
        value_name: "ADDR[:PORT]",
        heading: NETWORK,
        help: "Members to join, separated by commas: IP addresses, host names or SRV names \
               (starting with an underscore). Retried indefinitely",
        kind: Kind::List("join"),
        example: "n1.example.net:7480",
        default: |_| None,
        set: |settings, text| {
            settings.join.extend(join_addresses(text)?);
            Ok(())
        },
    },
    Key {
        name: "join_command",
        value_name: "COMMAND",
        heading: NETWORK,
        help: "Shell command that prints further members to join, such as a cloud provider's CLI. \
               Runs every 5s until the node has peers, then less and less often",
        kind: Kind::Text,
        example: "/usr/local/bin/list-seeds",
        default: |_| None,
        set: |settings, text| {
            if text.trim().is_empty() || text.contains('\0') {
                return Err("expected a shell command that prints addresses".into());
            }
            if addresses::is_cloud_auto_join(text.split_whitespace().next().unwrap_or(text)) {
                return Err("provider=... is not a command; use the provider's CLI".into());
            }
            settings.join_command = Some(text.into());
            Ok(())
        },
    },
    Key {
        name: "http",
        value_name: "ADDR[:PORT]",
        heading: HTTP,
        help: "Addresses of the HTTP API and web UI, separated by commas, or `off`. Port 0 selects \
               a free port. An address that ends in `?` may appear after the start",
        kind: Kind::Text,
        example: "127.0.0.1:7481",
        default: |settings| Some(settings.http.to_string()),
        set: |settings, text| {
            // Interfaces and host names are resolved later, so that checking a file makes no lookups.
            settings.http = addresses::HTTP.literal(text)?;
            Ok(())
        },
    },
    Key {
        name: "http_writes",
        value_name: "WHEN",
        heading: HTTP,
        help: "Allow changes through the HTTP API. `auto` allows them on a loopback address, with \
               authentication or from http_write_from; `on` also refuses to start if an address has \
               none of these",
        kind: Kind::Choice(HttpWrites::WORDS),
        example: "auto",
        default: |settings| Some(settings.http_writes.as_str().into()),
        set: |settings, text| put(&mut settings.http_writes, text),
    },
    Key {
        name: "http_connections",
        value_name: "COUNT",
        heading: HTTP,
        help: "Maximum open HTTP connections, from 32 to 9216. Each takes 16 to 32 KiB. Defaults \
               to 5184, or 2304 with TLS",
        kind: Kind::Number,
        example: "1024",
        default: |settings| settings.http_connections.map(|count| count.to_string()),
        set: |settings, text| match text.trim().parse() {
            Ok(count @ 32..=9216) => {
                settings.http_connections = Some(count);
                Ok(())
            }
            _ => Err(invalid("count", text, "a number from 32 to 9216")),
        },
    },
    Key {
        name: "dns",
        value_name: "ADDR[:PORT]",
        heading: DNS,
        help: "Addresses of the DNS server (UDP and TCP), separated by commas, or `off`. The \
               default port is 8600. An address that ends in `?` may appear after the start",
        kind: Kind::Text,
        example: "127.0.0.1:8600",
        default: |settings| Some(settings.dns.to_string()),
        set: |settings, text| {
            settings.dns = addresses::DNS.literal(text)?;
            Ok(())
        },
    },
    Key {
        name: "dns_zone",
        value_name: "NAME",
        heading: DNS,
        help: "DNS domain under which members and services are published",
        kind: Kind::Text,
        example: "rumord.",
        default: |settings| Some(settings.dns_zone.to_string()),
        set: |settings, text| put(&mut settings.dns_zone, text),
    },
    Key {
        name: "dns_only_passing",
        value_name: "on|off",
        heading: DNS,
        help: "Omit instances with a warning from DNS answers",
        kind: Kind::Choice(&["on", "off"]),
        example: "on",
        default: |settings| Some(on_or_off(settings.dns_policy.only_passing)),
        set: |settings, text| put(&mut settings.dns_policy.only_passing, text),
    },
    Key {
        name: "dns_trim",
        value_name: "on|off",
        heading: DNS,
        help: "Send a random subset of an answer that is too large for UDP, as Consul does. With \
               `off`, the client is told to retry over TCP",
        kind: Kind::Choice(&["on", "off"]),
        example: "on",
        default: |settings| Some(on_or_off(settings.dns_policy.trim)),
        set: |settings, text| put(&mut settings.dns_policy.trim, text),
    },
    Key {
        name: "dns_ttl",
        value_name: "DURATION",
        heading: DNS,
        help: "Time for which resolvers may cache records, in whole seconds up to 24h. An empty \
               answer is cached only for a name that has addresses, such as AAAA for an IPv4 service",
        kind: Kind::Text,
        example: "5s",
        default: |settings| Some(write_duration(&settings.dns_policy.ttl)),
        set: |settings, text| {
            let ttl = value::duration(text)?;
            if ttl > DNS_TTL_MAX || ttl.subsec_nanos() != 0 {
                return Err(invalid("TTL", text, "whole seconds up to 24h"));
            }
            settings.dns_policy.ttl = ttl;
            Ok(())
        },
    },
    Key {
        name: "dns_max_addresses",
        value_name: "COUNT",
        heading: DNS,
        help: "Maximum addresses in an A or AAAA answer, chosen at random, or 0 for all. With 1, clients \
               that sort addresses, such as glibc, spread their connections",
        kind: Kind::Number,
        example: "1",
        default: |settings| {
            let limit = settings.dns_policy.addresses_max;
            Some(limit.map_or(0, NonZeroU16::get).to_string())
        },
        set: |settings, text| {
            let count = text.trim().parse();
            let count = count.map_err(|_| invalid("count", text, "a number from 0 to 65535"))?;
            settings.dns_policy.addresses_max = NonZeroU16::new(count);
            Ok(())
        },
    },
    Key {
        name: "recursor",
        value_name: "IP[:PORT]",
        heading: DNS,
        help: "Name server that resolves the host names of instances, and other zones for clients \
               on loopback or in dns_forward_from. Several are tried in order",
        kind: Kind::List("recursors"),
        example: "192.0.2.53",
        default: |_| None,
        set: addresses::add_recursors,
    },
    Key {
        name: "dns_forward_from",
        value_name: "NETWORK",
        heading: DNS,
        help: "Network besides loopback whose queries for other zones are forwarded to the \
               recursors. `self` means all addresses of this host",
        kind: Kind::List("dns_forward_from"),
        example: "172.17.0.0/16",
        default: |_| None,
        set: |settings, text| {
            for item in text.split(',') {
                let network = Clients::parse(item.trim())?;
                settings.dns_forward_from.push(network);
            }
            Ok(())
        },
    },
    Key {
        name: "tag",
        value_name: "KEY[=VALUE]",
        heading: METADATA,
        help: "Tag to attach to this member, such as zone=a or primary",
        kind: Kind::List("tags"),
        example: "zone=a",
        default: |_| None,
        set: |settings, text| metadata::add_tag(&mut settings.tags, text),
    },
    Key {
        name: "service",
        value_name: "NAME=PORT",
        heading: METADATA,
        help: "Service to register on this member, such as web=8080. Repeat a name to register \
               several instances",
        kind: Kind::List("services"),
        example: "web=8080",
        default: |_| None,
        set: |settings, text| metadata::add_services(&mut settings.services, text),
    },
    Key {
        name: "consul_config",
        value_name: "PATH",
        heading: METADATA,
        help: "Consul configuration file or directory whose services and checks are read at each \
               start and reload",
        kind: Kind::List("consul_config"),
        example: "/etc/consul.d",
        default: |_| None,
        set: |settings, text| {
            settings.link.paths.push(Text::read(text)?);
            Ok(())
        },
    },
    Key {
        name: "consul_imported",
        value_name: "SETTING=HASH",
        heading: METADATA,
        help: "A setting from consul_config as `config import --link` converted it; the agent lists a problem \
               while the files differ",
        kind: Kind::List("consul_imported"),
        example: "cluster=5d0c11a7",
        default: |_| None,
        set: |settings, text| {
            settings.link.imported.insert(text.to_owned());
            Ok(())
        },
    },
    Key {
        name: "consul_script_checks",
        value_name: "on|off",
        heading: METADATA,
        help: "Run the script checks in consul_config if its files neither allow nor forbid them",
        kind: Kind::Choice(&["on", "off"]),
        example: "on",
        default: |settings| Some(on_or_off(settings.link.allows_commands)),
        set: |settings, text| put(&mut settings.link.allows_commands, text),
    },
    Key {
        name: "check_tls_ca",
        value_name: "FILE",
        heading: METADATA,
        help: "CA certificates (PEM) that HTTPS and gRPC checks trust besides the system's",
        kind: Kind::Text,
        example: "/etc/rumord/services-ca.crt",
        default: |_| None,
        set: |settings, text| put(&mut settings.check_tls.ca, text),
    },
    Key {
        name: "check_tls_cert",
        value_name: "FILE",
        heading: METADATA,
        help: "Client certificate chain (PEM) of HTTPS and gRPC checks, including those that clients register",
        kind: Kind::Text,
        example: "/etc/rumord/checks.crt",
        default: |_| None,
        set: |settings, text| put(&mut settings.check_tls.certificate, text),
    },
    Key {
        name: "check_tls_key",
        value_name: "FILE",
        heading: METADATA,
        help: "Unencrypted private key for check_tls_cert (PEM)",
        kind: Kind::Text,
        example: "/etc/rumord/checks.key",
        default: |_| None,
        set: |settings, text| put(&mut settings.check_tls.key, text),
    },
    Key {
        name: "keep_suspects",
        value_name: "on|off",
        heading: METADATA,
        help: "Keep the services of suspect members in discovery until they are declared dead, as \
               Consul does. With `off`, they are used only if a service has no other instance",
        kind: Kind::Choice(&["on", "off"]),
        example: "off",
        default: |settings| Some(on_or_off(settings.keep_suspects)),
        set: |settings, text| put(&mut settings.keep_suspects, text),
    },
    Key {
        name: "doubt_timeout",
        value_name: "DURATION",
        heading: METADATA,
        help: "Time for which an agent that misses most of its cluster connects to the lost members' \
               instances, and offers those that accept if a service has no others. `0s` turns this off",
        kind: Kind::Text,
        example: "1h",
        default: |settings| Some(write_duration(&settings.doubt_timeout)),
        set: |settings, text| {
            settings.doubt_timeout = value::duration(text)?;
            Ok(())
        },
    },
    Key {
        name: "mark_faulty_link",
        value_name: "MODE",
        heading: METADATA,
        help: "Mark this member while its network link loses packets or keeps dropping out. Lookups \
               then list its instances last, or with omit leave out those that others can replace",
        kind: Kind::Choice(LinkMarking::WORDS),
        example: "omit",
        default: |settings| Some(settings.mark_faulty_link.as_str().into()),
        set: |settings, text| put(&mut settings.mark_faulty_link, text),
    },
    Key {
        name: "log_format",
        value_name: "FORMAT",
        heading: LOGGING,
        help: "Log format. `auto` selects text on a terminal and JSON otherwise",
        kind: Kind::Choice(LogFormat::WORDS),
        example: "auto",
        default: |settings| Some(settings.log_format.as_str().into()),
        set: |settings, text| put(&mut settings.log_format, text),
    },
    Key {
        name: "log_level",
        value_name: "LEVEL",
        heading: LOGGING,
        help: "Log level: error, warn, info, debug, trace or off. Accepts per-module levels, such \
               as info,rumord::node=debug",
        kind: Kind::Text,
        example: "info",
        default: |settings| Some(settings.log_level.clone()),
        set: |settings, text| {
            settings.log_level = log_directives(text)?;
            Ok(())
        },
    },
];

/// Parses the setting `ephemeral`. `None` stands for `off`.
fn ephemeral_retention(text: &str) -> Result<Option<Duration>, String> {
    if value::normalize_word(text) == "off" {
        return Ok(None);
    }
    let is_valid =
        |time: &Duration| !time.is_zero() && *time <= EPHEMERAL_MAX && time.subsec_nanos() == 0;
    let retention = value::duration(text).ok().filter(is_valid);
    let expected = "whole seconds from 1s to 24h, such as 5m, or off";
    retention
        .map(Some)
        .ok_or_else(|| invalid("retention", text, expected))
}
