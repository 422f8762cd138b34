//! Plans publishers that leave for good, and a member that joins late. Independent random faults
//! almost never produce the orders of events that make these hard.
//!
//! An *origin* is a member that publishes events. The *survivors* are the nodes that run after all
//! faults have ended.

use std::time::Duration;

use rand::RngExt;
use rand::rngs::Xoshiro256PlusPlus;
use rand::seq::IndexedRandom;

use super::events::{Batch, EVENTS_MAX, draw_small_or_large};
use super::fault::{Fault, Slot};
use super::script::{Script, Step};
use crate::engine::world::{NodeIdChoice, Restart};
use crate::rng::{Consumer, fork};

/// The share of runs with each of the three endings: a late join, a departure and a hasty leave.
const SHARE: f64 = 0.25;

/// Appends faults to a script, some time apart.
struct Turnover<'a> {
    script: &'a mut Script,
    rng: Xoshiro256PlusPlus,
}

/// Adds turnover to the end of some scripts.
pub(crate) fn append(script: &mut Script) {
    // The altered seed gives a stream that is independent of the other event workloads'.
    let rng = fork(script.seed.rotate_left(32) ^ 1, Consumer::UserEvents);
    let slots: Vec<Slot> = (0..script.nodes).collect();
    let mut turnover = Turnover { script, rng };

    let chosen: Vec<Slot> = slots.sample(&mut turnover.rng, 3).copied().collect();
    if turnover.rng.random_bool(SHARE) {
        let origin = chosen[0];
        let late = chosen[1];
        turnover.late_join(origin, late);
    }
    if let [origin, absent, holder] = chosen[..]
        && turnover.rng.random_bool(SHARE)
    {
        turnover.departure(origin, absent, holder);
    }

    // The leaver stays down, and at least two nodes must survive.
    let survivors = Vec::from_iter(turnover.script.survivors());
    if let Some(&origin) = survivors.choose(&mut turnover.rng)
        && turnover.rng.random_bool(SHARE)
        && survivors.len() > 2
    {
        turnover.hasty_leave(origin);
    }
}

impl Turnover<'_> {
    /// A new member fails to join at first, and is restarted.
    fn late_join(&mut self, origin: Slot, late: Slot) {
        self.publish_and_wait(origin);
        self.wait(4..20);
        let isolation = Duration::from_secs(self.rng.random_range(1..10));
        self.inject(Fault::Partition([late].into(), isolation));
        let wiped = Restart {
            node_id: NodeIdChoice::Fresh,
            ..Restart::default()
        };
        self.inject(Fault::Restart(late, wiped));
        self.wait(1..5);
        self.inject(Fault::Restart(late, Restart::default()));
        self.wait(1..10);
    }

    /// An origin publishes while a member is down, and then disappears from all tables, because it
    /// leaves and all others restart. The absent member must get the events from one that has stored
    /// them, so `holder` is kept running.
    fn departure(&mut self, origin: Slot, absent: Slot, holder: Slot) {
        self.inject(Fault::Crash(absent));
        for _ in 0..self.rng.random_range(0..3) {
            self.publish_and_wait(origin);
            self.inject(Fault::Restart(origin, Restart::default()));
            self.wait(1..3);
        }
        self.publish_and_wait(origin);
        self.inject(Fault::Leave(origin));
        self.wait(2..4);
        self.inject(Fault::Deploy(Duration::ZERO, Restart::default()));
        self.wait(1..10);
        self.inject(Fault::Restart(absent, Restart::default()));
        self.wait(1..2);

        self.script.down.insert(origin);
        self.script.down.remove(&absent);
        self.script.down.remove(&holder);
    }

    /// An origin publishes and leaves at once, during an outage that may outlast its leave timeout.
    fn hasty_leave(&mut self, origin: Slot) {
        let outage = Duration::from_millis(self.rng.random_range(1..1500));
        self.inject(Fault::Partition([origin].into(), outage));
        self.publish(origin);
        self.script.ends += Duration::from_millis(1 << self.rng.random_range(0..8));
        self.inject(Fault::Leave(origin));
        self.wait(2..4);
        self.script.down.insert(origin);
    }

    fn publish_and_wait(&mut self, slot: Slot) {
        self.publish(slot);
        self.wait(1..2);
    }

    fn publish(&mut self, slot: Slot) {
        let events = self.rng.random_range(1..=EVENTS_MAX);
        let batch = Batch::at_least_once(events, draw_small_or_large(&mut self.rng));
        self.script
            .add(self.script.ends, Step::Publish(slot, batch));
    }

    fn inject(&mut self, fault: Fault) {
        self.script.add_fault(self.script.ends, fault);
    }

    /// Moves the end of the script, at which the next step is added, by a random time.
    fn wait(&mut self, seconds: std::ops::Range<u64>) {
        let millis = 1000 * seconds.start..1000 * seconds.end;
        self.script.ends += Duration::from_millis(self.rng.random_range(millis));
    }
}
