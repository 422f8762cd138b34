//! `rumord service add`: registers an instance and its health check.

use clap::{ArgGroup, Args};
use http::StatusCode;
use serde::Serialize;
use serde_json::{Value, json};

use super::{WAIT, path};
use crate::cli::client::{Request, Target};
use crate::cli::output::{Format, escape, show};
use crate::cli::{Failure, input};
use crate::member::NodeName;
use crate::member::metadata::tags::{is_wire_key, split_tag};

/// Arguments of `rumord service add`.
#[derive(Args, Debug)]
#[command(after_help = "Example: rumord service add web --port 8080 --check-tcp 127.0.0.1:8080")]
pub(in crate::cli) struct Arguments {
    #[command(flatten)]
    target: Target,
    /// Service name: up to 63 letters, digits, dots, hyphens and underscores
    name: NodeName,
    /// Port that the service listens on
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..))]
    port: u16,
    /// Keep the instance after `rumord leave` or a reboot. Without this, it needs a check to survive SIGTERM or a
    /// restart of the container
    #[arg(long)]
    persist: bool,
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
    #[command(flatten)]
    instance: InstanceOptions,
}

// The options that `rumord lock --service` has too.
#[derive(Args, Debug, Default, PartialEq)]
pub(in crate::cli) struct InstanceOptions {
    /// Instance ID, for several instances on one member [default: the name]
    #[arg(long)]
    id: Option<String>,
    /// IP address or host name [default: the member's address]
    #[arg(long)]
    address: Option<String>,
    /// Load-balancing weight [default: 1]
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..))]
    weight: Option<u16>,
    /// Tag to attach to the instance. May be repeated
    #[arg(long, value_name = "KEY[=VALUE]")]
    tag: Vec<String>,
    /// Metadata entry. May be repeated
    #[arg(long, value_name = "KEY=VALUE")]
    meta: Vec<String>,
    #[command(flatten)]
    check: CheckArguments,
}

// The field names are those of a check definition.
#[derive(Args, Serialize, Debug, Default, PartialEq)]
#[command(next_help_heading = "Health check", group = ArgGroup::new("check"))]
struct CheckArguments {
    /// URL that must return 2xx
    #[arg(
        id = "check-http",
        long = "check-http",
        value_name = "URL",
        group = "check"
    )]
    http: Option<String>,
    /// Address that must accept a TCP connection
    #[arg(long = "check-tcp", value_name = "HOST:PORT", group = "check")]
    tcp: Option<String>,
    /// gRPC health endpoint that must be serving
    #[arg(
        long = "check-grpc",
        value_name = "HOST:PORT[/SERVICE]",
        group = "check"
    )]
    grpc: Option<String>,
    /// Maximum time between calls of `rumord service report`
    #[arg(
        id = "check-ttl",
        long = "check-ttl",
        value_name = "DURATION",
        group = "check"
    )]
    #[arg(conflicts_with_all = ["interval", "timeout", "rise", "fall"])]
    ttl: Option<String>,
    /// Time between runs [default: 10s]
    #[arg(long = "check-interval", value_name = "DURATION", requires = "check")]
    interval: Option<String>,
    /// Time limit of one run [default: 10s]
    #[arg(long = "check-timeout", value_name = "DURATION", requires = "check")]
    timeout: Option<String>,
    /// Consecutive successes needed to recover [default: 1]
    #[arg(long = "check-rise", value_name = "COUNT", requires = "check")]
    rise: Option<u32>,
    /// Consecutive failures needed to become critical [default: 1]
    #[arg(long = "check-fall", value_name = "COUNT", requires = "check")]
    fall: Option<u32>,
    /// Deregister the instance once it has been critical for this long
    #[arg(long, value_name = "DURATION", requires = "check")]
    deregister_after: Option<String>,
}

pub(super) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let name = arguments.name.as_str();
    let port = arguments.port;
    let id = arguments.instance.id.as_deref().unwrap_or(name);
    let body = arguments.instance.body(name, port)?;
    let path = path(id) + if arguments.persist { "?persist" } else { "" };

    let answer = arguments
        .target
        .client()?
        .send(Request::put(&path, &body, WAIT))?
        .done()
        .map_err(with_flag_name)?;

    let done = if answer.status == StatusCode::CREATED {
        "added"
    } else {
        "replaced"
    };
    let mut result =
        json!({ "service": name, "port": port, "tags": answer.body["tags"], "done": done });
    if id != name {
        result["id"] = id.into();
    }
    show(arguments.format, &result, |_| {
        format!("service {} on port {port} {done}\n", escape(id))
    })
}

/// Names the flag in an error about a field of the check, such as `checks[0].ttl: expected ...`.
pub(in crate::cli) fn with_flag_name(failure: Failure) -> Failure {
    let message = match failure.message.strip_prefix("checks[0].") {
        // This is the only flag of a check that does not start with `--check-`.
        Some(rest) if rest.starts_with("deregister_after") => {
            format!("--{}", rest.replacen('_', "-", 1))
        }
        Some(rest) => format!("--check-{rest}"),
        None => return failure,
    };
    Failure { message, ..failure }
}

impl InstanceOptions {
    /// The body of a registration. It omits unused fields, because their absence has a meaning. Without `checks`, a
    /// replaced instance keeps the checks that it has. Without `meta`, the agent derives the metadata from the tags.
    pub(in crate::cli) fn body(&self, name: &str, port: u16) -> Result<Value, Failure> {
        // Tags are sent as a map if every key is one that gossip allows. Otherwise they are sent as a list of free
        // text, which the agent keeps as written. An empty key counts as allowed here, so that `input::tags` sees
        // and rejects it, as it does a repeated key.
        let mut keys = self.tag.iter().map(|tag| split_tag(tag).0);
        let tags = if keys.all(|key| key.is_empty() || is_wire_key(key)) {
            json!(input::tags(&self.tag)?)
        } else {
            json!(self.tag)
        };
        let meta = input::tags(&self.meta)?;
        let has_check = self.check != CheckArguments::default();

        let fields = [
            ("port", json!(port)),
            ("tags", tags),
            ("name", json!(name)),
            ("id", json!(self.id)),
            ("address", json!(self.address)),
            ("weight", json!(self.weight)),
            ("meta", json!((!meta.is_empty()).then_some(meta))),
            ("checks", json!(has_check.then_some([&self.check]))),
        ];
        let used = fields.into_iter().filter(|(_, value)| !value.is_null());
        Ok(used.collect())
    }
}
