//! Tracks sources whose frames are rejected because their key is wrong or missing.

use std::net::SocketAddr;
use std::time::{Duration, SystemTime};

use crate::member::KeyId;
use crate::time::{Instant, LeakyBucket};
use crate::util::sorted::SortedMap;
use crate::wire;
use crate::wire::DecodeError;

/// Maximum tracked addresses. The least recently seen is evicted. An unknown source is easy to forge, so it never
/// evicts an *expected* one: a member, or an address that this node has contacted.
const SOURCES_MAX: usize = 64;
/// An address expires after this much silence.
const EXPIRY: Duration = Duration::from_secs(600);

/// Consecutive failures before a source is reported. Fewer may be corrupt or forged frames.
const FRAMES_MIN: u64 = 3;
/// Burst size and refill interval for log lines, so that forged sources cannot flood the log.
const LOG_BURST: u32 = 64;
const LOG_INTERVAL: Duration = Duration::from_secs(30);

/// The reason a source's frames are rejected.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Strangeness {
    /// No installed key decrypts them.
    Key,
    /// They are unencrypted, but encryption is required.
    Plain,
    /// They are encrypted, but this node has no key.
    NoKey,
}

impl Strangeness {
    /// The name used in the HTTP API.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Strangeness::Key => "key",
            Strangeness::Plain => "plain",
            Strangeness::NoKey => "no-key",
        }
    }

    /// Classifies `error`; `None` if it is unrelated to encryption.
    pub(in crate::node) fn of(error: DecodeError, has_keys: bool) -> Option<Self> {
        match error {
            DecodeError::Sealed if has_keys => Some(Strangeness::Key),
            DecodeError::Sealed => Some(Strangeness::NoKey),
            DecodeError::Plain => Some(Strangeness::Plain),
            _ => None,
        }
    }
}

/// A source whose frames are rejected because of an encryption mismatch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Stranger {
    /// The reason for the latest rejection.
    pub strangeness: Strangeness,
    /// Number of rejected frames.
    pub frames: u64,
    /// Time of the first rejection.
    pub since: SystemTime,
    /// Time of the latest rejection.
    pub last: SystemTime,
    /// Whether the source is a member or was contacted by this node.
    pub(crate) expected: bool,
    /// Whether a warning was logged.
    logged: bool,
    /// The byte of the key's id that the latest rejected frame had in its header, if it was encrypted.
    key_byte: Option<u8>,
}

impl Stranger {
    fn has_expired(&self, now: SystemTime) -> bool {
        now.duration_since(self.last).unwrap_or_default() >= EXPIRY
    }
}

/// Recent rejections by source address.
#[derive(Debug, Default)]
pub(in crate::node) struct RejectedSources {
    all: SortedMap<SocketAddr, Stranger>,
    log_budget: LeakyBucket,
}

impl RejectedSources {
    /// Records a rejected frame. Returns `Some` only for the frame with which `from` reaches [`FRAMES_MIN`], and then
    /// says whether the log's budget allows a warning.
    pub(in crate::node) fn note(
        &mut self,
        (from, expected): (SocketAddr, bool),
        strangeness: Strangeness,
        now: SystemTime,
    ) -> Option<bool> {
        if !self.make_room(from, expected) {
            return None;
        }
        let stranger = self.all.get_or_insert_with(from, || Stranger {
            strangeness,
            frames: 0,
            since: now,
            last: now,
            expected,
            logged: false,
            key_byte: None,
        });
        stranger.expected |= expected;
        stranger.strangeness = strangeness;
        stranger.frames += 1;
        stranger.last = now;
        if stranger.frames != FRAMES_MIN {
            return None;
        }
        let logged = self.may_log(now);
        self.all.get_mut(&from)?.logged = logged;
        Some(logged)
    }

    /// Records the key with which `from` has encrypted its rejected `frame`.
    pub(in crate::node) fn note_key(&mut self, from: SocketAddr, frame: &[u8]) {
        if let Some(stranger) = self.all.get_mut(&from) {
            stranger.key_byte = wire::sealed_with(frame);
        }
    }

    /// The sources that encrypt with `key`, including those that are not reported yet. A frame has only
    /// one byte of its key's id, so one in 255 other keys matches too.
    pub(in crate::node) fn using(
        &self,
        key: KeyId,
        now: SystemTime,
    ) -> Vec<(SocketAddr, Stranger)> {
        let key_byte = Some(wire::key_byte(key));
        self.all
            .iter()
            .filter(|(_, stranger)| stranger.key_byte == key_byte && !stranger.has_expired(now))
            .map(|(&address, &stranger)| (address, stranger))
            .collect()
    }

    /// Makes room for `from` if necessary. Returns `false` if nothing can be evicted.
    fn make_room(&mut self, from: SocketAddr, expected: bool) -> bool {
        if self.all.len() < SOURCES_MAX || self.all.contains_key(&from) {
            return true;
        }
        let priority =
            |(_, stranger): &(&SocketAddr, &Stranger)| (stranger.expected, stranger.last);
        let Some((&address, least)) = self.all.iter().min_by_key(priority) else {
            return true;
        };
        let gives_way = expected || !least.expected;
        if gives_way {
            self.all.remove(&address);
        }
        gives_way
    }

