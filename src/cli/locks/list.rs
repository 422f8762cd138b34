//! `rumord locks`.

use std::thread::sleep;
use std::time::Duration;

use clap::Args;
use serde_json::{Value, json};

use crate::api::LockList;
use crate::cli::client::reconnect::Reconnect;
use crate::cli::client::requests::read;
use crate::cli::client::{Client, Patience, Target};
use crate::cli::display::table::align;
use crate::cli::follow::{Reaction, Updates};
use crate::cli::output::{Format, escape, print_stderr, show};
use crate::cli::{EXIT_USAGE, Failure};
use crate::daemon::locks::{Lock, lease};

/// The wait time of each blocking query.
const READ_WAIT: Duration = Duration::from_secs(30);
/// The list of all locks is polled at this interval, because only a single lock has a blocking query.
const LIST_INTERVAL: Duration = Duration::from_secs(1);

const AFTER_HELP: &str = "\
With --watch, the command runs once at the start and whenever a holder changes, with the output of \
--format json on stdin. Runs never overlap, and a failed run is retried. Without a name, changes are \
seen up to a second later.

Example: rumord locks db-primary --watch -- /usr/local/bin/follow-primary";

/// Arguments of `rumord locks`.
#[derive(Args, Debug)]
#[command(after_help = AFTER_HELP)]
pub(in crate::cli) struct Arguments {
    #[command(flatten)]
    target: Target,
    /// Show only this lock
    #[arg(value_parser = lease::parse_name)]
    name: Option<String>,
    /// Show the locks again whenever a holder changes
    #[arg(long)]
    watch: bool,
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
    #[command(flatten)]
    reaction: Reaction,
}

pub(super) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let name = arguments.name.clone();
    let has_command = !arguments.reaction.command.is_empty();
    if arguments.watch {
        let client = arguments
            .target
            .rereading_client()?
            .with_patience(Patience::Unlimited);
        // A command always gets JSON on its stdin.
        let is_text = arguments.format == Format::Text && !has_command;
        return arguments
            .reaction
            .run(move |updates| follow(&client, name.as_deref(), is_text, updates));
    }
    if has_command {
        return Err(Failure::new(
            EXIT_USAGE,
            "a command needs --watch; to hold a lock, use `rumord lock`",
        ));
    }

    let body = arguments.target.client()?.get(&path(name.as_deref()))?;
    let locks = locks_in(&body, name.as_deref())?;
    show(arguments.format, &json!({"locks": locks}), |_| {
        text(&locks, name.as_deref())
    })
}

fn path(name: Option<&str>) -> String {
    name.map_or("/v1/locks".into(), |name| format!("/v1/locks/{name}"))
}

fn locks_in(body: &Value, name: Option<&str>) -> Result<Vec<Lock>, Failure> {
    match name {
        // The body is `null` if the lock is free.
        Some(_) => read::<Option<Lock>>(body).map(Vec::from_iter),
        None => read::<LockList<Lock>>(body).map(|list| list.locks),
    }
}

/// Sends the locks whenever their fencing tokens change, which they do with each new holder. While the agent or the
/// voters that grant the locks are unreachable, it sends nothing.
fn follow(
    client: &Client,
    name: Option<&str>,
    is_text: bool,
    updates: &Updates,
) -> Result<!, Failure> {
    let mut reconnect = Reconnect::default();
    let mut sent_tokens: Option<Vec<u64>> = None;
    let mut printed_problem = None;
    loop {
        let mut query = Vec::new();
        match (&sent_tokens, name) {
            // The agent blocks until the lock's token differs from this one. Token 0 stands for a free lock.
            (Some(tokens), Some(_)) => {
                query.push(("token", tokens.first().unwrap_or(&0).to_string()));
                query.push(("wait", format!("{}s", READ_WAIT.as_secs())));
            }
            (Some(_), None) => sleep(LIST_INTERVAL),
            // The first state is sent without waiting.
            (None, _) => {}
        }
        let Some(answer) = reconnect.take(client.send_blocking(&path(name), &query, READ_WAIT))?
        else {
            continue;
        };
        if answer.is_temporary_failure() {
            if printed_problem.replace(answer.problem()) != Some(answer.problem()) {
                print_stderr(&format!("{}; retrying", answer.problem()));
            }
            sleep(lease::RETRY_PAUSE);
            continue;
        }

        printed_problem = None;
        let locks = locks_in(&answer.done()?.body, name)?;
        let tokens = Vec::from_iter(locks.iter().map(|lock| lock.token));
        let has_changed = sent_tokens.replace(tokens) != sent_tokens;
        if has_changed {
            updates.send(if is_text {
                text(&locks, name)
            } else {
                format!("{}\n", json!({"locks": locks}))
            });
        }
    }
}

fn text(locks: &[Lock], name: Option<&str>) -> String {
    match (locks, name) {
        ([], Some(name)) => format!("{name} is free\n"),
        ([], None) => "no locks are held\n".into(),
        _ => table(locks),
    }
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
