//! `rumord wait`: blocks until enough members are alive, a service is healthy, or the cluster has
//! converged. The conditions can be combined.
//!
//! The cluster has converged when all alive members have caught up with this agent's member table.

mod service;

use std::thread;
use std::time::{Duration, Instant};

use clap::{ArgGroup, Args};
use serde_json::{Value, json};

use crate::api::{Agreement, Counts};
use crate::cli::client::{Client, Patience, Target};
use crate::cli::display::progress::Progress;
use crate::cli::output::{Format, escape, show};
use crate::cli::{EXIT_FAILED, EXIT_UNREACHABLE, Failure};

/// Delay before retrying an unreachable agent.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// Wait time of each blocking query.
const READ_WAIT: Duration = Duration::from_secs(60);
/// Longer timeouts are cut to this, so that computing the deadline cannot overflow.
const TIMEOUT_MAX: Duration = Duration::from_hours(365 * 24);
/// Maximum number of lagging members listed in a message.
const LAGGARDS_NAMED: usize = 20;
/// If the table changed less than this many milliseconds ago, even healthy members may not have confirmed it yet. The
/// message then says so, instead of only blaming them.
const SETTLED_MS: u64 = 500;

/// A shorter wait time, which keeps the progress line current.
const PROGRESS_WAIT: Duration = Duration::from_secs(2);

const EXAMPLE: &str = "\
Also waits for the agent to start. On timeout, prints the unmet condition and exits with code 1.

Examples:
  rumord wait --alive 5 --converged --timeout 2m
  rumord wait --service web --healthy 3 --instance-tag v=2";

/// Arguments of `rumord wait`.
#[derive(Args, Debug)]
#[command(after_help = EXAMPLE)]
#[command(group = ArgGroup::new("condition").required(true).multiple(true).args(["alive", "service", "converged"]))]
pub(crate) struct Arguments {
    #[command(flatten)]
    target: Target,
    /// Wait until at least N members are alive
    #[arg(long, value_name = "N")]
    alive: Option<usize>,
    #[command(flatten)]
    service: service::Condition,
    /// Wait until all alive members have everything that this agent has once the other conditions hold
    #[arg(long)]
    converged: bool,
    /// Maximum time to wait, such as 30s or 5m
    #[arg(long, value_name = "DURATION", default_value = "30s")]
    #[arg(value_parser = crate::cli::input::duration)]
    timeout: Duration,
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
}

/// The cluster state last reported by the agent.
#[derive(Default)]
struct State {
    /// The index of the agent's table at the last read. A blocking query waits for it to change.
    index: u64,
    counts: Option<Counts>,
    service: service::Tally,
    /// How many members have caught up. This is `None` until the wait for convergence begins.
    agreement: Option<Agreement>,
    /// The index of the agent's table when the other conditions were met. All members must catch up with it.
    checkpoint: Option<u64>,
}

/// Waits for the conditions, even if the agent has not started yet.
pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let deadline = Instant::now() + arguments.timeout.min(TIMEOUT_MAX);
    let client = arguments
        .target
        .rereading_client()?
        .with_patience(Patience::Until(deadline));

    let mut state = State::default();
    let progress = Progress::start("contacting the agent");
    let read_wait = if progress.is_shown() {
        PROGRESS_WAIT
    } else {
        READ_WAIT
    };

    loop {
        let left = deadline.saturating_duration_since(Instant::now());
        let result = state.poll(&client, arguments, left.min(read_wait));
        match &result {
            Ok(()) if state.satisfies(arguments) => {
                drop(progress);
                let text = |_: &Value| state.done(arguments);
                return show(arguments.format, &state.json(), text);
            }
            Ok(()) => progress.set_message(state.missing(arguments)),
            Err(failure) if failure.code == EXIT_UNREACHABLE => {
                progress.set_message(failure.message.as_str());
                // The agent may be restarting, so nothing that it has said is still valid.
                state = State::default();
                thread::sleep(RETRY_PAUSE.min(left));
            }
            Err(failure) => return Err(failure.clone()),
        }

        if deadline <= Instant::now() {
            return Err(timed_out(arguments, result.map(|()| state)));
        }
    }
}

impl State {
    /// Blocks for up to `wait` on the first unmet condition.
    fn poll(&mut self, client: &Client, wanted: &Arguments, wait: Duration) -> Result<(), Failure> {
        if !self.meets_minimums(wanted) {
            // Convergence must include the change that meets the other conditions, so an earlier wait for it is void.
            self.agreement = None;

            // The call blocks on the unmet condition, and then refreshes the other without waiting.
            if self.has_enough_members(wanted) {
                wanted.service.poll(client, &mut self.service, wait)?;
                // `--converged` can succeed in this very call, and its JSON output has the number of alive members too.
                if wanted.alive.is_some() || (wanted.converged && self.meets_minimums(wanted)) {
                    self.poll_table(client, 0, Duration::ZERO)?;
                }
            } else {
                self.poll_table(client, self.index, wait)?;
                wanted
                    .service
                    .poll(client, &mut self.service, Duration::ZERO)?;
            }

            if wanted.converged && self.meets_minimums(wanted) {
                self.begin_convergence(client)?;
            }
        } else if wanted.converged {
            // With `--converged` alone, the branch above never runs, so the wait begins here.
            if self.agreement.is_none() {
                self.begin_convergence(client)?;
            }
            self.agreement = Some(client.agreement(wait, self.checkpoint)?);

            // Members may have died during the wait, and instances may have failed.
            self.poll_table(client, 0, Duration::ZERO)?;
            wanted
                .service
                .poll(client, &mut self.service, Duration::ZERO)?;
        }
        Ok(())
    }

