//! Estimates the skew of the local wall clock. Failure detection never reads a wall clock.
//!
//! Some pings carry their sender's wall clock. The node compares its own with the median of those, and warns if it is
//! far off.

use std::time::Duration;

use crate::member::NameHash;
use crate::time::Instant;

/// The maximum number of sampled clocks. A few are enough for a median.
const MEMBERS_MAX: usize = 16;
/// The lifetime of a sample.
const HEARD_WITHIN: Duration = Duration::from_secs(120);
/// The skews in seconds that raise and clear the warning. The gap prevents flapping. Both are well above the error of a
/// sample, which has whole seconds.
const WRONG_FROM: i32 = 10;
const RIGHT_BELOW: i32 = 5;
/// The number of samples required, if the cluster has that many other members. One wrong peer then cannot raise the
/// warning.
const CLOCKS_MIN: usize = 3;
/// A shorter stall cannot age a sample enough to raise the warning, or to keep it raised.
const STALL_MIN: Duration = Duration::from_secs(2);
/// The time that a node needs after a stall to read the pings in its sockets and its accept queue.
const BACKLOG_TIME: Duration = Duration::from_secs(2);

/// The offset of the local clock from the other members' clocks.
#[derive(Clone, Debug, Default)]
pub struct Skew {
    /// The samples, oldest first.
    clocks: Vec<Clock>,
    /// The resulting skew, cached because samples rarely change it.
    seconds: i32,
    wrong: bool,
    /// The time until which the pings that are read may have been queued during a stall of this node.
    backlog_until: Instant,
}

/// A sample of a member's clock.
#[derive(Clone, Copy, Debug)]
struct Clock {
    member: NameHash,
    /// The seconds by which it is ahead of the local clock.
    ahead: i32,
    heard: Instant,
}

impl Skew {
    /// Records that a deadline was handled `lateness` after it was due.
    pub fn note_lateness(&mut self, now: Instant, lateness: Duration) {
        if lateness >= STALL_MIN {
            self.backlog_until = now + BACKLOG_TIME;
        }
    }

    /// Whether a ping that is read `now` may have waited through a stall that has ended.
    #[must_use]
    pub fn has_backlog(&self, now: Instant) -> bool {
        now < self.backlog_until
    }

    /// Records a sample from the low 16 bits of both clocks' seconds. Returns how far `theirs` is
    /// ahead.
    pub fn sample(&mut self, now: Instant, member: NameHash, theirs: u16, own: u16) -> i32 {
        // Read as a signed number, the wrapping difference is right for skews of up to nine hours.
        let ahead = i32::from(theirs.wrapping_sub(own) as i16);
        let held = self.clocks.iter().position(|clock| clock.member == member);
        let before = held.map(|place| self.clocks.remove(place));

        let silent = |clock: &Clock| now.since(clock.heard) >= HEARD_WITHIN;
        let expired = self.clocks.iter().take_while(|clock| silent(clock)).count();
        let surplus = (self.clocks.len() + 1).saturating_sub(MEMBERS_MAX);
        let dropped = expired.max(surplus);
        self.clocks.drain(..dropped);

        self.clocks.push(Clock {
            member,
            ahead,
            heard: now,
        });
        if dropped > 0 || before.is_none_or(|before| before.ahead != ahead) {
            self.seconds = self.middle();
        }
        ahead
    }

    /// The seconds by which the clock of `member` is ahead, if known.
    #[must_use]
    pub fn ahead(&self, member: NameHash) -> Option<i32> {
        let clock = self.clocks.iter().find(|clock| clock.member == member)?;
        Some(clock.ahead)
    }

    /// Discards all samples after the local clock was set.
    pub fn forget(&mut self) {
        self.clocks.clear();
        self.seconds = 0;
    }

    /// The seconds by which the local clock is ahead of the median of all clocks. Of two middle values, the one farther
    /// from the local clock counts. If half of the clocks are a minute off, either half may be right, so both warn.
    #[must_use]
    pub fn seconds(&self) -> i32 {
        self.seconds
    }

