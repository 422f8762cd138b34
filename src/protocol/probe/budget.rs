//! The probe budget: one leaky bucket for all probes that a node sends on its own initiative.
//!
//! Each probe adds its cost to the bucket, which drains at a constant rate. A [`Priority`] is the
//! fill level up to which a probe is admitted, so the least useful probes are shed first and leave
//! the whole rate to the others.
//!
//! The requester of an indirect probe also pays for the relay's ping. Mean load per node is
//! therefore bounded whatever the size of the cluster and the number of failures.
//!
//! The *back-off factor* is 1 normally, and doubles while late acks show congestion. It multiplies the cost of probes.
//! After a missed ack, the node investigates the member in *rounds* of probes that are sent together. These lead to a
//! *verdict*, such as suspect or dead.

use std::time::Duration;

use crate::protocol::config::Config;
use crate::protocol::stats::{ProbeKind, ProbeLoad};
use crate::time::{Instant, LeakyBucket};

/// The drain rate in pings per second, or per probe period if that is shorter. A healthy node needs about one, so
/// nearly all of it is left for failures.
const RATE: u32 = 32;
/// The capacity of the bucket in pings. It lets a node that was idle confirm many failures at once.
pub const BURST: u32 = 704;
/// The back-off factor that mere distance can cause. *Essential* probes, those of priority `Confirmation` and above,
/// are spared that much: their cost is multiplied by the factor divided by this value, so by 1 at 4, and by 4 at 16.
const TOLERATED_BACKOFF: u32 = 4;
/// The limit of that multiplier. At least four such pings a second remain possible, so detection never stops.
const ESSENTIAL_BACKOFF_MAX: u32 = 8;

/// The importance of a probe, lowest first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Priority {
    /// Repeats the work of other probes or other members.
    Redundant,
    /// Speeds up a verdict, tests a path, measures loss or compares tables.
    Auxiliary,
    /// Starts a round against a member that is not suspect yet.
    Confirmation,
    /// Follows the schedule, or starts a round against a suspect. Finishing a suspicion comes
    /// before starting another.
    Detection,
    /// Belongs to a round that has started. The remaining capacity always holds one round.
    Reserved,
    /// Serves an operator or another member. Such probes have limits of their own.
    Exempt,
}

impl Priority {
    /// The fill level in pings up to which a probe is admitted. Redundant probes pass only while the bucket is almost
    /// empty. The other levels keep room for each higher priority, and the last step holds one round at the highest
    /// cost.
    fn limit(self) -> u32 {
        match self {
            Priority::Redundant => 20,
            Priority::Auxiliary => 384,
            Priority::Confirmation => 480,
            Priority::Detection => 576,
            Priority::Reserved | Priority::Exempt => BURST,
        }
    }
}

/// The state of the bucket.
#[derive(Clone, Debug)]
pub struct Budget {
    /// The time in which one ping drains. The bucket measures its level in time.
    interval: Duration,
    bucket: LeakyBucket,
    /// The number of refusals.
    shed: u64,
    /// The number of probes sent outside the budget.
    exempt: u64,
}

impl Budget {
    /// Creates an unused budget.
    pub fn new(config: &Config) -> Self {
        Budget {
            interval: config.probe_period.min(Duration::from_secs(1)) / RATE,
            bucket: LeakyBucket::default(),
            shed: 0,
            exempt: 0,
        }
    }

    /// Whether `priority` is admitted now. A refusal is counted.
    pub fn admits(&mut self, now: Instant, priority: Priority) -> bool {
        self.has_room(now, priority, 1)
    }

    /// Pays for a probe at the given back-off factor. Returns `false` if it must be shed.
    pub fn spend(
        &mut self,
        now: Instant,
        priority: Priority,
        kind: ProbeKind,
        backoff: u32,
    ) -> bool {
        let factor = match priority {
            Priority::Exempt => {
                self.count_exempt();
                return true;
            }
            Priority::Redundant | Priority::Auxiliary => backoff,
            _ => (backoff / TOLERATED_BACKOFF).clamp(1, ESSENTIAL_BACKOFF_MAX),
        };

        let cost = factor * cost(kind);
        let admitted = self.has_room(now, priority, cost);
        if admitted {
            self.bucket.add(now, self.interval * cost);
        }
        admitted
    }

    /// Counts a probe that is sent outside the budget.
    pub fn count_exempt(&mut self) {
        self.exempt += 1;
    }

    fn has_room(&mut self, now: Instant, priority: Priority, cost: u32) -> bool {
        let capacity = self.interval * priority.limit();
        let admitted = self.bucket.has_room(now, self.interval * cost, capacity);
        self.shed += u64::from(!admitted);
        admitted
    }

    /// The limits and counters, together with the current `backoff` factor.
    pub fn load(&self, backoff: u32) -> ProbeLoad {
        ProbeLoad {
            interval: self.interval,
            burst: BURST,
            shed: self.shed,
            exempt: self.exempt,
            backoff,
        }
    }
}

/// The packets that a probe causes, relative to a ping and its ack.
fn cost(kind: ProbeKind) -> u32 {
    match kind {
        ProbeKind::Direct => 1,
        ProbeKind::Relayed => 2,
        ProbeKind::Stream => 4,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Instant = Instant::ORIGIN;

    /// Sends pings until one is shed, and returns their number.
    fn exhaust(budget: &mut Budget, now: Instant, priority: Priority, backoff: u32) -> u32 {
        let pings = (0..).take_while(|_| budget.spend(now, priority, ProbeKind::Direct, backoff));
        pings.count() as u32
    }

    #[test]
    fn lower_priorities_leave_room_for_higher_ones() {
        use Priority::*;
        let budget = &mut Budget::new(&Config::lan());
        let sent = [Redundant, Auxiliary, Confirmation, Detection, Reserved]
            .map(|priority| exhaust(budget, NOW, priority, 1));
        assert!(!sent.contains(&0), "{sent:?}");
        assert_eq!(sent.iter().sum::<u32>(), BURST);
        assert!(budget.spend(NOW, Exempt, ProbeKind::Stream, 1));
        assert_eq!((budget.shed, budget.exempt), (5, 1));
    }

    #[test]
    fn backoff_lowers_the_rate_but_never_stops_detection() {
        for (backoff, rate) in [(1, 32), (4, 32), (8, 16), (64, 4)] {
            let budget = &mut Budget::new(&Config::lan());
            exhaust(budget, NOW, Priority::Detection, backoff);
            let later = NOW + Duration::from_secs(1);
            assert_eq!(exhaust(budget, later, Priority::Detection, backoff), rate);
        }
    }

    #[test]
    fn the_reserve_holds_a_whole_round_at_any_backoff() {
        use ProbeKind::*;
        let budget = &mut Budget::new(&Config::lan());
        exhaust(budget, NOW, Priority::Detection, 1);
        for kind in [Direct, Relayed, Relayed, Relayed, Stream] {
            assert!(budget.spend(NOW, Priority::Reserved, kind, 64));
        }
    }
}
