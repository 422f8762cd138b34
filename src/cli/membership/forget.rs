//! `rumord forget`: removes members from the cluster, by name or by filter.

mod batch;
mod filters;
mod report;

use std::time::{Duration, Instant};
use std::{mem, thread};

use clap::{ArgGroup, Args};

use self::batch::Batch;
use self::filters::Filters;
use crate::api::{Forgetting, Reachability};
use crate::cli::client::requests::{Member, read};
use crate::cli::client::{Answer, Client, Request, Target, member_path};
use crate::cli::display::progress::Progress;
use crate::cli::output::{Format, escape, print_stderr, show};
use crate::cli::{EXIT_FAILED, Failure};
use crate::daemon::diagnostics::problems::named;
use crate::member::NodeName;

/// Request timeout.
const FORGET_WAIT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The time that a member gets to show that it is still running, after a removal by force.
const ANSWER_TIME: Duration = Duration::from_secs(1);
const EXAMPLES: &str = "\
A member that may still be running is probed first, and is kept if it responds. Filters select only \
members that are dead or have left, and a member must match all of them.

Examples:
  rumord forget n3 --wait
  rumord forget --status dead --older-than 1h --tag pool=spot --dry-run";

// `--timeout` requires one of the group `waiting`: `--wait` or a filter, because only those make the command wait.
/// Arguments of `rumord forget`.
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
#[command(group = ArgGroup::new("waiting").multiple(true).args(["wait", "status", "older_than", "pattern", "tag"]))]
pub(crate) struct Arguments {
    #[command(flatten)]
    target: Target,
    /// Member name. Omit it to select members with filters
    #[arg(value_name = "NAME", conflicts_with = "Filters")]
    name: Option<String>,
    #[command(flatten)]
    filters: Filters,
    /// List the selected members without removing them
    #[arg(long)]
    dry_run: bool,
    /// Remove at once, even if this node is isolated. A member that is still running comes
    /// back by itself, and --wait then fails
    #[arg(long)]
    force: bool,
    /// Wait until all alive members have confirmed the removal, or it is refused
    #[arg(long)]
    wait: bool,
    /// Timeout for --wait, such as 30s or 5m. With filters, the longest time without progress
    #[arg(
        long,
        value_name = "DURATION",
        default_value = "30s",
        requires = "waiting"
    )]
    #[arg(value_parser = crate::cli::input::duration)]
    timeout: Duration,
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
}

/// Removes or lists the selected members.
pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let client = arguments.target.client()?;
    let members = match &arguments.name {
        Some(name) if arguments.dry_run => vec![removable(&client, name)?],
        Some(name) => return remove_one(&client, name, arguments),
        None => arguments.filters.select(&client)?,
    };
    warn_of_partition(&client, members.iter().map(|member| &*member.name));
    let mut batch = Batch::new(members);
    let result = if arguments.dry_run {
        Ok(())
    } else {
        batch.remove(&client, arguments)
    };
    // A failure may follow some removals, so those are reported too.
    let printed = report::print(&batch, arguments);
    result.and(printed)
}

/// Warns if any of `members` has failed together with others, because it may be running behind a partition. A client
/// without read access gets no warning.
fn warn_of_partition<'a>(client: &Client, members: impl IntoIterator<Item = &'a str>) {
    let Ok(reachability) = client.get::<Reachability>("/v1/reachability") else {
        return;
    };
    let mut together = reachability.failed_together;
    together.sort_unstable();
    let is_among = |name: &str| {
        together
            .iter()
            .any(|failed| failed.eq_ignore_ascii_case(name))
    };
    if members.into_iter().any(is_among) {
        print_stderr(&format!(
            "warning: {} failed together, which may be a partition; those that are still running \
             come back after the repair, even if they are forgotten",
            escape(&named(&Vec::from_iter(together.iter().map(String::as_str))))
        ));
    }
}

/// The member called `name`, unless it is the agent itself.
fn removable(client: &Client, name: &str) -> Result<Member, Failure> {
    let member: Member = client.get(&member_path(name)?)?;
    if member.local {
        let name = escape(&member.name);
        let message = format!("{name} is this node itself; use `rumord leave` instead");
        return Err(Failure::new(EXIT_FAILED, message));
    }
    Ok(member)
}

/// Removes one member and reports the progress.
fn remove_one(client: &Client, name: &str, arguments: &Arguments) -> Result<(), Failure> {
    // The agent lists a very long name in a shortened form.
    if let Ok(short) = NodeName::shorten(name.trim()) {
        warn_of_partition(client, [short.as_str()]);
    }
    let mut force = arguments.force;
    let started = Instant::now();
    let progress = Progress::start("contacting members");
    loop {
        // The same request starts the removal and reports its progress. Only the first is forced, because a second
        // forced one would remove a member that has come back.
        let answer = request_removal(client, name, mem::take(&mut force))?.done()?;
        let removal: Forgetting = read(&answer.body)?;
        // A forced removal is not reported as complete until a running member has had time to come back. That takes at
        // most half the timeout, so that a short timeout can still be met.
        let may_still_return =
            arguments.force && started.elapsed() < ANSWER_TIME.min(arguments.timeout / 2);
        if !arguments.wait || (removal.complete == Some(true) && !may_still_return) {
            drop(progress);
            return show(arguments.format, &answer.body, |_| {
                describe(&removal) + "\n"
            });
        }
        progress.set_message(describe(&removal));
        if started.elapsed() >= arguments.timeout {
            let timeout = humantime::format_duration(arguments.timeout);
            let message = format!("timed out after {timeout}: {}", describe(&removal));
            return Err(Failure::new(EXIT_FAILED, message));
        }
        thread::sleep(POLL_INTERVAL);
    }
}

/// Starts a removal or reads its progress. Returns the response whatever its status.
fn request_removal(client: &Client, name: &str, force: bool) -> Result<Answer, Failure> {
    let query = if force { "?force=true" } else { "" };
    client.send(Request::delete(&(member_path(name)? + query), FORGET_WAIT))
}

fn describe(removal: &Forgetting) -> String {
    let name = escape(&removal.name);
    match removal.state.as_str() {
        "asking" => format!(
            "probing {name}; it will be removed unless it responds within {:.1} s (use --wait to \
             see the result)",
            removal.answer_within_ms.unwrap_or(0) as f64 / 1000.0
        ),
        _ => format!(
            "{name} is forgotten; confirmed by {} of {} alive members",
            removal.known.unwrap_or(0),
            removal.alive.unwrap_or(0)
        ),
    }
}