    fn middle(&self) -> i32 {
        let mut ahead: Vec<i32> = self.clocks.iter().map(|clock| clock.ahead).collect();

        // The local clock takes part in the median.
        ahead.push(0);
        ahead.sort_unstable();

        let low = ahead[(ahead.len() - 1) / 2];
        let high = ahead[ahead.len() / 2];
        let middle = if high.abs() >= low.abs() { high } else { low };
        // The samples say how far the other clocks are ahead, so the local skew has the opposite sign.
        -middle
    }

    /// Returns `Some(true)` when the clock becomes wrong and `Some(false)` when it recovers.
    /// `others` is the number of other members.
    pub fn turned(&mut self, others: usize) -> Option<bool> {
        if self.clocks.len() < others.min(CLOCKS_MIN) {
            return None;
        }

        let seconds = self.seconds.abs();
        let wrong = seconds >= WRONG_FROM || (self.wrong && seconds >= RIGHT_BELOW);
        (std::mem::replace(&mut self.wrong, wrong) != wrong).then_some(wrong)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Instant = Instant::from_nanos(1_000_000_000);

    fn who(n: u64) -> NameHash {
        NameHash::from_wire(n.to_be_bytes())
    }

    fn heard(clocks: &[u16], own: u16) -> Skew {
        let mut skew = Skew::default();
        for (n, &clock) in (0..).zip(clocks) {
            skew.sample(NOW, who(n), clock, own);
        }
        skew
    }

    #[test]
    fn the_one_wrong_clock_knows_it_and_the_others_do_not() {
        assert_eq!(heard(&[100, 100, 100], 130).seconds(), 30);
        assert_eq!(heard(&[100, 100, 130], 100).seconds(), 0);
        assert_eq!(heard(&[65_530, 65_530], 4).seconds(), 10, "around the end");
        assert_eq!(heard(&[100], 130).seconds(), 30, "of two nobody knows");
        assert_eq!(heard(&[130], 100).seconds(), -30, "of two nobody knows");
        assert_eq!(heard(&[], 100).seconds(), 0);
    }

    #[test]
    fn the_warning_is_raised_and_cleared_once() {
        let mut skew = heard(&[100, 100, 100], 130);
        let mut said = vec![skew.turned(4), skew.turned(4)];
        for ahead in [9, 6, 4, 9, 10] {
            for n in 0..3 {
                skew.sample(NOW, who(n), 100, 100 + ahead);
            }
            said.push(skew.turned(4));
        }
        let (wrong, right) = (Some(true), Some(false));
        assert_eq!(said, [wrong, None, None, None, right, None, wrong]);
        assert_eq!(heard(&[100, 100], 130).turned(4), None, "too few to say");
        assert_eq!(heard(&[100], 130).turned(1), wrong);
    }

    #[test]
    fn few_clocks_are_remembered_and_not_for_long() {
        let mut skew = Skew::default();
        for n in 0..100 {
            skew.sample(NOW + Duration::from_secs(n), who(n), 100, 130);
        }
        assert_eq!(skew.clocks.len(), MEMBERS_MAX);
        skew.sample(NOW + Duration::from_secs(300), who(200), 100, 130);
        assert_eq!(skew.clocks.len(), 1);
    }

    /// The cached skew equals the median after any sequence of operations.
    #[test]
    fn the_skew_is_the_median_of_the_samples() {
        let mut skew = Skew::default();
        let ahead = [0, 0, 7, 0, 3, 40, 7, 0, 0, 12, 5];
        let mut now = NOW;
        for n in 0..400 {
            let pause = if n % 60 == 59 { 130 } else { n % 9 };
            now = now + Duration::from_secs(pause);
            let theirs = 100 + ahead[n as usize % ahead.len()];
            skew.sample(now, who(n * n % 23), theirs, 100);
            if n % 70 == 69 {
                skew.forget();
            }
            assert_eq!(skew.seconds(), skew.middle(), "after {n}");
        }
    }
}
