//! `rumord locks`.

use std::time::Duration;

use clap::Args;
use serde_json::json;

use crate::api::LockList;
use crate::cli::Failure;
use crate::cli::client::Target;
use crate::cli::display::table::align;
use crate::cli::output::{Format, escape, show};
use crate::daemon::locks::{Lock, lease};

/// Arguments of `rumord locks`.
#[derive(Args, Debug)]
#[command(after_help = "Example: rumord locks scheduler --format json")]
pub(in crate::cli) struct Arguments {
    #[command(flatten)]
    target: Target,
    /// Show only this lock
    #[arg(value_parser = lease::parse_name)]
    name: Option<String>,
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
}

pub(super) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let client = arguments.target.client()?;
    let locks = match &arguments.name {
        Some(name) => Vec::from_iter(client.get::<Option<Lock>>(&format!("/v1/locks/{name}"))?),
        None => client.get::<LockList<Lock>>("/v1/locks")?.locks,
    };
    show(arguments.format, &json!({"locks": locks}), |_| {
        match (&locks[..], &arguments.name) {
            ([], Some(name)) => format!("{name} is free\n"),
            ([], None) => "no locks are held\n".into(),
            _ => table(&locks),
        }
    })
}

fn table(locks: &[Lock]) -> String {
    let mut rows = vec![["NAME", "MEMBER", "TOKEN", "TTL", "VALUE"].map(str::to_owned)];
    rows.extend(locks.iter().map(|lock| {
        let ttl = humantime::format_duration(Duration::from_millis(lock.ttl_ms));
        [
            escape(&lock.name),
            escape(&lock.member),
            lock.token.to_string(),
            ttl.to_string(),
            escape(&lock.value),
        ]
    }));
    align(&rows)
}
