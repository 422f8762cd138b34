//! Each node's fault history, used to decide whether a dead verdict was justified.
//!
//! The history is built from the injected faults alone. It is lenient, so an unjustified verdict is
//! always a bug.

use std::collections::BTreeSet;
use std::time::Duration;

use rumord::time::Instant;

use super::fault::Slot;

/// Stalls that add up to this share of the pause tolerance justify a verdict.
const STILL_SHARE: f64 = 0.8;
/// Being cut off from this share of the others excuses one.
const CUT_SHARE: f64 = 0.2;

/// The peers that a node is cut off from.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Peers {
    /// All or nearly all peers.
    All,
    /// A single peer.
    One(Slot),
}

/// The duration of a fault.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Interval {
    /// The start.
    pub since: Instant,
    /// The end.
    pub until: Instant,
}

impl Interval {
    /// The length of the overlap with `other`.
    fn within(&self, other: &Interval) -> Duration {
        self.until
            .min(other.until)
            .since(self.since.max(other.since))
    }

    fn meets(&self, other: &Interval) -> bool {
        self.since <= other.until && other.since <= self.until
    }
}

/// The fault history of a run.
#[derive(Debug, Default)]
pub struct FaultHistory {
    still: Vec<(Slot, Interval)>,
    cut: Vec<(Slot, Peers, Interval)>,
}

impl FaultHistory {
    /// Records a stall or a complete loss of IO.
    pub fn record_stall(&mut self, slot: Slot, interval: Interval) {
        self.still.push((slot, interval));
    }

    /// Packets between a node and others do not pass, in one direction at least.
    pub fn is_cut(&mut self, slot: Slot, peers: Peers, interval: Interval) {
        self.cut.push((slot, peers, interval));
    }

    /// Ends all faults at `now`.
    pub fn end(&mut self, now: Instant) {
        let still = self.still.iter_mut().map(|(_, interval)| interval);
        let cut = self.cut.iter_mut().map(|(_, _, interval)| interval);
        for interval in still.chain(cut) {
            interval.until = interval.until.min(now);
        }
    }

    /// Whether faults within `window` justify a dead verdict. The slots are the subject and, for an
    /// unconfirmed verdict, the observer; their stalls add up.
    #[must_use]
    pub fn excuse(
        &self,
        slots: &[Slot],
        window: &Interval,
        nodes: usize,
        tolerance: Duration,
    ) -> bool {
        let still: Duration = self
            .still
            .iter()
            .filter(|(who, _)| slots.contains(who))
            .map(|(_, interval)| interval.within(window))
            .sum();
        let mut others = BTreeSet::new();
        for (who, peers, interval) in &self.cut {
            if slots.contains(who) && interval.meets(window) {
                match peers {
                    Peers::All => return true,
                    Peers::One(other) => others.insert(*other),
                };
            }
        }
        let few = others.is_empty() || (others.len() as f64) < CUT_SHARE * (nodes - 1) as f64;
        still >= tolerance.mul_f64(STILL_SHARE) || !few
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn interval(since: u64, until: u64) -> Interval {
        let at = |seconds| Instant::ORIGIN + Duration::from_secs(seconds);
        Interval {
            since: at(since),
            until: at(until),
        }
    }

    #[test]
    fn pauses_add_up_within_the_window() {
        let mut history = FaultHistory::default();
        history.record_stall(1, interval(0, 3));
        history.record_stall(1, interval(10, 13));
        let tolerance = Duration::from_secs(5);
        let excuse = |slots: &[Slot], window| history.excuse(slots, &window, 10, tolerance);
        assert!(excuse(&[1], interval(0, 20)));
        assert!(!excuse(&[1], interval(5, 20)));
        assert!(!excuse(&[2], interval(0, 20)));
    }

    #[test]
    fn pauses_of_both_add_up_where_one_judges_the_other_alone() {
        let mut history = FaultHistory::default();
        history.record_stall(1, interval(0, 3));
        history.record_stall(2, interval(3, 5));
        let tolerance = Duration::from_secs(5);
        let excuse = |slots: &[Slot]| history.excuse(slots, &interval(0, 20), 2, tolerance);
        assert!(excuse(&[1, 2]));
        assert!(!excuse(&[1]) && !excuse(&[2]));
    }

    #[test]
    fn one_lost_peer_of_many_is_no_excuse() {
        let mut history = FaultHistory::default();
        history.is_cut(1, Peers::One(2), interval(0, 9));
        history.is_cut(3, Peers::All, interval(0, 9));
        let tolerance = Duration::from_secs(5);
        let excuse = |slot, nodes| history.excuse(&[slot], &interval(5, 20), nodes, tolerance);
        assert!(!excuse(1, 10));
        assert!(excuse(1, 3));
        assert!(excuse(3, 10));
    }
}
