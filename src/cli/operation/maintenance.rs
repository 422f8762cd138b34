//! `rumord maintenance`: turns maintenance mode on or off.

use std::time::Duration;

use clap::{Args, Subcommand};
use serde_json::json;

use crate::api::Maintenance;
use crate::cli::Failure;
use crate::cli::client::requests::read;
use crate::cli::client::{Request, Target};
use crate::cli::display::progress::Progress;
use crate::cli::output::{Format, escape, show};

/// Request timeout.
const WAIT: Duration = Duration::from_secs(30);
/// The wait for all members to learn of the maintenance. That normally takes milliseconds, unless a member is stalled.
const CONVERGENCE_WAIT: Duration = Duration::from_secs(5);

/// Subcommands of `rumord maintenance`.
#[derive(Subcommand, Debug)]
pub(crate) enum Command {
    /// Start maintenance: the node is excluded from service discovery and is not declared dead, but
    /// keeps its keys on the ring
    #[command(alias = "enable")]
    On(OnArguments),
    /// End maintenance early
    #[command(alias = "disable")]
    Off(OffArguments),
}

/// Arguments of `rumord maintenance on`.
#[derive(Args, Debug)]
#[command(after_help = "Example: rumord maintenance on --for 5m --reason 'kernel upgrade'")]
pub(crate) struct OnArguments {
    #[command(flatten)]
    target: Target,
    /// Duration, such as 60s or 2h, up to 24h. `rumord leave` or a reboot also ends maintenance
    #[arg(long = "for", value_name = "DURATION", value_parser = crate::cli::input::duration)]
    duration: Duration,
    /// Reason to show to other operators
    #[arg(long, default_value = "", hide_default_value = true)]
    reason: String,
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
}

/// Arguments of `rumord maintenance off`.
#[derive(Args, Debug)]
pub(crate) struct OffArguments {
    #[command(flatten)]
    target: Target,
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
}

/// Starts or ends maintenance.
pub(crate) fn run(command: &Command) -> Result<(), Failure> {
    const PATH: &str = "/v1/maintenance";
    match command {
        Command::On(arguments) => {
            let duration = humantime::format_duration(arguments.duration).to_string();
            let body = json!({ "for": duration, "reason": arguments.reason });
            let client = arguments.target.client()?;
            let answer = client.send(Request::post(PATH, &body, WAIT))?.done()?;
            // The operator may power off as soon as this returns, so wait for the update to spread.
            let progress = Progress::start("waiting for members to confirm");
            // The first request gets the present index of the agent's member table, which includes the maintenance. The
            // second waits until all members have caught up with that index.
            let agreement = client
                .agreement(Duration::ZERO, None)
                .and_then(|now| client.agreement(CONVERGENCE_WAIT, Some(now.index)))
                .map_err(unconfirmed)?;
            drop(progress);
            let window: Option<Maintenance<'_>> = read(&answer.body)?;
            show(arguments.format, &answer.body, |_| {
                let until = window.map_or("unknown".into(), |window| escape(&window.until));
                let agree = agreement.confirmed();
                let alive = agreement.alive;
                format!("maintenance until {until}; confirmed by {agree} of {alive} members\n")
            })
        }
        Command::Off(arguments) => {
            let client = arguments.target.client()?;
            client.send(Request::delete(PATH, WAIT))?.done()?;
            let body = json!({ "maintenance": null });
            show(arguments.format, &body, |_| "maintenance ended\n".into())
        }
    }
}

/// Maintenance has started, but other members may not know yet.
fn unconfirmed(failure: Failure) -> Failure {
    let message = format!(
        "maintenance started but could not be confirmed: {}; run the command again",
        failure.message
    );
    Failure::new(failure.code, message)
}
