//! A bit set over the alive members of one table. It records the *holders*: the members that are known to have
//! something, such as the same table or an event.
//!
//! A *fingerprint* is the hash of a table. Nodes with equal fingerprints have the same list of alive members, so an
//! index means the same member on both. That does not hold across fingerprints, so any change clears the set.
//!
//! A client that waits for the set to become complete adds a *request*, which asks all nodes to exchange their sets
//! more often. It travels with the set, as a `Wish`.

use std::time::Duration;

use crate::time::Instant;
use crate::wire;
use crate::wire::{Centiseconds, HOLDER_BYTES_MAX, HolderMap, HolderPlaces, Holders, Wish};

/// The maximum duration of a request for faster exchanges. A client that waits for longer renews it.
const REQUEST_MAX: Duration = Duration::from_secs(60);
/// Received requests shorter than this are ignored, so that forwarding ends.
const REQUEST_MIN: Duration = Duration::from_secs(1);
/// Bounds of the requested message interval.
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// The error for a received set that contradicts the table it refers to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Implausible;

/// The members known to hold something, and any request to complete the set quickly.
#[derive(Clone, Debug, Default)]
pub struct HolderSet {
    /// The fingerprint of the table that the indices refer to.
    table: u64,
    /// The number of bits.
    members: usize,
    /// The number of set bits.
    held: usize,
    bits: Vec<u64>,
    request: Option<Request>,
}

/// A request for faster exchanges.
#[derive(Clone, Copy, Debug)]
struct Request {
    until: Instant,
    pause: Duration,
}

impl HolderSet {
    /// Whether the bits are about the table with this fingerprint. Before `begin`, they are about none.
    #[must_use]
    pub fn is_about(&self, table: u64) -> bool {
        self.members > 0 && self.table == table
    }

    /// Clears the set for a table with `members` alive members, and adds this node's index `own`, if given.
    pub fn begin(&mut self, table: u64, members: usize, own: Option<usize>) {
        self.table = table;
        self.members = members;
        self.held = 0;
        self.bits.clear();
        self.bits.resize(members.div_ceil(64), 0);
        own.into_iter().for_each(|own| self.insert(own));
    }

    /// Adds the member at `index`.
    pub fn insert(&mut self, index: usize) {
        if index < self.members && !self.contains(index) {
            self.bits[index / 64] |= 1 << (index % 64);
            self.held += 1;
        }
    }

    /// Whether the set contains the member at `index`.
    #[must_use]
    pub fn contains(&self, index: usize) -> bool {
        let word = self.bits.get(index / 64);
        word.is_some_and(|word| word >> (index % 64) & 1 == 1)
    }

