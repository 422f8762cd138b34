//! The requests and retries of a sync that this node initiated.
//!
//! A *sync* repairs the differences between this node's member table and one peer's. An *attempt* at it consists of one
//! or more requests, and the reply to each may come in several *parts*. A *stream* is a TCP connection.

use std::time::Duration;

use crate::member::NameHash;
use crate::protocol::interface::effects::ExchangeId;
use crate::wire::{Ask, Cookie, Place, Salt};

/// The first two attempts use UDP, and two more use TCP.
const DATAGRAM_TRIES: u8 = 2;
const TRIES_MAX: u8 = 4;
/// The maximum number of requests per sync. A reply can cause another request, which a hostile peer
/// must not keep up.
const REQUESTS_MAX: u8 = 32;
/// The maximum number of datagrams accepted as one reply. It is twice what a responder sends.
pub const PARTS_MAX: usize = 8;

/// The transport of an attempt.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Path {
    Datagrams,
    /// One stream per request.
    Streams,
}

/// A request without a complete reply.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Open {
    /// Identifies the request. Its reply repeats this value.
    ask: Ask,
    /// The stream that carries the request, or `None` for UDP.
    stream: Option<ExchangeId>,
    /// A bit for each part of a UDP reply that has arrived.
    heard: u32,
}

/// A sync with one member. It ends after a bounded number of requests, whatever the member replies.
#[derive(Clone, Debug)]
pub struct Session {
    pub member: NameHash,
    /// The salt of the hashes by which the two sides identify their records.
    pub salt: Salt,
    /// The cookie that the member issued. Echoing it proves that this node's source address is not forged.
    pub cookie: Option<Cookie>,
    /// The number of transferred records that changed one of the two tables.
    pub moved: usize,
    /// The number of records sent, which bounds how many the member can claim to have merged.
    pub sent: usize,
    /// How many more times the sync may be repeated for having moved many records.
    pub follow_ups: u8,
    /// The number of the current attempt, from 0. A sync that starts over TCP skips the UDP attempts.
    tries: u8,
    requests: u8,
    open: Vec<Open>,
}

impl Session {
    #[must_use]
    pub fn new(member: NameHash, salt: Salt, path: Path, follow_ups: u8) -> Self {
        Session {
            member,
            salt,
            cookie: None,
            moved: 0,
            sent: 0,
            follow_ups,
            tries: match path {
                Path::Datagrams => 0,
                Path::Streams => DATAGRAM_TRIES,
            },
            requests: 0,
            open: Vec::new(),
        }
    }

    /// The transport of the current attempt.
    #[must_use]
    pub fn path(&self) -> Path {
        if self.tries < DATAGRAM_TRIES {
            Path::Datagrams
        } else {
            Path::Streams
        }
    }

    /// Drops the open requests and starts the next attempt. Returns `false` if none is left.
    pub fn try_again(&mut self) -> bool {
        self.tries += 1;
        self.open.clear();
        self.tries < TRIES_MAX
    }

    /// Drops the open requests and switches to TCP, or starts the next attempt if TCP is already in
    /// use. Returns `false` if no attempt is left.
    pub fn use_streams(&mut self) -> bool {
        self.tries = match self.path() {
            Path::Datagrams => DATAGRAM_TRIES,
            Path::Streams => self.tries + 1,
        };
        self.open.clear();
        self.tries < TRIES_MAX
    }

    /// Drops the open requests in order to repeat the attempt with a new cookie. This does not use up an attempt.
    pub fn start_over(&mut self) {
        self.open.clear();
    }

    /// Records a request. Returns `false` if it exceeds the limit.
    pub fn ask(&mut self, ask: Ask, stream: Option<ExchangeId>) -> bool {
        self.requests += 1;
        self.open.push(Open {
            ask,
            stream,
            heard: 0,
        });
        self.requests <= REQUESTS_MAX
    }

