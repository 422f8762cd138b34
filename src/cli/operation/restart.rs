//! `rumord restart`: restarts the agent while its services stay in discovery.

use std::thread;
use std::time::{Duration, Instant};

use clap::Args;
use serde_json::json;

use crate::api::{AgentInfo, LeaveResult};
use crate::cli::client::requests::read;
use crate::cli::client::{Client, Request, Target};
use crate::cli::display::progress::Progress;
use crate::cli::membership::leave::handover_warning;
use crate::cli::output::{Format, escape, show};
use crate::cli::{EXIT_FAILED, Failure};

/// The request timeout. It exceeds the longest time that the agent spends announcing its restart to the members.
const ANNOUNCEMENT_WAIT: Duration = Duration::from_secs(60);
/// The interval between checks whether the agent is back.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

const AFTER_HELP: &str = "\
The agent executes its binary again, with the same arguments and process id, so this also completes \
an upgrade. It needs a data directory.";

/// Arguments of `rumord restart`.
#[derive(Args, Debug)]
#[command(after_help = AFTER_HELP)]
pub(crate) struct Arguments {
    #[command(flatten)]
    target: Target,
    /// Maximum time to wait until the agent is ready again, such as 30s or 5m
    #[arg(long, value_name = "DURATION", default_value = "60s")]
    #[arg(value_parser = crate::cli::input::duration)]
    timeout: Duration,
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
}

/// Restarts the agent and waits until it is ready.
pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let client = arguments.target.client()?;
    let before: AgentInfo<'_> = client.get("/v1/self")?;

    let progress = Progress::start("waiting for the members to acknowledge");
    let answer = client.send(Request::post("/v1/restart", &json!({}), ANNOUNCEMENT_WAIT))?;
    let answer = answer.done()?;
    let result: LeaveResult = read(&answer.body)?;
    let acknowledged = result.acknowledged;
    let expected = result.expected;

    progress.set_message("waiting for the agent to return");
    await_return(
        &arguments.target,
        client,
        before.generation,
        arguments.timeout,
    )?;
    drop(progress);

    show(arguments.format, &answer.body, |_| {
        let warning = handover_warning(&result).map_or_else(String::new, |warning| warning + "\n");
        format!("restarted; acknowledged by {acknowledged} of {expected} members\n{warning}")
    })
}

/// Waits until a new run of the agent is ready. Each run has a higher generation, and `previous` is that of the
/// old run.
fn await_return(
    target: &Target,
    mut client: Client,
    previous: u64,
    timeout: Duration,
) -> Result<(), Failure> {
    let start = Instant::now();
    loop {
        let state = match client.get::<AgentInfo<'_>>("/v1/self") {
            Ok(info) if info.generation <= previous => "it has not stopped".to_owned(),
            Ok(info) if info.readiness == "ready" => return Ok(()),
            Ok(info) => format!("its state is {}", escape(&info.readiness)),
            Err(failure) => {
                // The agent may return with another address, token or certificate. If those cannot be read, that
                // error is reported in place of the failed request.
                relocate(target, &mut client)
                    .err()
                    .unwrap_or(failure)
                    .message
            }
        };
        if start.elapsed() >= timeout {
            let message = format!("timed out waiting for the agent ({state}); check its log");
            return Err(Failure::new(EXIT_FAILED, message));
        }
        thread::sleep(POLL_INTERVAL);
    }
}

/// Points `client` to the address and credentials that `target` has now.
///
/// An address is *confirmed* if the running agent reported it. While the agent is down, an address can come only from
/// its configuration files. Those may be invalid, or lead to another agent because a flag overrides them. A confirmed
/// address is therefore replaced only by another confirmed one.
fn relocate(target: &Target, client: &mut Client) -> Result<(), Failure> {
    // A token or a configuration that came through a pipe can be read only once.
    if !target.can_reread() {
        return Ok(());
    }
    match target.client() {
        Ok(next) if next.is_confirmed() || !client.is_confirmed() => *client = next,
        Err(failure) if !client.is_confirmed() => return Err(failure),
        _ => {}
    }
    Ok(())
}