    /// The indices in the set, in order.
    pub fn indices(&self) -> impl Iterator<Item = usize> + '_ {
        indices_of(self.bits.iter().copied())
    }

    /// The number of members in the set.
    #[must_use]
    pub fn held(&self) -> usize {
        self.held
    }

    /// The number of members outside the set.
    #[must_use]
    pub fn missing(&self) -> usize {
        self.members - self.held
    }

    /// Whether the set contains every member.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.held == self.members
    }

    /// Merges the set of a node with the same table.
    ///
    /// # Errors
    /// The set does not fit that table. Nothing is merged.
    pub fn merge(&mut self, received: &Holders) -> Result<(), Implausible> {
        let map = match received {
            Holders::Omitted => return Ok(()),
            Holders::All if self.is_complete() => return Ok(()),
            Holders::All => {
                (0..self.members).for_each(|index| self.insert(index));
                return Ok(());
            }
            Holders::Some(map) => map,
        };
        let received = self.decode(map)?;
        self.held = 0;
        for (word, received) in self.bits.iter_mut().zip(received) {
            *word |= received;
            self.held += word.count_ones() as usize;
        }
        Ok(())
    }

    /// Whether this set has more members than that of a node with the same table.
    #[must_use]
    pub fn is_larger_than(&self, received: &HolderMap) -> bool {
        self.decode(received)
            .is_ok_and(|bits| self.held > indices_of(bits.into_iter()).count())
    }

    /// The bits of the holders in `map`.
    fn decode(&self, map: &HolderMap) -> Result<Vec<u64>, Implausible> {
        if map.members as usize != self.members {
            return Err(Implausible);
        }
        let mut bits = self.decode_places(&map.places)?;
        if let HolderPlaces::Missing(_) = map.places {
            bits.iter_mut().for_each(|word| *word = !*word);
            self.trim(&mut bits);
        }
        Ok(bits)
    }

    /// The bits of the members that `places` names. For `Missing`, those are the members that are not holders.
    fn decode_places(&self, places: &HolderPlaces) -> Result<Vec<u64>, Implausible> {
        let mut bits = vec![0; self.bits.len()];
        match places {
            HolderPlaces::Map(bytes) => {
                if bytes.len() != self.members.div_ceil(8) {
                    return Err(Implausible);
                }
                for (index, &byte) in bytes.iter().enumerate() {
                    bits[index / 8] |= u64::from(byte) << (index % 8 * 8);
                }
                // No bit may be set beyond the last member.
                let before = bits.clone();
                self.trim(&mut bits);
                if bits != before {
                    return Err(Implausible);
                }
            }
            HolderPlaces::Held(gaps) | HolderPlaces::Missing(gaps) => {
                let mut next = 0_usize;
                for &gap in gaps.iter() {
                    let index = next.saturating_add(gap as usize);
                    if index >= self.members {
                        return Err(Implausible);
                    }
                    bits[index / 64] |= 1 << (index % 64);
                    next = index + 1;
                }
            }
        }
        Ok(bits)
    }

    /// Clears the bits beyond the last member.
    fn trim(&self, bits: &mut [u64]) {
        if let (Some(last), used @ 1..) = (bits.last_mut(), self.members % 64) {
            *last &= (1 << used) - 1;
        }
    }

    /// Encodes the set in at most `room` bytes, or omits it if it does not fit.
    #[must_use]
    pub fn encode(&self, now: Instant, room: usize) -> Holders {
        if self.is_complete() {
            return Holders::All;
        }
        let missing = self.missing();
        // A list of the holders, or of the missing members, takes about a byte per entry. It is used if it is no
        // longer than the bitmap, and within the wire format's limit.
        let uses_list = self.held.min(missing) <= HOLDER_BYTES_MAX.min(self.members / 8);
        let places = match uses_list {
            true if missing < self.held => HolderPlaces::Missing(self.gaps(false).into()),
            true => HolderPlaces::Held(self.gaps(true).into()),
            false if self.members.div_ceil(8) <= HOLDER_BYTES_MAX => self.bitmap(),
            false => return Holders::Omitted,
        };
        let holders = Holders::Some(HolderMap {
            members: u32::try_from(self.members).unwrap_or(u32::MAX),
            wish: self.encode_request(now),
            places,
        });
        if wire::holder_bytes(&holders) > room {
            return Holders::Omitted;
        }
        holders
    }

    fn bitmap(&self) -> HolderPlaces {
        let bytes = self.bits.iter().flat_map(|word| word.to_le_bytes());
        let bytes: Vec<u8> = bytes.take(self.members.div_ceil(8)).collect();
        HolderPlaces::Map(bytes.into())
    }

    /// The indices whose bit equals `set`, each as the number of indices skipped before it: 2, 3, 7 become 2, 0, 3.
    fn gaps(&self, set: bool) -> Vec<u32> {
        let mut next = 0;
        let sought = self.bits.iter().map(|&word| if set { word } else { !word });
        let places = indices_of(sought).take_while(|&index| index < self.members);
        let gap = |index| {
            let gap = index - next;
            next = index + 1;
            gap as u32 // fewer members than `MEMBERS_MAX`
        };
        places.map(gap).collect()
    }

    /// Requests an exchange every `pause` for the time `length`. If a request is active, the later end and the shorter
    /// pause apply.
    pub fn request(&mut self, now: Instant, length: Duration, pause: Duration) {
        let until = now + length;
        let pause = pause.clamp(PAUSE_MIN, PAUSE_MAX);
        self.request = Some(match self.request.filter(|held| held.until > now) {
            Some(held) => Request {
                until: held.until.max(until),
                pause: held.pause.min(pause),
            },
            None => Request { until, pause },
        });
    }

    /// Adopts a peer's request. Requests are forwarded with three quarters of their remaining time,
    /// so they end regardless of loops and latency.
    pub fn adopt_request(&mut self, now: Instant, received: Wish) {
        let (Some(left), Some(pause)) = (received.left.duration(), received.pause.duration())
        else {
            return;
        };
        let left = left.min(REQUEST_MAX) * 3 / 4;
        if left >= REQUEST_MIN {
            self.request(now, left, pause);
        }
    }

    fn encode_request(&self, now: Instant) -> Wish {
        match self.request {
            Some(request) if request.until > now => Wish {
                left: Centiseconds::from_duration(request.until.since(now).min(REQUEST_MAX)),
                pause: Centiseconds::from_duration(request.pause),
            },
            _ => Wish::NONE,
        }
    }

    /// The requested interval, while a request is active and the set is incomplete.
    #[must_use]
    pub fn wanted(&self, now: Instant) -> Option<Duration> {
        let request = self.request.filter(|request| request.until > now)?;
        (!self.is_complete()).then_some(request.pause)
    }
}

