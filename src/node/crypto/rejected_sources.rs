//! Addresses whose frames could not be opened: members with a wrong key, or without one.

use std::net::SocketAddr;
use std::time::{Duration, SystemTime};

use crate::sorted::SortedMap;
use crate::wire::DecodeError;

/// Addresses remembered; a further one takes the place of the one heard least recently. Those that
/// are expected keep theirs: anybody can send from many addresses.
const STRANGERS_MAX: usize = 64;
/// An address not heard for so long is forgotten.
const HEARD_WITHIN: Duration = Duration::from_secs(600);

/// Frames in a row that make a stranger. Fewer may have been damaged on their way, or somebody sent
/// them in a member's name.
const FRAMES_MIN: u64 = 3;
/// Strangers that may be told of at once, and the time after which one more may be. Whoever sends
/// in the name of members must not fill the log.
const TOLD_MAX: u32 = 64;
const TOLD_EVERY: Duration = Duration::from_secs(30);

/// Why frames of an address are not taken.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Strangeness {
    /// No key here opens them.
    Key,
    /// They are not sealed, and must be.
    Plain,
    /// They are sealed, and this node has no key.
    NoKey,
}

impl Strangeness {
    /// The word for it in answers.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Strangeness::Key => "key",
            Strangeness::Plain => "plain",
            Strangeness::NoKey => "no-key",
        }
    }

    /// What `error` says of a frame, at a node that seals or not.
    pub(in crate::node) fn of(error: DecodeError, seals: bool) -> Option<Self> {
        match error {
            DecodeError::Sealed if seals => Some(Strangeness::Key),
            DecodeError::Sealed => Some(Strangeness::NoKey),
            DecodeError::Plain => Some(Strangeness::Plain),
            _ => None,
        }
    }
}

/// An address whose frames are not taken.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Stranger {
    /// Why the latest was not.
    pub strangeness: Strangeness,
    /// How many were not, since the first.
    pub frames: u64,
    /// When the first came.
    pub since: SystemTime,
    /// When the latest came.
    pub last: SystemTime,
    /// Whether it is a member's in the table, or was asked by this node.
    expected: bool,
    /// Whether it was told of.
    told: bool,
}

/// The strangers of a node, by address, and those that may become some.
#[derive(Debug, Default)]
pub(in crate::node) struct Strangers {
    all: SortedMap<SocketAddr, Stranger>,
    /// How many were told of, less those whose time is over.
    told: u32,
    /// From when on the next one's time counts.
    told_since: Option<SystemTime>,
}

impl Strangers {
    /// A frame of `from`, which is `expected` to send some or not, was not taken. Some when that
    /// makes it a stranger: whether to tell of it.
    pub(in crate::node) fn note(
        &mut self,
        (from, expected): (SocketAddr, bool),
        strangeness: Strangeness,
        now: SystemTime,
    ) -> Option<bool> {
        if !self.has_room(from, expected) {
            return None;
        }
        let stranger = self.all.get_or_insert_with(from, || Stranger {
            strangeness,
            frames: 0,
            since: now,
            last: now,
            expected,
            told: false,
        });
        stranger.expected = expected;
        stranger.strangeness = strangeness;
        stranger.frames += 1;
        stranger.last = now;
        if stranger.frames != FRAMES_MIN {
            return None;
        }
        let told = self.may_tell(now);
        self.all.get_mut(&from)?.told = told;
        Some(told)
    }

    /// Makes room for `from`, unless it is known. False where there is none.
    fn has_room(&mut self, from: SocketAddr, expected: bool) -> bool {
        if self.all.len() < STRANGERS_MAX || self.all.contains_key(&from) {
            return true;
        }
        let last = |(_, stranger): &(&SocketAddr, &Stranger)| (stranger.expected, stranger.last);
        let Some((&address, least)) = self.all.iter().min_by_key(last) else {
            return true;
        };
        let gives_way = expected || !least.expected;
        if gives_way {
            self.all.remove(&address);
        }
        gives_way
    }

    /// Takes one of those that may be told.
    fn may_tell(&mut self, now: SystemTime) -> bool {
        let since = *self.told_since.get_or_insert(now);
        let passed = now.duration_since(since).unwrap_or_default();
        let over = passed.as_secs() / TOLD_EVERY.as_secs();
        if over > 0 {
            self.told = self
                .told
                .saturating_sub(u32::try_from(over).unwrap_or(u32::MAX));
            self.told_since = Some(now);
        }
        let may = self.told < TOLD_MAX;
        self.told += u32::from(may);
        may
    }

