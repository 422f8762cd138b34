//! The workload of commands: service changes, tag edits, queries, address changes, removals
//! and fleet operations.
//!
//! A *series* is a run of changes to one member's services and tags. A *fleet operation* is something
//! that operators or their infrastructure do to a host, such as cloning it.

use std::time::Duration;

use rand::{Rng, RngExt};

use super::fault::Slot;
use crate::rng::{Consumer, fork};

/// Maximum series of catalog changes per run.
const SERIES_MAX: usize = 12;
/// Maximum changes per series.
const SERIES_LENGTH_MAX: usize = 12;
/// Maximum queries and coordinate refreshes per run.
const REQUESTS_MAX: usize = 12;
/// The share of runs with address changes, with a forced removal, and with each fleet operation.
const DISRUPTED_SHARE: f64 = 0.3;
/// Maximum times that each fleet operation occurs in a run that has it.
const FLEET_OPERATIONS_MAX: usize = 3;
/// The longest life of a clone, and of the run that a revert discards.
const COPY_MS_MAX: u64 = 30_000;

/// A scheduled command.
#[derive(Clone, Copy, Debug)]
pub struct Operation {
    /// The time since the start of the run.
    pub at: Duration,
    /// The node that acts.
    pub slot: Slot,
    pub kind: OperationKind,
    /// Seeds the contents, so that they do not depend on which other operations ran.
    pub seed: u64,
}

/// What a command does.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum OperationKind {
    Edit(Edit),
    Query,
    RefreshCoordinates,
    ChangeAddress,
    ForceForget(Slot),
    Fleet(FleetOperation),
}

/// A change of a member's tags or services.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Edit {
    /// Registers this many instances in one command.
    Register(usize),
    /// Toggles the health checks of one instance.
    Health,
    /// Removes one instance.
    Deregister,
    /// Changes or removes one tag among many.
    Tag,
}

/// Something that operators or their infrastructure routinely do to a host.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum FleetOperation {
    /// Forgets every member that the node shows as dead.
    Cleanup,
    /// Boots a copy of the node's disk at another address, for this long.
    Clone(Duration),
    /// Restarts the node, and after this time reverts its host to the moment before that.
    Revert(Duration),
    /// Replaces the node's join list with random addresses of the cluster.
    ChangeSeeds,
    /// Marks the member as ephemeral, so that peers forget it soon after its death.
    BecomeEphemeral,
}

impl FleetOperation {
    pub const ALL: [FleetOperation; 5] = [
        FleetOperation::Cleanup,
        FleetOperation::Clone(Duration::ZERO),
        FleetOperation::Revert(Duration::ZERO),
        FleetOperation::ChangeSeeds,
        FleetOperation::BecomeEphemeral,
    ];

    /// The same operation with a random length, if it has one.
    pub fn with_length(self, rng: &mut impl Rng) -> FleetOperation {
        let length = Duration::from_millis(rng.random_range(1..COPY_MS_MAX));
        match self {
            FleetOperation::Clone(_) => FleetOperation::Clone(length),
            FleetOperation::Revert(_) => FleetOperation::Revert(length),
            other => other,
        }
    }

    /// The coverage label.
    pub fn label(self) -> &'static str {
        match self {
            FleetOperation::Cleanup => "cleanup",
            FleetOperation::Clone(_) => "clone",
            FleetOperation::Revert(_) => "snapshot",
            FleetOperation::ChangeSeeds => "change-seeds",
            FleetOperation::BecomeEphemeral => "become-ephemeral",
        }
    }
}

impl OperationKind {
    /// One value for each coverage label, except those of [`FleetOperation`].
    pub const ALL: [OperationKind; 9] = [
        OperationKind::Edit(Edit::Register(1)),
        OperationKind::Edit(Edit::Register(2)),
        OperationKind::Edit(Edit::Health),
        OperationKind::Edit(Edit::Deregister),
        OperationKind::Edit(Edit::Tag),
        OperationKind::Query,
        OperationKind::RefreshCoordinates,
        OperationKind::ChangeAddress,
        OperationKind::ForceForget(0),
    ];

