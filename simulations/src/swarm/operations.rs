//! The workload of commands: service changes, tag edits, queries, address changes, removals
//! and the acts of a fleet's operators.

use std::fmt;
use std::time::Duration;

use rand::{Rng, RngExt};

use super::fault::{Slot, name};
use super::fleet::Act;
use crate::rng::{Consumer, fork};

/// Maximum series of catalog changes per run.
const SERIES_MAX: usize = 12;
/// Maximum changes per series.
const SERIES_LENGTH_MAX: usize = 12;
/// Maximum queries and coordinate refreshes per run.
const REQUESTS_MAX: usize = 12;
/// The share of runs with address changes, with a forced removal, and with each act of an operator.
const DISRUPTED_SHARE: f64 = 0.3;

/// Maximum times that each act of an operator occurs in a run that has it.
const ACTS_MAX: usize = 3;

/// A scheduled command.
#[derive(Clone, Copy, Debug)]
pub struct Operation {
    /// The time since the start of the run.
    pub at: Duration,
    /// The node that acts.
    pub slot: Slot,
    pub kind: Kind,
    /// Seeds the contents, so that they do not depend on which other operations ran.
    pub seed: u64,
}

#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Kind {
    Edit(Edit),
    Query,
    RefreshCoordinates,
    ChangeAddress,
    ForceForget(Slot),
    Act(Act),
}

/// A change of a member's tags or services.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Edit {
    /// Registers this many instances in one command.
    Register(usize),
    Health,
    Deregister,
    /// Changes or removes one tag among many.
    Tag,
}

impl Kind {
    /// One value for each coverage label, except those of [`Act`].
    pub const ALL: [Kind; 9] = [
        Kind::Edit(Edit::Register(1)),
        Kind::Edit(Edit::Register(2)),
        Kind::Edit(Edit::Health),
        Kind::Edit(Edit::Deregister),
        Kind::Edit(Edit::Tag),
        Kind::Query,
        Kind::RefreshCoordinates,
        Kind::ChangeAddress,
        Kind::ForceForget(0),
    ];

    /// The coverage label.
    pub fn label(self) -> &'static str {
        match self {
            Kind::Edit(Edit::Register(1)) => "register",
            Kind::Edit(Edit::Register(_)) => "register-many",
            Kind::Edit(Edit::Health) => "change-health",
            Kind::Edit(Edit::Deregister) => "deregister",
            Kind::Edit(Edit::Tag) => "edit-tag",
            Kind::Query => "query",
            Kind::RefreshCoordinates => "refresh-coordinates",
            Kind::ChangeAddress => "change-address",
            Kind::ForceForget(_) => "force-forget",
            Kind::Act(act) => act.label(),
        }
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} runs {}", name(self.slot), self.kind.label())?;
        match self.kind {
            Kind::Edit(Edit::Register(count @ 2..)) => write!(f, " {count}"),
            Kind::ForceForget(slot) => write!(f, " {}", name(slot)),
            _ => Ok(()),
        }
    }
}

/// Generates the workload up to `ends`, in time order.
pub fn draw_operations(seed: u64, nodes: usize, ends: Duration) -> Vec<Operation> {
    // A second stream of the metadata workload.
    let rng = &mut fork(!seed, Consumer::Sayings);
    let mut drawn = Vec::new();
    let owners = rng.random_range(1..=nodes);
    for number in 0..rng.random_range(0..=SERIES_MAX) {
        // One series is still spreading when the faults end.
        let start = match number {
            0 => ends.saturating_sub(draw_gap(rng)),
            _ => ends.mul_f64(rng.random()),
        };
        let slot = rng.random_range(0..owners);
        let series = draw_series(start, rng).into_iter();
        drawn.extend(series.map(|(at, edit)| (at, slot, Kind::Edit(edit))));
    }
    let request = [Kind::Query, Kind::Query, Kind::RefreshCoordinates];
    let count = rng.random_range(0..=REQUESTS_MAX);
    let mut kinds: Vec<Kind> = request.into_iter().cycle().take(count).collect();
    if rng.random_bool(DISRUPTED_SHARE) {
        kinds.extend(vec![Kind::ChangeAddress; rng.random_range(1..=3)]);
    }
    if rng.random_bool(DISRUPTED_SHARE) {
        kinds.push(Kind::ForceForget(rng.random_range(0..nodes)));
    }
    for kind in kinds {
        drawn.push((ends.mul_f64(rng.random()), rng.random_range(0..nodes), kind));
    }
    drawn.retain(|&(at, ..)| at <= ends);
    drawn.sort_by_key(|&(at, ..)| at);
    let operation = |(at, slot, kind)| Operation {
        at,
        slot,
        kind,
        seed: rng.next_u64(),
    };
    let mut operations: Vec<_> = drawn.into_iter().map(operation).collect();
    operations.extend(draw_acts(nodes, ends, rng));
    operations.sort_by_key(|operation| operation.at);
    operations
}

fn draw_acts(nodes: usize, ends: Duration, rng: &mut impl Rng) -> Vec<Operation> {
    let mut drawn = Vec::new();
    for act in Act::ALL {
        let count = rng.random_range(1..=ACTS_MAX) * usize::from(rng.random_bool(DISRUPTED_SHARE));
        for _ in 0..count {
            let (at, slot) = (ends.mul_f64(rng.random()), rng.random_range(0..nodes));
            let seed = rng.next_u64();
            let kind = Kind::Act(act.with_length(&mut fork(seed, Consumer::Scenario)));
            drawn.push(Operation {
                at,
                slot,
                kind,
                seed,
            });
        }
    }
    drawn
}

/// Changes of one member, beginning with a registration. Some series are bursts.
fn draw_series(mut at: Duration, rng: &mut impl Rng) -> Vec<(Duration, Edit)> {
    let gap_max = draw_gap(rng);
    let step = |number| {
        let edit = match rng.random_range(if number == 0 { 0..2 } else { 1..10 }) {
            0 => Edit::Register(rng.random_range(2..=30)),
            1 | 2 => Edit::Register(1),
            3..7 => Edit::Health,
            7 => Edit::Deregister,
            _ => Edit::Tag,
        };
        at += gap_max.mul_f64(rng.random());
        (at, edit)
    };
    let mut series: Vec<_> = (0..SERIES_LENGTH_MAX).map(step).collect();
    series.truncate(rng.random_range(1..=SERIES_LENGTH_MAX));
    series
}

/// A duration from 1 ms to 8 s, uniform in its logarithm.
fn draw_gap(rng: &mut impl Rng) -> Duration {
    Duration::from_millis(1 << rng.random_range(0..=13))
}