    /// Fixes the checkpoint at the agent's current table, so that later changes cannot prolong the wait.
    fn begin_convergence(&mut self, client: &Client) -> Result<(), Failure> {
        let agreement = self
            .agreement
            .insert(client.agreement(Duration::ZERO, None)?);
        self.checkpoint = Some(agreement.index);
        Ok(())
    }

    fn poll_table(&mut self, client: &Client, after: u64, wait: Duration) -> Result<(), Failure> {
        let (index, counts) = client.counts(after, wait)?;
        self.index = index;
        self.counts = Some(counts);
        Ok(())
    }

    fn has_enough_members(&self, wanted: &Arguments) -> bool {
        wanted.alive.is_none() || self.counts.is_some_and(|counts| enough(wanted, counts))
    }

    /// Whether there are enough alive members and healthy instances. The wait for convergence begins only then.
    fn meets_minimums(&self, wanted: &Arguments) -> bool {
        self.has_enough_members(wanted) && wanted.service.is_met(&self.service)
    }

    fn satisfies(&self, wanted: &Arguments) -> bool {
        self.meets_minimums(wanted)
            && (!wanted.converged || self.agreement.as_ref().is_some_and(Agreement::is_reached))
    }

    /// `{"alive":5,"healthy":3,"agree":5,"fingerprint":".."}`; fields that were not queried are null.
    fn json(&self) -> Value {
        let agreement = self.agreement.as_ref();
        json!({
            "alive": self.counts.map(|counts| counts.alive),
            "healthy": self.service.healthy,
            "agree": agreement.map(Agreement::confirmed),
            "fingerprint": agreement.map(|agreement| agreement.fingerprint.as_str()),
        })
    }

    fn done(&self, wanted: &Arguments) -> String {
        let service = wanted.service.done(&self.service);
        service.unwrap_or_default() + &self.members_done(wanted)
    }

    fn members_done(&self, wanted: &Arguments) -> String {
        let alive = self.counts.map_or(0, |counts| counts.alive);
        match &self.agreement {
            Some(agreement) if wanted.converged => {
                let agree = agreement.confirmed();
                let table = escape(&agreement.fingerprint);
                match agree {
                    // All members have reached the checkpoint, but the table has changed since.
                    _ if !agreement.converged => {
                        format!("{agree} members have caught up; the table keeps changing\n")
                    }
                    1 => format!("this node is the only alive member (table {table})\n"),
                    _ => format!("{agree} members agree on table {table}\n"),
                }
            }
            _ if wanted.alive.is_none() => String::new(),
            _ if alive == 1 => "1 member is alive\n".to_owned(),
            _ => format!("{alive} members are alive\n"),
        }
    }
}

fn enough(wanted: &Arguments, counts: Counts) -> bool {
    wanted.alive.is_none_or(|alive| counts.alive >= alive)
}

fn timed_out(arguments: &Arguments, last: Result<State, Failure>) -> Failure {
    let timeout = humantime::format_duration(arguments.timeout);
    let reason = match last {
        Ok(state) => state.missing(arguments),
        Err(failure) => failure.message,
    };
    Failure::new(EXIT_FAILED, format!("timed out after {timeout}: {reason}"))
}

impl State {
    /// Describes the unmet conditions.
    fn missing(&self, wanted: &Arguments) -> String {
        let mut reasons = Vec::new();
        if let (Some(counts), Some(alive)) = (self.counts, wanted.alive)
            && !enough(wanted, counts)
        {
            let total = counts.total();
            let actual = counts.alive;
            reasons.push(format!(
                "{actual} of {alive} required members are alive ({total} known); see `rumord \
                 members`"
            ));
        }
        reasons.extend(wanted.service.missing(&self.service));
        if let Some(agreement) = self.agreement.as_ref().filter(|state| !state.is_reached()) {
            reasons.push(lagging(agreement));
        }
        reasons.join("; ")
    }
}

fn lagging(agreement: &Agreement) -> String {
    let agree = agreement.confirmed();
    let alive = agreement.alive;
    if agreement.awaited().is_empty() {
        return format!(
            "{agree} of {alive} members agree, but this node is not ready or is still rejoining \
             after a restart"
        );
    }

    let names = crate::cli::display::names::list(agreement.awaited(), LAGGARDS_NAMED);
    let waiting = format!("{agree} of {alive} members agree; waiting for {names}");
    if agreement.stable_for_ms < SETTLED_MS {
        format!("{waiting}, but the table is still changing")
    } else {
        waiting
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_laggards_are_named_and_the_rest_counted() {
        let agreement = |laggards: usize| Agreement {
            alive: 90,
            agree: 90 - laggards,
            laggards: (0..laggards).map(|n| format!("n{n:02}")).collect(),
            converged: false,
            stable_for_ms: SETTLED_MS,
            fingerprint: "9f86d081884c7d65".into(),
            laggard_ages: Vec::new(),
            index: 0,
            checkpoint: None,
        };
        let expected = "87 of 90 members agree; waiting for n00, n01, n02";
        assert_eq!(lagging(&agreement(3)), expected);
        let changing = Agreement {
            stable_for_ms: 80,
            ..agreement(3)
        };
        assert!(lagging(&changing).contains("n02, but the table is still changing"));
        let many = lagging(&agreement(50));
        assert!(many.ends_with("n18, n19 and 30 more"), "{many}");
        let expected = "90 of 90 members agree, but this node is not ready or is still rejoining \
               after a restart";
        assert_eq!(lagging(&agreement(0)), expected);
    }
}