    /// The coverage label.
    pub fn label(self) -> &'static str {
        match self {
            OperationKind::Edit(Edit::Register(1)) => "register",
            OperationKind::Edit(Edit::Register(_)) => "register-many",
            OperationKind::Edit(Edit::Health) => "change-health",
            OperationKind::Edit(Edit::Deregister) => "deregister",
            OperationKind::Edit(Edit::Tag) => "edit-tag",
            OperationKind::Query => "query",
            OperationKind::RefreshCoordinates => "refresh-coordinates",
            OperationKind::ChangeAddress => "change-address",
            OperationKind::ForceForget(_) => "force-forget",
            OperationKind::Fleet(operation) => operation.label(),
        }
    }
}

impl Operation {
    /// An operation whose seed is drawn later.
    fn unseeded(at: Duration, slot: Slot, kind: OperationKind) -> Self {
        Operation {
            at,
            slot,
            kind,
            seed: 0,
        }
    }
}

/// Generates the workload up to `ends`.
pub fn draw_operations(seed: u64, nodes: usize, ends: Duration) -> Vec<Operation> {
    // The inverted seed gives a stream that is independent of the metadata workload's.
    let rng = &mut fork(!seed, Consumer::Metadata);

    let mut operations = draw_catalog_edits(nodes, ends, rng);
    for kind in draw_single_commands(nodes, rng) {
        let at = ends.mul_f64(rng.random());
        let slot = rng.random_range(0..nodes);
        operations.push(Operation::unseeded(at, slot, kind));
    }

    operations.retain(|operation| operation.at <= ends);
    operations.sort_by_key(|operation| operation.at);
    for operation in &mut operations {
        operation.seed = rng.next_u64();
    }

    operations.extend(draw_fleet_operations(nodes, ends, rng));
    operations
}

/// Draws series of service and tag changes, without their seeds. Some may fall after `ends`.
fn draw_catalog_edits(nodes: usize, ends: Duration, rng: &mut impl Rng) -> Vec<Operation> {
    let mut operations = Vec::new();
    // Only the first `owners` slots make changes.
    let owners = rng.random_range(1..=nodes);

    for number in 0..rng.random_range(0..=SERIES_MAX) {
        // One series is still spreading when the faults end.
        let start = match number {
            0 => ends.saturating_sub(draw_gap(rng)),
            _ => ends.mul_f64(rng.random()),
        };
        let slot = rng.random_range(0..owners);
        for (at, edit) in draw_series(start, rng) {
            operations.push(Operation::unseeded(at, slot, OperationKind::Edit(edit)));
        }
    }
    operations
}

/// Draws the queries, coordinate refreshes, address changes and forced removals of a run.
fn draw_single_commands(nodes: usize, rng: &mut impl Rng) -> Vec<OperationKind> {
    let requests = [
        OperationKind::Query,
        OperationKind::Query,
        OperationKind::RefreshCoordinates,
    ];
    let count = rng.random_range(0..=REQUESTS_MAX);
    let mut kinds: Vec<_> = requests.into_iter().cycle().take(count).collect();

    if rng.random_bool(DISRUPTED_SHARE) {
        kinds.extend(vec![OperationKind::ChangeAddress; rng.random_range(1..=3)]);
    }
    if rng.random_bool(DISRUPTED_SHARE) {
        kinds.push(OperationKind::ForceForget(rng.random_range(0..nodes)));
    }
    kinds
}

fn draw_fleet_operations(nodes: usize, ends: Duration, rng: &mut impl Rng) -> Vec<Operation> {
    let mut drawn = Vec::new();
    for operation in FleetOperation::ALL {
        let count = rng.random_range(1..=FLEET_OPERATIONS_MAX);
        if !rng.random_bool(DISRUPTED_SHARE) {
            continue;
        }

        for _ in 0..count {
            let at = ends.mul_f64(rng.random());
            let slot = rng.random_range(0..nodes);
            let seed = rng.next_u64();
            let kind =
                OperationKind::Fleet(operation.with_length(&mut fork(seed, Consumer::Scenario)));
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

/// Draws the timed changes of one member, beginning with a registration. Some series are bursts.
fn draw_series(mut at: Duration, rng: &mut impl Rng) -> Vec<(Duration, Edit)> {
    let gap_max = draw_gap(rng);
    let step = |number| {
        // The first change takes one of the first two arms, and only it can register many instances.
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
