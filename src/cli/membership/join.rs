//! `rumord join`: makes a running agent join a cluster.

use std::time::Duration;

use clap::Args;
use http::StatusCode;
use serde_json::{Value, json};

use crate::api::{JoinResult, JoinResults};
use crate::cli::client::requests::read;
use crate::cli::client::{Request, Target};
use crate::cli::display::progress::Progress;
use crate::cli::display::table::align;
use crate::cli::output::{Format, escape, show};
use crate::cli::{EXIT_FAILED, Failure};
use crate::daemon::settings::join_addresses;

/// Time allowed for the agent to try every address.
const JOIN_WAIT: Duration = Duration::from_secs(90);

/// The addresses in one argument.
type AddressList = Vec<String>;

/// Arguments of `rumord join`.
#[derive(Args, Debug)]
#[command(after_help = "Example: rumord join 10.0.0.7:7480 members.example.org")]
pub(crate) struct Arguments {
    #[command(flatten)]
    target: Target,
    /// Addresses, host names or SRV names of members. The join succeeds if any of them responds
    #[arg(required = true, value_name = "ADDRESS", value_parser = join_addresses)]
    addresses: Vec<AddressList>,
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
}

/// Joins and prints how each address answered.
pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let body = json!({ "addresses": arguments.addresses.concat() });
    let client = arguments.target.client()?;
    let progress = Progress::start("contacting members");
    let answer = client.send(Request::post("/v1/join", &body, JOIN_WAIT))?;
    drop(progress);
    // A failed join also has a result for each address.
    if let Ok(JoinResults { results }) = read(&answer.body) {
        let text = |_: &Value| align(&results.iter().map(row).collect::<Vec<_>>());
        show(arguments.format, &answer.body, text)?;
        let has_failed = answer.status >= StatusCode::MULTIPLE_CHOICES.as_u16();
        if has_failed {
            let message = "could not join through any address; see the reasons above";
            return Err(Failure::new(EXIT_FAILED, message));
        }
    }
    answer.done().map(drop)
}

fn row(result: &JoinResult) -> [String; 3] {
    let detail = match (result.members, &result.detail) {
        (Some(members), _) => crate::cli::output::count(members, "member"),
        (None, Some(detail)) => escape(detail),
        (None, None) => String::new(),
    };
    [escape(&result.address), escape(&result.outcome), detail]
}
