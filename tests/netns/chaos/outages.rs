//! Records outages, to distinguish justified deaths from false ones.

use std::time::{Duration, SystemTime};

use rumord_scenario::{Fault, Kind, Timeline};

/// The longest outage that must not cause a death: the `lan` pause tolerance minus the time to
/// inject and lift a fault.
pub const TOLERATED: Duration = Duration::from_millis(4700);
/// Grace period after an outage, for a running suspicion to finish and be gossiped.
const VERDICT_AFTER: Duration = Duration::from_secs(3);
/// The grace period for a node with a new identity, which is admitted only once its predecessor is
/// dead.
const VERDICT_AFTER_RESTART: Duration = Duration::from_secs(12);
/// The time in which a resumed agent reads its queued datagrams, which depends on its share of the CPU.
const QUEUE_READ_WITHIN: Duration = Duration::from_secs(15);
/// Outages closer together than this are merged.
const MERGE_GAP: Duration = Duration::from_millis(1500);

/// A fault that cuts members off, with its actual start and end.
struct Outage {
    fault: Fault,
    from: SystemTime,
    /// Far in the future while the fault lasts.
    to: SystemTime,
}

/// All outages of a run.
#[derive(Default)]
pub struct Outages {
    all: Vec<Outage>,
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
    /// Records the start of `fault` and returns its index.
    pub fn begin(&mut self, fault: &Fault) -> usize {
        let from = SystemTime::now();
        self.all.push(Outage {
            fault: fault.clone(),
            from,
            to: from + Duration::from_hours(365 * 24),
        });
        self.all.len() - 1
    }

    /// Records the end of the fault with this index.
    pub fn end(&mut self, place: usize) {
        self.all[place].to = SystemTime::now();
    }

    /// The end of a pause whose datagrams `observer` may still be reading at `time`.
    pub fn recent_resumption(&self, observer: usize, time: SystemTime) -> Option<SystemTime> {
        let is_pause =
            |fault: &Fault| matches!(fault.kind, Kind::Stop {}) && fault.nodes.contains(&observer);
        let pauses = self.all.iter().filter(|outage| is_pause(&outage.fault));
        pauses
            .map(|pause| pause.to)
            .rfind(|&end| (end..=end + QUEUE_READ_WITHIN).contains(&time))
    }

    /// Whether an outage justifies `observer` declaring `member` dead at `time`.
    pub fn excuse(
        &self,
        timeline: &Timeline,
        observer: usize,
        member: usize,
        time: SystemTime,
    ) -> bool {
        self.joined(timeline, observer, member)
            .iter()
            .any(|joined| {
                let length = joined.to.duration_since(joined.from).unwrap_or_default();
                let enough = joined.ends_life || length > TOLERATED;
                enough && (joined.from..=joined.to + joined.verdict_after).contains(&time)
            })
    }

    /// The periods in which `member` was cut off from `observer`.
    fn joined(&self, timeline: &Timeline, observer: usize, member: usize) -> Vec<Joined> {
        let outages = |outage: &&Outage| timeline.hides(&outage.fault, observer, member);
        let mut mine: Vec<&Outage> = self.all.iter().filter(outages).collect();
        mine.sort_by_key(|outage| outage.from);
        let mut joined: Vec<Joined> = Vec::new();
        for outage in mine {
            let is_fatal = outage.fault.kind.is_fatal();
            let next = Joined {
                from: outage.from,
                to: outage.to,
                verdict_after: if is_fatal {
                    VERDICT_AFTER_RESTART
                } else {
                    VERDICT_AFTER
                },
                ends_life: is_fatal && timeline.stateless.contains(&member),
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
