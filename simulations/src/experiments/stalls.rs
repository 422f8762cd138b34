//! Recurring stalls of some members, as on busy virtual machines.
//!
//! A stalled member's clock keeps running, and it handles the waiting packets when it resumes. If they
//! hold a suspicion that the others have already cleared, that counts as another mistake.
//!
//! The length of a stall is drawn uniformly from its range. A member that `--crashes` restarts gets no
//! new warm-up.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use rand::RngExt;
use rand::rngs::Xoshiro256PlusPlus;
use rand::seq::IndexedRandom;
use rumord::time::Instant;
use serde::{Deserialize, Serialize};

use crate::experiments::compare::implementation::{Implementation, Member};
use crate::rng::{Consumer, fork};

/// By default, each member stalls about this often before the measurement begins.
const WARM_UP_STALLS: u32 = 20;
const WARM_UP_MIN: Duration = Duration::from_secs(30);
const WARM_UP_MAX: Duration = Duration::from_secs(1800);

/// A number of members, or a percentage of the cluster.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Portion {
    Count(usize),
    Percent(f64),
}

impl Portion {
    /// The number of members in a cluster of `nodes`. A percentage is rounded up.
    pub fn of(self, nodes: usize) -> usize {
        match self {
            Portion::Count(count) => count,
            Portion::Percent(percent) => libm::ceil(nodes as f64 * percent / 100.0) as usize,
        }
    }
}

impl fmt::Display for Portion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Portion::Count(count) => write!(f, "{count}"),
            Portion::Percent(percent) => write!(f, "{percent}%"),
        }
    }
}

/// Which members stall, for how long and how often.
#[derive(Clone, Copy, Debug)]
pub struct Stalls {
    pub shortest: Duration,
    pub longest: Duration,
    /// The mean time from the end of a member's stall to the start of its next one.
    pub gap: Duration,
    pub members: Portion,
}

impl Stalls {
    /// The time that a detector gets to learn these stalls.
    pub fn warm_up(&self) -> Duration {
        (WARM_UP_STALLS * self.gap).clamp(WARM_UP_MIN, WARM_UP_MAX)
    }

    /// A gap within 80 % of the mean, in either direction.
    fn draw_gap(&self, rng: &mut Xoshiro256PlusPlus) -> Duration {
        self.gap.mul_f64(rng.random_range(0.2..1.8))
    }
}

impl fmt::Display for Stalls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.shortest)?;
        if self.longest > self.shortest {
            write!(f, " to {:?}", self.longest)?;
        }
        write!(
            f,
            " about every {:?} on {} of the members",
            self.gap, self.members
        )
    }
}

/// The stalls of one run. They depend only on the seed, so every detector faces the same ones.
pub struct StallSchedule {
    stalls: Stalls,
    members: BTreeSet<Member>,
    /// The start of each member's next stall.
    upcoming: BTreeSet<(Instant, Member)>,
    rng: Xoshiro256PlusPlus,
}

impl StallSchedule {
    /// Picks the stalling members of `cluster` at random.
    pub fn new(stalls: Stalls, cluster: &[Member], now: Instant, seed: u64) -> Self {
        // The world draws from `Consumer::Hosts` too. The inverted seed gives a separate stream.
        let mut rng = fork(!seed, Consumer::Hosts);
        let count = stalls.members.of(cluster.len());
        let members: BTreeSet<Member> = cluster.sample(&mut rng, count).copied().collect();
        let upcoming = members
            .iter()
            .map(|&member| (now + stalls.draw_gap(&mut rng), member))
            .collect();

        StallSchedule {
            stalls,
            members,
            upcoming,
            rng,
        }
    }

    pub fn includes(&self, member: Member) -> bool {
        self.members.contains(&member)
    }

    /// Advances the simulation by `length`, and pauses each member whose stall is due.
    pub fn run_for(&mut self, implementation: &mut dyn Implementation, length: Duration) {
        let end = implementation.now() + length;
        while let Some(&(start, member)) = self.upcoming.first()
            && start < end
        {
            let stall = self
                .rng
                .random_range(self.stalls.shortest..=self.stalls.longest);
            implementation.run_for(start.since(implementation.now()));
            implementation.pause(member, stall);

            let next = start + stall + self.stalls.draw_gap(&mut self.rng);
            self.upcoming.pop_first();
            self.upcoming.insert((next, member));
        }
        implementation.run_for(end.since(implementation.now()));
    }
}