/// The indices of the set bits in `words`, in order.
fn indices_of(words: impl Iterator<Item = u64>) -> impl Iterator<Item = usize> {
    words.enumerate().flat_map(|(number, mut word)| {
        std::iter::from_fn(move || {
            let bit = word.trailing_zeros() as usize;
            // This clears the lowest set bit. An empty word has 64 trailing zeros, which ends the iteration.
            word &= word.saturating_sub(1);
            (bit < 64).then_some(64 * number + bit)
        })
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const NOW: Instant = Instant::from_nanos(1_000_000_000);
    const SECOND: Duration = Duration::from_secs(1);

    fn agreement(members: usize, held: impl IntoIterator<Item = usize>) -> HolderSet {
        let mut agreement = HolderSet::default();
        agreement.begin(1, members, Some(0));
        held.into_iter().for_each(|index| agreement.insert(index));
        agreement
    }

    fn map(members: u32, places: HolderPlaces) -> Holders {
        Holders::Some(HolderMap {
            members,
            wish: Wish::NONE,
            places,
        })
    }

    proptest! {
        #[test]
        fn every_encoding_round_trips(
            members in 1..400_usize,
            draws in prop::collection::vec(0..400_usize, 0..400),
            mostly: bool,
        ) {
            let drawn = |index: &usize| draws.contains(index) != mostly;
            let held = (0..members).filter(|index| *index == 0 || drawn(index));
            let held: Vec<usize> = held.collect();
            let received = agreement(members, held.iter().copied()).encode(NOW, 1300);
            let mut other = agreement(members, [members - 1]);
            prop_assert_eq!(other.merge(&received), Ok(()));
            for index in 0..members {
                let expected = held.contains(&index) || index == members - 1;
                prop_assert_eq!(other.contains(index), expected);
            }
            let expected = (0..members).filter(|&index| other.contains(index)).count();
            prop_assert_eq!(other.held(), expected);
        }
    }

    #[test]
    fn any_other_fingerprint_empties_the_bits() {
        let mut agreement = agreement(3, [1, 2]);
        assert!(agreement.is_complete());
        assert!(agreement.is_about(1) && !agreement.is_about(2));
        agreement.begin(2, 3, Some(1));
        assert_eq!((agreement.held(), agreement.contains(1)), (1, true));
    }

    #[test]
    fn hostile_bits_are_refused_as_a_whole() {
        let mut held = agreement(10, []);
        let gaps = |gaps: Vec<u32>| HolderPlaces::Held(gaps.into());
        for received in [
            map(9, gaps(vec![1])),
            map(11, gaps(vec![1])),
            map(u32::MAX, gaps(vec![1])),
            map(10, gaps(vec![1, 8])),
            map(10, gaps(vec![u32::MAX, u32::MAX])),
            map(10, HolderPlaces::Missing(vec![10].into())),
            map(10, HolderPlaces::Map(vec![0xff].into())),
            map(10, HolderPlaces::Map(vec![0xff, 0x03, 0].into())),
            map(10, HolderPlaces::Map(vec![0xff, 0x04].into())),
        ] {
            assert_eq!(held.merge(&received), Err(Implausible), "{received:?}");
            assert_eq!(held.held(), 1, "{received:?}");
        }
        let good = map(10, HolderPlaces::Map(vec![0xff, 0x03].into()));
        assert_eq!(held.merge(&good), Ok(()));
        assert!(held.is_complete());
    }

    #[test]
    fn the_shortest_encoding_is_used_if_it_fits() {
        let bytes = |held: usize| wire::holder_bytes(&agreement(1000, 0..held).encode(NOW, 1300));
        assert!(
            bytes(1) < 15 && bytes(999) < 15,
            "{}, {}",
            bytes(1),
            bytes(999)
        );
        assert!((125..140).contains(&bytes(500)), "{}", bytes(500));
        assert_eq!(agreement(1000, 0..1000).encode(NOW, 0), Holders::All);
        assert_eq!(agreement(1000, 0..500).encode(NOW, 100), Holders::Omitted);
        assert_eq!(
            agreement(50_000, 0..25_000).encode(NOW, 9999),
            Holders::Omitted
        );
        assert!(bytes(10) < 25, "{}", bytes(10));
    }

    /// The request bounces between two nodes with a latency of 100 ms.
    #[test]
    fn a_forwarded_request_expires() {
        let (mut one, mut other) = (agreement(2, []), agreement(2, []));
        one.request(NOW, 30 * SECOND, SECOND / 5);
        let mut now = NOW;
        while one.wanted(now).is_some() || other.wanted(now).is_some() {
            now = now + SECOND / 10;
            other.adopt_request(now, one.encode_request(now.before(SECOND / 10)));
            one.adopt_request(now, other.encode_request(now.before(SECOND / 10)));
            assert!(now.since(NOW) < 31 * SECOND);
        }
        assert!(now.since(NOW) >= 30 * SECOND);
    }

    #[test]
    fn a_received_request_is_clamped() {
        let mut held = agreement(2, []);
        held.adopt_request(
            NOW,
            Wish {
                left: Centiseconds(u16::MAX),
                pause: Centiseconds(1),
            },
        );
        assert_eq!(held.wanted(NOW), None, "an unknown length");
        held.adopt_request(
            NOW,
            Wish {
                left: Centiseconds(65_000),
                pause: Centiseconds(0),
            },
        );
        assert_eq!(held.wanted(NOW), Some(PAUSE_MIN));
        assert_eq!(held.wanted(NOW + REQUEST_MAX), None);
    }
}
