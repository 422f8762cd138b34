//! Records outages, to distinguish justified deaths from false ones.

use std::time::{Duration, SystemTime};

use super::scenario::{Fault, Kind, number};

/// The longest outage that must not cause a death: the `lan` pause tolerance minus the time to
/// inject and lift a fault.
pub const TOLERATED: Duration = Duration::from_millis(4700);
/// Grace period after an outage, for a running suspicion to finish and be gossiped.
const VERDICT_AFTER: Duration = Duration::from_secs(3);
/// The grace period for a node with a new identity, which is admitted only once its predecessor is
/// dead.
const VERDICT_AFTER_RESTART: Duration = Duration::from_secs(12);
/// Outages closer together than this are merged.
const MERGE_GAP: Duration = Duration::from_millis(1500);
/// The packet loss, in percent, from which eviction is allowed.
const EVICTION_LOSS: u8 = 35;

/// A fault that cuts members off, with its actual start and end.
struct Outage {
    kind: Kind,
    from: SystemTime,
    /// Far in the future while the fault lasts.
    to: SystemTime,
}

/// All outages of a run.
pub struct Outages {
    all: Vec<Outage>,
    /// Nodes that get a new identity at each start.
    memory: Vec<usize>,
}

/// Consecutive outages, merged.
struct Joined {
    from: SystemTime,
    to: SystemTime,
    verdict_after: Duration,
    /// Whether the outage justifies a death regardless of its length.
    ends_life: bool,
}

impl Outages {
    pub fn new(memory: &[String]) -> Self {
        Outages {
            all: Vec::new(),
            memory: memory.iter().map(|name| number(name)).collect(),
        }
    }

    /// Records the start of `fault` and returns its index.
    pub fn begin(&mut self, fault: &Fault) -> usize {
        let from = SystemTime::now();
        self.all.push(Outage {
            kind: fault.kind.clone(),
            from,
            to: from + Duration::from_secs(365 * 86_400),
        });
        self.all.len() - 1
    }

    /// Records the end of the fault with this index.
    pub fn end(&mut self, place: usize) {
        self.all[place].to = SystemTime::now();
    }

    /// Whether an outage justifies `observer` declaring `member` dead at `time`.
    pub fn excuse(&self, observer: usize, member: usize, time: SystemTime) -> bool {
        self.joined(observer, member).iter().any(|joined| {
            let length = joined.to.duration_since(joined.from).unwrap_or_default();
            let enough = joined.ends_life || length > TOLERATED;
            enough && (joined.from..=joined.to + joined.verdict_after).contains(&time)
        })
    }

    /// The periods in which `member` was cut off from `observer`.
    fn joined(&self, observer: usize, member: usize) -> Vec<Joined> {
        let outages = |silence: &&Outage| silence.kind.cuts_off(observer, member);
        let mut mine: Vec<&Outage> = self.all.iter().filter(outages).collect();
        mine.sort_by_key(|silence| silence.from);
        let mut joined: Vec<Joined> = Vec::new();
        for silence in mine {
            let next = Joined {
                from: silence.from,
                to: silence.to,
                verdict_after: silence.kind.verdict_after(),
                ends_life: silence.kind.ends_life() && self.memory.contains(&member),
            };
            match joined.last_mut() {
                Some(last) if next.from < last.to + MERGE_GAP => {
                    last.to = last.to.max(next.to);
                    last.verdict_after = last.verdict_after.max(next.verdict_after);
                    last.ends_life |= next.ends_life;
                }
                _ => joined.push(next),
            }
        }
        joined
    }
}

impl Kind {
    /// Whether this fault cuts `member` off from `observer`, including indirect paths.
    fn cuts_off(&self, observer: usize, member: usize) -> bool {
        let holds = |nodes: &[String], node: usize| nodes.iter().any(|name| number(name) == node);
        match self {
            Kind::Stop { nodes } | Kind::Kill { nodes, .. } | Kind::Leave { nodes } => {
                holds(nodes, member)
            }
            Kind::Loss { percent, nodes } => *percent > EVICTION_LOSS && holds(nodes, member),
            Kind::Partition { side } => holds(side, observer) != holds(side, member),
            // A block in either direction keeps a node from acking any probe.
            Kind::Block {
                from,
                to,
                only: None,
            } => from.is_empty() && holds(to, member) || to.is_empty() && holds(from, member),
            _ => false,
        }
    }

    fn ends_life(&self) -> bool {
        matches!(self, Kind::Kill { .. } | Kind::Leave { .. })
    }

    fn verdict_after(&self) -> Duration {
        match self.ends_life() {
            true => VERDICT_AFTER_RESTART,
            false => VERDICT_AFTER,
        }
    }
}
