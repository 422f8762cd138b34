//! The leader's timers, which open a new group and expire leases and queue places.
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
    fn expired(&mut self, table: &Table) -> Vec<Command> {
        // The clock is read while the table is locked. An earlier reading could predate a renewal.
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
            // Tokens start at the time in microseconds, so that they exceed those of any earlier group.
            let base = unix_micros(wall_clock()).max(replica.spec.token_floor);
            commands.push(Command::Open { base });
        }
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
