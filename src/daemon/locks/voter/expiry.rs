//! The timers of the Raft leader that grants locks. They expire leases and the places of waiting clients, and they
//! *open* the table of a new Raft group, which grants nothing before that.
//!
//! Each grant or renewal gives a lock a new *revision*, and its timer starts when the leader first sees that applied.
//! This is always after the holder sent its request, so the holder's own count ends first.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use tokio::time::{Instant, sleep};

use super::replica::Replica;
use crate::daemon::locks::lease::TTL_MAX;
use crate::daemon::locks::table::{Command, Table};

const TICK: Duration = Duration::from_millis(100);

/// The deadline of each revision.
#[derive(Default)]
struct Timers(BTreeMap<u64, Instant>);

impl Timers {
    /// Starts a timer for each new revision, forgets those that are gone, and returns an `Expire` for each that is due.
    fn expired(&mut self, table: &Table) -> Vec<Command> {
        // The clock is read here, while the caller has the table locked. An earlier reading could predate a renewal in
        // the table, whose lease would then end too soon.
        let now = Instant::now();
        let known = std::mem::take(&mut self.0);
        let mut commands = Vec::new();
        for lock in table.locks() {
            let full_ttl = now + Duration::from_millis(lock.ttl_ms);
            let deadline = known.get(&lock.revision).copied().unwrap_or(full_ttl);
            self.0.insert(lock.revision, deadline);
            if deadline <= now {
                commands.push(Command::Expire {
                    name: lock.name.clone(),
                    revision: lock.revision,
                });
            }
        }
        commands
    }
}

pub(super) async fn run(replica: Arc<Replica>, wall_clock: fn() -> SystemTime) {
    // A group that replaces another grants nothing until the longest possible lease of the old one has ended.
    let opens_at = Instant::now() + replica.spec.replaces.map_or(Duration::ZERO, |_| TTL_MAX);
    // The vote by which this node leads, if it does. It differs from term to term.
    let mut leadership = None;
    let mut timers = Timers::default();
    loop {
        sleep(TICK).await;
        replica.review_queues();
        let current = replica.leadership();
        if current != leadership {
            // Holders could not renew without a leader, so every lease gets a full TTL again.
            (leadership, timers) = (current, Timers::default());
        }
        if leadership.is_none() {
            continue;
        }
        let mut commands = timers.expired(&replica.machine.state().table);
        if !replica.machine.state().table.is_open() && Instant::now() >= opens_at {
            // Fencing tokens start at the time in microseconds and grow by one per command, so they exceed those of any
            // earlier group. The operator can set `token_floor` in case the clock is behind.
            let base = unix_micros(wall_clock()).max(replica.spec.token_floor);
            commands.push(Command::Open { base });
        }
        // All commands are submitted before any is awaited, so that they can share log entries.
        let submit = |command| replica.proposals.submit(command).ok();
        let outcomes: Vec<_> = commands.into_iter().filter_map(submit).collect();
        for outcome in outcomes {
            // The next tick repeats whatever has failed.
            let _ = outcome.await;
        }
    }
}

fn unix_micros(time: SystemTime) -> u64 {
    let elapsed = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(elapsed.as_micros()).unwrap_or_default()
}
