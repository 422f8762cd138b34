//! The expiry of maintenance windows, by the local clock.
//!
//! A member announces a window in its metadata, and messages carry the time that is left of it. Each node turns
//! that into a time of its own clock, so the hosts' clocks need not agree.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::member::{Generation, NameHash, NodeId};
use crate::time::Instant;

/// The process and metadata version that announced a window.
type Announcement = (Generation, NodeId, u32);

#[derive(Clone, Copy, Debug)]
struct Running {
    announced: Announcement,
    ends_at: Instant,
    /// Whether the expiry has been made visible to readers.
    over: bool,
}

/// One window for each member whose record has one, expired or not.
#[derive(Clone, Debug, Default)]
pub struct Windows {
    windows: BTreeMap<NameHash, Running>,
}

impl Windows {
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.windows.is_empty()
    }

    pub fn members(&self) -> impl Iterator<Item = NameHash> {
        self.windows.keys().copied()
    }

    /// Records a window. Of two copies of one announcement the earlier end wins, because transit
    /// time only makes it look later.
    pub fn learn(&mut self, member: NameHash, announced: Announcement, ends_at: Instant) {
        let held = self.windows.get(&member);
        let ends_at = match held {
            Some(held) if held.announced > announced => return,
            Some(held) if held.announced == announced => held.ends_at.min(ends_at),
            _ => ends_at,
        };
        let over = held.is_some_and(|held| held.announced == announced && held.over);
        let running = Running {
            announced,
            ends_at,
            over,
        };
        self.windows.insert(member, running);
    }

    /// Drops the window of `member`.
    pub fn drop(&mut self, member: NameHash) {
        self.windows.remove(&member);
    }

    /// The end of the window of `member`, unless it has expired.
    #[must_use]
    pub fn ends_at(&self, member: NameHash, now: Instant) -> Option<Instant> {
        let ends_at = self.windows.get(&member)?.ends_at;
        (ends_at > now).then_some(ends_at)
    }

    /// The remaining time of the window of `member`.
    #[must_use]
    pub fn left(&self, member: NameHash, now: Instant) -> Duration {
        let ends_at = self.ends_at(member, now);
        ends_at.map_or(Duration::ZERO, |ends_at| ends_at.since(now))
    }

    /// Whether a window has expired since the previous call.
    pub fn take_ended(&mut self, now: Instant) -> bool {
        let mut ended = false;
        for window in self.windows.values_mut() {
            let over = window.ends_at <= now;
            ended |= over && !window.over;
            window.over = over;
        }
        ended
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn who() -> NameHash {
        NameHash::from_wire([7; 8])
    }

    fn announced(generation: u64, version: u32) -> Announcement {
        (Generation(generation), NodeId(1), version)
    }

    #[test]
    fn the_earlier_end_wins_until_a_newer_announcement() {
        let mut windows = Windows::default();
        let now = Instant::ORIGIN;
        windows.learn(who(), announced(1, 2), now + 60 * SECOND);
        windows.learn(who(), announced(1, 2), now + 61 * SECOND);
        assert_eq!(windows.left(who(), now), 60 * SECOND);
        windows.learn(who(), announced(1, 2), now + 59 * SECOND);
        assert_eq!(windows.left(who(), now), 59 * SECOND);
        windows.learn(who(), announced(1, 3), now + 90 * SECOND);
        windows.learn(who(), announced(1, 2), now + SECOND);
        assert_eq!(windows.left(who(), now), 90 * SECOND);
    }

    #[test]
    fn an_end_is_noted_once_and_does_not_come_back() {
        let mut windows = Windows::default();
        let now = Instant::ORIGIN;
        windows.learn(who(), announced(1, 2), now + 60 * SECOND);
        assert!(!windows.take_ended(now + 59 * SECOND));
        assert!(windows.take_ended(now + 60 * SECOND));
        assert!(!windows.take_ended(now + 61 * SECOND));
        // A delayed copy of the announcement.
        windows.learn(who(), announced(1, 2), now + 62 * SECOND);
        assert_eq!(windows.ends_at(who(), now + 61 * SECOND), None);
        windows.drop(who());
        assert!(windows.is_empty());
    }
}
