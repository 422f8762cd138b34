//! `rumord service retire`: ends the outage of a service that is gone for good.
//!
//! A service that has lost its last instance is reported as down. Retiring it tells every member to stop that.

use clap::Args;
use clap::builder::NonEmptyStringValueParser;

use super::WAIT;
use crate::api::Retirement;
use crate::cli::client::requests::read;
use crate::cli::client::{Request, Target, path_segment};
use crate::cli::display::names;
use crate::cli::output::{Format, count, escape, show};
use crate::cli::{EXIT_FAILED, Failure};

/// Members that an error names; the rest are counted.
const NAMED_MAX: usize = 5;

/// Arguments of `rumord service retire`.
#[derive(Args, Debug)]
#[command(after_help = "Example: rumord service retire db")]
pub(in crate::cli) struct Arguments {
    #[command(flatten)]
    target: Target,
    /// Service name
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    name: String,
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
}

pub(super) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let path = format!("/v1/services/{}", path_segment(&arguments.name));
    let answer = arguments
        .target
        .client()?
        .send(Request::delete(&path, WAIT))?;
    let body = answer.done()?.body;
    let result: Retirement = read(&body)?;
    let name = escape(&arguments.name);
    show(arguments.format, &body, |_| match result.retired_by {
        0 => format!("no member lists service {name} as down\n"),
        members => format!("service {name} retired on {}\n", count(members, "member")),
    })?;
    if result.silent.is_empty() {
        return Ok(());
    }
    let silent = names::list(&result.silent, NAMED_MAX);
    Err(Failure::new(
        EXIT_FAILED,
        format!("no answer from {silent}; repeat the command later"),
    ))
}