    /// Takes one line from the log budget.
    fn may_log(&mut self, now: SystemTime) -> bool {
        let since_epoch = now.duration_since(SystemTime::UNIX_EPOCH);
        let now = Instant::ORIGIN + since_epoch.unwrap_or_default();
        // The bucket is measured in time: each line adds `LOG_INTERVAL`, and it drains as the clock advances.
        let capacity = LOG_INTERVAL * LOG_BURST;
        // A wall clock that steps back overfills the bucket, which would silence the log until the clock has caught up.
        self.log_budget.spill(now, capacity);
        self.log_budget.try_add(now, LOG_INTERVAL, capacity)
    }

    /// Clears `from`. If it had reached the reporting threshold, returns whether it was logged.
    pub(in crate::node) fn forget(&mut self, from: SocketAddr) -> Option<bool> {
        // This runs for every accepted datagram, and usually there is nothing to clear.
        if self.all.is_empty() {
            return None;
        }
        let stranger = self.all.remove(&from)?;
        (stranger.frames >= FRAMES_MIN).then_some(stranger.logged)
    }

    /// The currently reported sources, by address.
    pub(in crate::node) fn recent(
        &self,
        now: SystemTime,
    ) -> impl Iterator<Item = (SocketAddr, Stranger)> {
        let is_reported =
            move |stranger: &Stranger| stranger.frames >= FRAMES_MIN && !stranger.has_expired(now);
        let all = self
            .all
            .iter()
            .map(|(&address, &stranger)| (address, stranger));
        all.filter(move |(_, stranger)| is_reported(stranger))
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

    /// Records enough frames to reach the reporting threshold.
    fn note(strangers: &mut RejectedSources, port: u16, seconds: u64) -> Option<bool> {
        let mut note = || strangers.note((address(port), false), Strangeness::Key, at(seconds));
        assert_eq!((note(), note()), (None, None), "too early");
        note()
    }

    #[test]
    fn old_sources_are_evicted_and_expire() {
        let mut strangers = RejectedSources::default();
        for port in 0..100 {
            assert!(note(&mut strangers, port, port.into()).is_some());
        }
        assert_eq!(
            strangers.note((address(99), false), Strangeness::Plain, at(100)),
            None
        );
        let shown: Vec<_> = strangers.recent(at(100)).collect();
        assert_eq!(shown.len(), SOURCES_MAX);
        assert_eq!(shown[0].0, address(36));
        let (_, last) = shown[SOURCES_MAX - 1];
        assert_eq!((last.frames, last.strangeness), (4, Strangeness::Plain));
        assert!(strangers.forget(address(99)).is_some());
        assert_eq!(strangers.forget(address(99)), None);
        assert_eq!(strangers.recent(at(100)).count(), SOURCES_MAX - 1);
        assert_eq!(strangers.recent(at(10_000)).count(), 0);
    }

    /// A flood from many addresses must not hide a member with the wrong key.
    #[test]
    fn unknown_sources_do_not_evict_members() {
        let mut strangers = RejectedSources::default();
        let expected = (address(1), true);
        for _ in 0..FRAMES_MIN {
            strangers.note(expected, Strangeness::Key, at(0));
        }
        for port in 100..500 {
            note(&mut strangers, port, 100);
        }
        assert!(
            strangers
                .recent(at(100))
                .any(|(from, _)| from == address(1))
        );
        for port in 1000..1000 + SOURCES_MAX as u16 {
            strangers.note((address(port), true), Strangeness::Key, at(200));
        }
        assert_eq!(note(&mut strangers, 5000, 300), None, "all are expected");
        strangers.note((address(5001), true), Strangeness::Key, at(300));
        let shown = strangers.all.keys().copied().collect::<Vec<_>>();
        assert_eq!(shown.len(), SOURCES_MAX);
        assert!(shown.contains(&address(5001)) && !shown.contains(&address(1)));
    }

    #[test]
    fn occasional_corruption_is_not_reported() {
        let mut strangers = RejectedSources::default();
        for second in 0..100 {
            for _ in 1..FRAMES_MIN {
                let noted = strangers.note((address(1), false), Strangeness::Key, at(second));
                assert_eq!(noted, None);
            }
            assert_eq!(strangers.recent(at(second)).count(), 0);
            assert_eq!(strangers.forget(address(1)), None);
        }
        assert_eq!(note(&mut strangers, 1, 100), Some(true));
        assert_eq!(strangers.forget(address(1)), Some(true));
    }

    /// Forged frames alternate with a member's valid ones.
    #[test]
    fn logging_is_rate_limited() {
        let mut strangers = RejectedSources::default();
        let mut logged = 0;
        for second in 0..3000 {
            let news = note(&mut strangers, 1, second);
            assert_eq!(strangers.forget(address(1)), news);
            logged += u32::from(news == Some(true));
        }
        assert!((LOG_BURST..LOG_BURST + 101).contains(&logged), "{logged}");
    }
}
