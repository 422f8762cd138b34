//! The plan of one run: its cluster, faults and workloads, and its summary for a reader.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use rumord::protocol::Config;

use super::events::PlannedEvents;
use super::fault::{Planned, Slot, name};
use super::key_changes::PlannedKeyChange;
use super::metadata::PlannedMetadata;
use super::operations::{Operation, draw_operations};
use super::reports::PlannedReport;
use super::script::Statement;
use super::storage;
use crate::net::link::{Link, Loss};

/// A node's start options.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StartPlan {
    /// The time since the start of the run.
    pub at: Duration,
    /// The nodes it joins through.
    pub join: Vec<Slot>,
    /// Clock drift in parts per million.
    pub drift_ppm: i32,
}

/// The cluster and fault schedule of one run.
#[derive(Clone, PartialEq, Debug)]
pub struct Plan {
    /// The random seed.
    pub seed: u64,
    /// The name of the configuration profile.
    pub profile: &'static str,
    /// The protocol's parameters.
    pub config: Config,
    /// The quality of every link during the faults.
    pub link: Link,
    /// How each node starts, by slot.
    pub starts: Vec<StartPlan>,
    /// The faults, in time order.
    pub faults: Vec<Planned>,
    /// The metadata changes, in time order.
    pub sayings: Vec<PlannedMetadata>,
    /// The user events, in time order.
    pub sendings: Vec<PlannedEvents>,
    /// The key changes, in time order.
    pub rekeyings: Vec<PlannedKeyChange>,
    /// The application reports, in time order.
    pub reportings: Vec<PlannedReport>,
    /// The time at which all faults end.
    pub ends: Duration,
    /// The survivors: the nodes that run after all faults have ended, and must then agree. The
    /// others are stopped.
    pub core: BTreeSet<Slot>,
}

impl Plan {
    /// The commands of the run, in time order. They are drawn on demand, because a new field would
    /// break programs that construct a `Plan`.
    pub(crate) fn operations(&self) -> Vec<Operation> {
        draw_operations(self.seed, self.starts.len(), self.ends)
    }

    /// The workload for the stores, which is not a field for the same reason.
    pub(crate) fn storage(&self) -> Vec<Statement> {
        storage::draw(self.seed, self.starts.len(), self.link, self.ends)
    }

    /// A copy with only the faults at these indices.
    #[must_use]
    pub fn keeping(&self, kept: &BTreeSet<usize>) -> Self {
        let faults = self.faults.iter().enumerate();
        let faults = faults.filter(|(number, _)| kept.contains(number));
        Plan {
            faults: faults.map(|(_, planned)| planned.clone()).collect(),
            ..self.clone()
        }
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let schedule = self.config.schedule.as_str();
        writeln!(
            f,
            "seed {}: {} nodes, profile {}, schedule {schedule}, dead retention {:?}, {}",
            self.seed,
            self.starts.len(),
            self.profile,
            self.config.dead_retention,
            LinkText(&self.link)
        )?;

        for (slot, start) in self.starts.iter().enumerate() {
            let join: Vec<_> = start.join.iter().map(|&slot| name(slot)).collect();
            let name = name(slot);
            let at = start.at;
            let drift = start.drift_ppm;
            writeln!(
                f,
                "  {name} starts at {at:?}, joins [{}], drifts {drift} ppm",
                join.join(" ")
            )?;
        }

        for (number, planned) in self.faults.iter().enumerate() {
            writeln!(f, "  #{number} at {:?}: {}", planned.at, planned.fault)?;
        }
        for change in &self.sayings {
            writeln!(f, "  at {:?}: {change}", change.at)?;
        }
        for batch in &self.sendings {
            writeln!(f, "  at {:?}: {batch}", batch.at)?;
        }
        for change in &self.rekeyings {
            writeln!(f, "  at {:?}: {change}", change.at)?;
        }
        for report in &self.reportings {
            writeln!(f, "  at {:?}: {report}", report.at)?;
        }
        for operation in self.operations() {
            writeln!(f, "  at {:?}: {operation}", operation.at)?;
        }

        let mut ends = self.ends;
        for statement in self.storage() {
            match statement {
                Statement::Heal(at) => ends = at,
                other => writeln!(f, "  {other}")?,
            }
        }

        let core: Vec<_> = self.core.iter().map(|&slot| name(slot)).collect();
        write!(f, "  heals at {ends:?} around {}", core.join(" "))
    }
}

/// A link's parameters on one line.
struct LinkText<'a>(&'a Link);

impl fmt::Display for LinkText<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let link = self.0;
        let percent = |share: f64| (share * 1000.0).round() / 10.0;
        write!(f, "latency {:?}, ", link.latency.median)?;
        match link.loss {
            Loss::Independent(share) => write!(f, "loss {} %", percent(share))?,
            Loss::Bursty(bursts) => write!(
                f,
                "loss {} % in bursts of {:?}",
                percent(bursts.share),
                bursts.bad_mean
            )?,
        }
        write!(
            f,
            ", duplicated {} %, reordered {} % by {:?}, corrupted {} %",
            percent(link.duplicated),
            percent(link.reordered),
            link.reordered_by,
            percent(link.corrupted)
        )
    }
}