    /// Records that part `place.part` (from 0) of `place.of` has arrived in reply to `ask`. Returns whether it was
    /// expected and is no duplicate.
    pub fn answered(&mut self, ask: Ask, place: Place) -> bool {
        let Some(at) = self.open.iter().position(|open| open.ask == ask) else {
            return false;
        };
        let open = &mut self.open[at];
        // A stream delivers the parts in order. Datagrams can be reordered or duplicated, so they are counted.
        if open.stream.is_some() {
            if place.is_last() {
                self.open.remove(at);
            }
            return true;
        }

        let parts_max = u32::try_from(PARTS_MAX).unwrap_or(u32::MAX);
        if place.of == 0 || place.of > parts_max || place.part >= place.of {
            return false;
        }

        let fresh = open.heard & (1 << place.part) == 0;
        open.heard |= 1 << place.part;
        if open.heard.count_ones() >= place.of {
            self.open.remove(at);
        }
        fresh
    }

    /// Whether `stream` carries an open request.
    #[must_use]
    pub fn awaits(&self, stream: ExchangeId) -> bool {
        self.open.iter().any(|open| open.stream == Some(stream))
    }

    /// Whether every request has been answered.
    #[must_use]
    pub fn is_done(&self) -> bool {
        self.open.is_empty()
    }

    /// The reply timeout on the current transport.
    #[must_use]
    pub fn patience(&self, round_trip: Option<Duration>) -> Duration {
        /// The minimum UDP timeout, and its length in round trips. The wait includes the time in which the peer hashes
        /// its table.
        const DATAGRAMS: Duration = Duration::from_millis(60);
        const ROUND_TRIPS: u32 = 8;
        /// The idle timeout of a stream.
        const STREAM: Duration = Duration::from_secs(2);
        match self.path() {
            Path::Datagrams => DATAGRAMS.max(ROUND_TRIPS * round_trip.unwrap_or_default()),
            Path::Streams => STREAM,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn session(path: Path) -> Session {
        Session::new(NameHash::MIN, Salt(1), path, 0)
    }

    const fn part(part: u32, of: u32) -> Place {
        Place { part, of }
    }

    use Path::{Datagrams, Streams};

    #[test]
    fn two_tries_by_datagram_then_two_by_stream() {
        let mut exchange = session(Datagrams);
        let mut paths = vec![exchange.path()];
        while exchange.try_again() {
            paths.push(exchange.path());
        }
        assert_eq!(paths, [Datagrams, Datagrams, Streams, Streams]);
        let mut exchange = session(Datagrams);
        assert!(exchange.use_streams() && exchange.path() == Streams);
        assert!(exchange.try_again() && !exchange.try_again());
        assert!(session(Streams).use_streams());
    }

    #[test]
    fn parts_count_once_in_any_order() {
        let mut exchange = session(Datagrams);
        assert!(exchange.ask(Ask(7), None));
        assert!(!exchange.answered(Ask(8), Place::ONLY));
        assert!(exchange.answered(Ask(7), part(2, 3)));
        assert!(!exchange.answered(Ask(7), part(2, 3)), "again");
        assert!(exchange.answered(Ask(7), part(0, 3)) && !exchange.is_done());
        assert!(exchange.answered(Ask(7), part(1, 3)) && exchange.is_done());
    }

    #[test]
    fn invalid_part_numbers_are_refused() {
        let mut exchange = session(Datagrams);
        exchange.ask(Ask(7), None);
        for (number, of) in [(0, 0), (3, 3), (0, 9), (u32::MAX, u32::MAX)] {
            assert!(
                !exchange.answered(Ask(7), part(number, of)),
                "{number} of {of}"
            );
        }
        assert!(!exchange.is_done());
        let mut exchange = session(Streams);
        exchange.ask(Ask(7), Some(ExchangeId(1)));
        assert!(exchange.answered(Ask(7), part(0, u32::MAX)) && exchange.awaits(ExchangeId(1)));
        assert!(exchange.answered(Ask(7), part(u32::MAX, 0)) && exchange.is_done());
    }

    #[test]
    fn a_peer_cannot_make_it_ask_for_ever() {
        let mut exchange = session(Streams);
        let asked = (0..1000)
            .take_while(|&n| exchange.ask(Ask(n), None))
            .count();
        assert_eq!(asked, usize::from(REQUESTS_MAX));
    }
}
