//! Removes many members. Each gets requests of its own, because agents of every version support that.
//!
//! All members are removed before any confirmation is awaited, so that a peer which does not confirm
//! delays no removal. Each round reads the table again and spares the members that have come back.

use std::collections::HashMap;
use std::thread;
use std::time::{Duration, Instant};

use super::{Arguments, POLL_INTERVAL, describe, request_removal};
use crate::api::Forgetting;
use crate::cli::client::Client;
use crate::cli::client::requests::{Member, read};
use crate::cli::display::progress::Progress;
use crate::cli::output::{count, print_stderr};
use crate::cli::{EXIT_FAILED, Failure};

/// The number of removals in progress at a time. An agent probes at most 64 members at once for all its clients
/// together, so this leaves room for others.
const WINDOW: usize = 48;
/// The time without progress after which an agent's refusal is shown.
const NOTICE_AFTER: Duration = Duration::from_secs(2);
const PROBING: &str = "the agent is still probing; raise --timeout above its pause_tolerance";

/// How far a removal has come, in order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Stage {
    Selected,
    Probing,
    Forgotten,
    /// All alive members have removed it.
    Confirmed,
    /// The member is running, so it stays. This stage is last, so that it counts as finished whatever the goal.
    Kept,
}

/// The removal of one member.
pub(super) struct Removal {
    /// The member as it was selected.
    pub(super) member: Member,
    pub(super) stage: Stage,
}

/// The removals of all selected members.
pub(super) struct Batch {
    pub(super) removals: Vec<Removal>,
}

/// The reason why a removal has not finished.
enum Delay {
    /// The agent is probing the member, or waiting for confirmations.
    InProgress(String),
    /// The agent is busy, isolated or not ready.
    Refused(String),
}

impl Batch {
    pub(super) fn new(mut members: Vec<Member>) -> Self {
        // Members that need a probe go last, so that they do not hold up the others.
        members.sort_by_key(is_stored);
        let removals = members.into_iter().map(|member| Removal {
            member,
            stage: Stage::Selected,
        });
        Batch {
            removals: removals.collect(),
        }
    }

    /// Removes the members, and with `--wait` awaits the confirmations.
    ///
    /// # Errors
    /// A request failed, or no removal finished within the timeout.
    pub(super) fn remove(&mut self, client: &Client, arguments: &Arguments) -> Result<(), Failure> {
        self.advance_to(Stage::Forgotten, client, arguments)?;
        if arguments.wait {
            self.advance_to(Stage::Confirmed, client, arguments)?;
        }
        Ok(())
    }

    fn advance_to(
        &mut self,
        goal: Stage,
        client: &Client,
        arguments: &Arguments,
    ) -> Result<(), Failure> {
        let progress = Progress::start("contacting members");
        let mut advanced_at = Instant::now();
        let mut has_warned = false;

        while let left_before @ 1.. = self.short_of(goal) {
            let delay = self.round(goal, client, arguments.force)?;
            let left = self.short_of(goal);
            let remaining = count(left, "removal");
            progress.set_message(format!("{remaining} unfinished"));
            // If a removal has finished in this round, the timeout starts again and the next round follows at once.
            let Some(delay) = delay.filter(|_| left == left_before) else {
                advanced_at = Instant::now();
                continue;
            };

            let (Delay::InProgress(reason) | Delay::Refused(reason)) = &delay;
            let stalled = advanced_at.elapsed();
            if stalled >= arguments.timeout {
                let timeout = humantime::format_duration(arguments.timeout);
                let message =
                    format!("timed out after {timeout} with {remaining} unfinished: {reason}");
                return Err(Failure::new(EXIT_FAILED, message));
            }

            if matches!(delay, Delay::Refused(_)) && stalled >= NOTICE_AFTER && !has_warned {
                print_stderr(&format!("{reason}; retrying"));
                has_warned = true;
            }
            thread::sleep(POLL_INTERVAL);
        }
        Ok(())
    }

    /// The number of removals that have not reached `goal`.
    fn short_of(&self, goal: Stage) -> usize {
        self.removals
            .iter()
            .filter(|removal| removal.stage < goal)
            .count()
    }

    /// Sends one request for each of the first unfinished removals, and returns the first delay.
    fn round(
        &mut self,
        goal: Stage,
        client: &Client,
        force: bool,
    ) -> Result<Option<Delay>, Failure> {
        let table = client.table(0, Duration::ZERO)?;
        let listed: HashMap<_, _> = table
            .members
            .iter()
            .map(|member| (&member.name, member))
            .collect();

        let unfinished = self
            .removals
            .iter_mut()
            .filter(|removal| removal.stage < goal);
        let mut first = None;
        for removal in unfinished.take(WINDOW) {
            let current = listed.get(&removal.member.name).copied();
            let delay = removal.advance(client, current, force)?;
            if removal.stage < goal {
                first = first.or(delay);
            }
        }
        Ok(first)
    }
}

impl Removal {
    /// Starts the removal or reads its progress. `current` is the member's latest row.
    fn advance(
        &mut self,
        client: &Client,
        current: Option<&Member>,
        force: bool,
    ) -> Result<Option<Delay>, Failure> {
        // A higher generation means that the member has restarted since it was selected.
        let has_returned = |row: &Member| {
            row.generation > self.member.generation || !matches!(&*row.status, "dead" | "left")
        };
        if current.is_some_and(has_returned) {
            self.stage = Stage::Kept;
            return Ok(None);
        }

        // `--force` matters only for a death that the cluster has not confirmed: the agent knows the member only from
        // its data directory, or shows it as dead only because the agent itself is isolated. Any other member is
        // removed without force, so that the agent keeps it if it returns just now. Only the first request is forced,
        // because a second one would remove a member that has come back.
        let is_unconfirmed = |row: &Member| is_stored(row) || row.isolated_verdict;
        let force = force && self.stage == Stage::Selected && current.is_some_and(is_unconfirmed);
        let answer = request_removal(client, &self.member.name, force)?;

        match answer.status {
            // The record has expired in the meantime. It expires on all other members too, so nothing is left to await.
            404 => self.stage = Stage::Confirmed,
            // The member has answered the agent's probe.
            409 => self.stage = Stage::Kept,
            503 => return Ok(Some(Delay::Refused(answer.problem()))),
            _ => {
                let progress: Forgetting = read(&answer.done()?.body)?;
                let (stage, reason) = match progress.complete {
                    Some(true) => (Stage::Confirmed, describe(&progress)),
                    Some(false) => (Stage::Forgotten, describe(&progress)),
                    // `complete` is absent until the removal is being gossiped.
                    None => (Stage::Probing, PROBING.into()),
                };
                self.stage = stage;
                return Ok(Some(Delay::InProgress(reason)));
            }
        }
        Ok(None)
    }
}

/// Whether the agent knows the member only from its data directory, and so probes it first.
fn is_stored(member: &Member) -> bool {
    member.rule.as_deref() == Some("stored")
}