    /// A frame of `from` was opened. Some when it had been a stranger: whether that was told.
    pub(in crate::node) fn forget(&mut self, from: SocketAddr) -> Option<bool> {
        if self.all.is_empty() {
            return None;
        }
        let stranger = self.all.remove(&from)?;
        (stranger.frames >= FRAMES_MIN).then_some(stranger.told)
    }

    /// Those heard of lately, by address.
    pub(in crate::node) fn lately(
        &self,
        now: SystemTime,
    ) -> impl Iterator<Item = (SocketAddr, Stranger)> {
        let silent = move |stranger: &Stranger| now.duration_since(stranger.last);
        let heard = move |stranger: &Stranger| {
            stranger.frames >= FRAMES_MIN && silent(stranger).unwrap_or_default() < HEARD_WITHIN
        };
        let all = self
            .all
            .iter()
            .map(|(&address, &stranger)| (address, stranger));
        all.filter(move |(_, stranger)| heard(stranger))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(port: u16) -> SocketAddr {
        SocketAddr::from(([127, 0, 0, 1], port))
    }

    fn at(seconds: u64) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_secs(seconds)
    }

    /// As many frames as make a stranger; whether it is to be told of.
    fn note(strangers: &mut Strangers, port: u16, seconds: u64) -> Option<bool> {
        let mut note = || strangers.note((address(port), false), Strangeness::Key, at(seconds));
        assert_eq!((note(), note()), (None, None), "too early");
        note()
    }

    #[test]
    fn the_least_recent_gives_way_and_the_silent_are_not_shown() {
        let mut strangers = Strangers::default();
        for port in 0..100 {
            assert!(note(&mut strangers, port, port.into()).is_some());
        }
        assert_eq!(
            strangers.note((address(99), false), Strangeness::Plain, at(100)),
            None
        );
        let shown: Vec<_> = strangers.lately(at(100)).collect();
        assert_eq!(shown.len(), STRANGERS_MAX);
        assert_eq!(shown[0].0, address(36));
        let (_, last) = shown[STRANGERS_MAX - 1];
        assert_eq!((last.frames, last.strangeness), (4, Strangeness::Plain));
        assert!(strangers.forget(address(99)).is_some());
        assert_eq!(strangers.forget(address(99)), None);
        assert_eq!(strangers.lately(at(100)).count(), STRANGERS_MAX - 1);
        assert_eq!(strangers.lately(at(10_000)).count(), 0);
    }

    /// Whoever floods from many addresses must not hide the member with the wrong key.
    #[test]
    fn who_is_expected_keeps_its_place() {
        let mut strangers = Strangers::default();
        let expected = (address(1), true);
        for _ in 0..FRAMES_MIN {
            strangers.note(expected, Strangeness::Key, at(0));
        }
        for port in 100..500 {
            note(&mut strangers, port, 100);
        }
        assert!(
            strangers
                .lately(at(100))
                .any(|(from, _)| from == address(1))
        );
        for port in 1000..1000 + STRANGERS_MAX as u16 {
            strangers.note((address(port), true), Strangeness::Key, at(200));
        }
        assert_eq!(note(&mut strangers, 5000, 300), None, "all are expected");
        strangers.note((address(5001), true), Strangeness::Key, at(300));
        let shown = strangers.all.keys().copied().collect::<Vec<_>>();
        assert_eq!(shown.len(), STRANGERS_MAX);
        assert!(shown.contains(&address(5001)) && !shown.contains(&address(1)));
    }

    #[test]
    fn a_damaged_frame_now_and_then_makes_no_stranger() {
        let mut strangers = Strangers::default();
        for second in 0..100 {
            for _ in 1..FRAMES_MIN {
                let noted = strangers.note((address(1), false), Strangeness::Key, at(second));
                assert_eq!(noted, None);
            }
            assert_eq!(strangers.lately(at(second)).count(), 0);
            assert_eq!(strangers.forget(address(1)), None);
        }
        assert_eq!(note(&mut strangers, 1, 100), Some(true));
        assert_eq!(strangers.forget(address(1)), Some(true));
    }

    /// Somebody sends in the name of a member that is heard in between.
    #[test]
    fn what_is_told_is_bounded() {
        let mut strangers = Strangers::default();
        let mut told = 0;
        for second in 0..3000 {
            let news = note(&mut strangers, 1, second);
            assert_eq!(strangers.forget(address(1)), news);
            told += u32::from(news == Some(true));
        }
        assert!((TOLD_MAX..TOLD_MAX + 101).contains(&told), "{told}");
    }
}
