//! Tracks the missing events and the peers to ask for them.
//!
//! A *series* is the events that one member, their *origin*, sent in one generation.
//!
//! The peers are asked one after another, in rounds. A peer *claims* events when it announces them
//! or reports being beyond them, and *denies* them when it answers a fetch without having them.
//! [`gaps`](super::gaps) decides from the denials when the events are lost.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use crate::member::{Delivery, EventRef, NameHash};
use crate::protocol::events::series::Series;
use crate::protocol::interface::effects::ExchangeId;
use crate::time::Instant;

/// Maximum queue entries.
pub const WANTED_MAX: usize = 4096;
/// Maximum peers per entry that are queued to be asked.
const SOURCES_MAX: usize = 4;
/// Maximum peers asked per round. In a large cluster, so many denials stand for those of all members.
pub const ASKED_MAX: usize = 32;
/// Pause between rounds.
const ROUND_PAUSE: Duration = Duration::from_secs(5);
/// Maximum denials recorded per entry.
const DENIALS_MAX: usize = 64;
/// Failed fetches, about one per round, after which the search stops waiting for a peer that claims
/// nothing.
const SILENT_FETCHES: u32 = 4;
/// Pause after a fetch that made no progress.
const PAUSE: Duration = Duration::from_millis(50);

/// Identifies a queue entry: the rest of an at-least-once series, or one at-most-once event.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct FetchKey {
    pub series: Series,
    /// The sequence number of the at-most-once event.
    pub single: Option<u64>,
}

impl FetchKey {
    /// The key under which `event` is fetched.
    #[must_use]
    pub fn of(event: &EventRef) -> Self {
        let single = event.delivery == Delivery::AtMostOnce;
        FetchKey {
            series: Series::of(event),
            single: single.then_some(event.sequence),
        }
    }

    /// The key under which the at-least-once events of `series` are fetched.
    #[must_use]
    pub fn of_series(series: Series) -> Self {
        FetchKey {
            series,
            single: None,
        }
    }

    /// The event, if the key is for a single at-most-once event.
    pub fn single_event(&self) -> Option<EventRef> {
        Some(EventRef {
            delivery: Delivery::AtMostOnce,
            ..self.series.event(self.single?)
        })
    }
}

/// The state of the search for the events of one [`FetchKey`].
#[derive(Clone, Debug)]
struct Wanted {
    /// The last sequence number wanted.
    upto: u64,
    /// The first sequence number of the latest request.
    requested_from: u64,
    not_before: Instant,
    /// The peers to ask next, in order.
    sources: VecDeque<NameHash>,
    /// The peers that were asked in this round.
    asked: Vec<NameHash>,
    /// The fetch in progress.
    running: Option<ExchangeId>,
    /// Whether a later event proves that these exist.
    certain: bool,
    /// The peers that lack the next event. The value is the first later event that the peer retains, or `None` if it
    /// has no later one.
    denials: BTreeMap<NameHash, Option<u64>>,
    /// The peers whose fetches fail while others deny.
    failing: BTreeMap<NameHash, Failing>,
}

/// A peer's consecutive failed fetches.
#[derive(Clone, Copy, Debug, Default)]
struct Failing {
    fetches: u32,
    /// Whether it has meanwhile given a sign of having the events.
    has_claimed: bool,
}

impl Wanted {
    /// Whether the entry is neither being fetched nor waiting for an earlier series.
    fn is_ready(&self, key: &FetchKey, blocked: impl Fn(Series) -> bool) -> bool {
        self.running.is_none() && (key.single.is_some() || !blocked(key.series))
    }
}

/// The outcome of a fetch for one entry.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FetchOutcome {
    /// Everything arrived.
    Complete,
    /// The fetch made progress, and the same peer may have more.
    Partial,
    /// The peer was unreachable or sent nothing usable.
    Failed,
    /// The peer is at its rate limit and is asked again shortly.
    Busy,
    /// The peer lacks the next event. It retains events only from this later sequence number on, or has no later one
    /// either (`None`).
    Denied(Option<u64>),
}

/// A summary of the denials for one entry.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Denials {
    /// The number of peers that denied having the next event.
    pub members: usize,
    /// The first event after the missing ones that any of them retains.
    pub first: Option<u64>,
    /// Whether the origin is among them.
    pub by_origin: bool,
}

/// The events waiting to be fetched.
#[derive(Clone, Debug, Default)]
pub struct FetchQueue {
    wanted: BTreeMap<FetchKey, Wanted>,
}

impl FetchQueue {
    /// Records that `source` has the events up to `upto`, to be fetched from `not_before` on.
    /// Returns false if the queue is full.
    pub fn want(
        &mut self,
        key: FetchKey,
        upto: u64,
        source: NameHash,
        not_before: Instant,
    ) -> bool {
        if !self.wanted.contains_key(&key) && self.wanted.len() >= WANTED_MAX {
            return false;
        }

        let wanted = self.wanted.entry(key).or_insert_with(|| Wanted {
            upto,
            requested_from: 0,
            not_before,
            sources: VecDeque::new(),
            asked: Vec::new(),
            running: None,
            certain: false,
            denials: BTreeMap::new(),
            failing: BTreeMap::new(),
        });

        if upto > wanted.upto {
            wanted.upto = upto;
            // A newer event has appeared, so the peers that were asked in vain may have caught up,
            // and can be asked again. A peer that retains only later events stays excluded: its
            // copies of the missing ones have expired.
            let denials = &wanted.denials;
            wanted
                .asked
                .retain(|member| matches!(denials.get(member), Some(Some(_))));
        }

        let known = wanted.sources.contains(&source) || wanted.asked.contains(&source);
        if !known && wanted.sources.len() < SOURCES_MAX {
            wanted.sources.push_back(source);
        }
        true
    }

    /// The last sequence number wanted.
    #[must_use]
    pub fn wanted(&self, key: &FetchKey) -> Option<u64> {
        self.wanted.get(key).map(|wanted| wanted.upto)
    }

    /// The first sequence number of the latest request.
    #[must_use]
    pub fn requested_from(&self, key: &FetchKey) -> Option<u64> {
        self.wanted.get(key).map(|wanted| wanted.requested_from)
    }

    /// Keeps the running entries and those for which `is_missing` is true.
    pub fn retain(&mut self, is_missing: impl Fn(&FetchKey, u64) -> bool) {
        self.wanted
            .retain(|key, wanted| wanted.running.is_some() || is_missing(key, wanted.upto));
    }

    /// Whether any event of `origin` is wanted.
    pub fn wants_from(&self, origin: NameHash) -> bool {
        let first = FetchKey::of_series(*Series::all_of(origin).start());
        self.wanted
            .range(first..)
            .next()
            .is_some_and(|(key, _)| key.series.origin == origin)
    }

    /// The number of entries.
    #[must_use]
    pub fn len(&self) -> usize {
        self.wanted.len()
    }

    /// Whether the queue is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.wanted.is_empty()
    }

    /// The time of the next fetch, ignoring `blocked` series.
    #[must_use]
    pub fn next_due(&self, blocked: impl Fn(Series) -> bool) -> Option<Instant> {
        let waiting = self
            .wanted
            .iter()
            .filter(|(key, wanted)| wanted.is_ready(key, &blocked));
        waiting.map(|(_, wanted)| wanted.not_before).min()
    }

    /// Chooses a peer and up to `max` due entries to request from it. `usable` says whether a peer
    /// can be asked, and `propose_peer` proposes one when none is known to have the events.
    pub fn take_due(
        &mut self,
        now: Instant,
        max: usize,
        blocked: impl Fn(Series) -> bool,
        usable: impl Fn(NameHash) -> bool,
        mut propose_peer: impl FnMut(&FetchKey, &[NameHash]) -> Option<NameHash>,
    ) -> Option<(NameHash, Vec<(FetchKey, u64)>)> {
        let mut source = None;
        let mut requested = Vec::new();
        let mut exhausted = Vec::new();
        for (&key, wanted) in &mut self.wanted {
            if !wanted.is_ready(&key, &blocked) || wanted.not_before > now || requested.len() >= max
            {
                continue;
            }

            wanted.sources.retain(|&member| usable(member));
            if wanted.sources.is_empty() && wanted.asked.len() < ASKED_MAX {
                let found = propose_peer(&key, &wanted.asked);
                wanted.sources.extend(found);
            }

            let Some(&first) = wanted.sources.front() else {
                exhausted.push(key);
                continue;
            };
            // The first due entry decides the peer. The others join the request if they would ask it too.
            let chosen = *source.get_or_insert(first);
            if wanted.sources.contains(&chosen) {
                requested.push((key, wanted.upto));
            }
        }

        for key in exhausted {
            self.end_round(&key, now);
        }
        Some((source?, requested))
    }

    /// Ends a round in which no peer has supplied the events. Events that are known to exist are
    /// retried later. Events that a peer has only claimed are dropped from the queue.
    fn end_round(&mut self, key: &FetchKey, now: Instant) {
        let Some(wanted) = self.wanted.get_mut(key) else {
            return;
        };

        // A peer that has later events of the series proves that the missing ones were sent.
        let peer_retains_later_events = wanted.denials.values().any(Option::is_some);
        if wanted.certain || peer_retains_later_events {
            wanted.asked.clear();
            wanted.not_before = now + ROUND_PAUSE;
        } else {
            self.wanted.remove(key);
        }
    }

    /// Records that the wanted events certainly exist.
    pub fn mark_certain(&mut self, key: &FetchKey) {
        if let Some(wanted) = self.wanted.get_mut(key) {
            wanted.certain = true;
        }
    }

    /// Marks entries as requested from `source`, starting at the given sequence numbers.
    pub fn started(
        &mut self,
        requested: &[(FetchKey, u64)],
        source: NameHash,
        exchange: ExchangeId,
    ) {
        for (key, from) in requested {
            if let Some(wanted) = self.wanted.get_mut(key) {
                wanted.requested_from = *from;
                wanted.running = Some(exchange);
                wanted.sources.retain(|&member| member != source);
                wanted.asked.push(source);
            }
        }
    }

    /// The entries requested on `exchange`.
    #[must_use]
    pub fn running(&self, exchange: ExchangeId) -> Vec<FetchKey> {
        let running = self
            .wanted
            .iter()
            .filter(|(_, wanted)| wanted.running == Some(exchange));
        running.map(|(&key, _)| key).collect()
    }

    /// Records the outcome of a fetch. After a failure or a denial, returns the denials so far.
    pub fn ended(
        &mut self,
        key: &FetchKey,
        source: NameHash,
        outcome: FetchOutcome,
        now: Instant,
    ) -> Option<Denials> {
        let wanted = self.wanted.get_mut(key)?;
        wanted.running = None;
        // Only a peer's latest answer counts.
        wanted.denials.remove(&source);
        wanted.not_before = now + PAUSE;
        // A peer that was busy or sent only a part may still supply the events, so it can be asked
        // again in this round.
        if matches!(outcome, FetchOutcome::Partial | FetchOutcome::Busy) {
            wanted.asked.retain(|&member| member != source);
        }

        let mut failing = wanted.failing.remove(&source).unwrap_or_default();
        match outcome {
            FetchOutcome::Complete => {
                self.wanted.remove(key);
                return None;
            }
            FetchOutcome::Partial => {
                // The denials concerned an event that has now arrived or, in a blocked series, is no longer next.
                wanted.denials.clear();
                wanted.sources.push_front(source);
                wanted.not_before = now;
                return None;
            }
            FetchOutcome::Busy => {
                wanted.sources.push_back(source);
                return None;
            }
            // As long as no peer has answered, this node's own connections may be at fault. The
            // failures then say nothing about the peers, so none is counted against them.
            FetchOutcome::Failed if wanted.denials.is_empty() => wanted.failing.clear(),
            FetchOutcome::Failed => {
                failing.fetches = failing.fetches.saturating_add(1);
                if wanted.failing.len() < DENIALS_MAX {
                    wanted.failing.insert(source, failing);
                }
            }
            FetchOutcome::Denied(first) => {
                // The origin's denial is recorded beyond the limit, because the rules for a gap depend on it.
                if wanted.denials.len() < DENIALS_MAX || source == key.series.origin {
                    wanted.denials.insert(source, first);
                }
            }
        }

        Some(Denials {
            members: wanted.denials.len(),
            first: wanted.denials.values().copied().flatten().min(),
            by_origin: wanted.denials.contains_key(&key.series.origin),
        })
    }

    /// Keeps only the denials and failures of the peers that `counts` accepts.
    pub fn retain_peers(&mut self, key: &FetchKey, counts: impl Fn(NameHash) -> bool) {
        if let Some(wanted) = self.wanted.get_mut(key) {
            wanted.denials.retain(|&member, _| counts(member));
            wanted.failing.retain(|&member, _| counts(member));
        }
    }

    /// Records that `member` may have the wanted events, so that the search keeps waiting for it although its fetches
    /// fail. Does nothing unless they do.
    pub fn note_claim(&mut self, key: &FetchKey, member: NameHash) {
        if let Some(failing) = self
            .wanted
            .get_mut(key)
            .and_then(|wanted| wanted.failing.get_mut(&member))
        {
            failing.has_claimed = true;
        }
    }

    /// The number of *silent* peers: those whose fetches fail, and whose answer need not be awaited before the events
    /// are given up.
    ///
    /// If the events are past their retention period (`has_expired`), every failing peer is silent. Otherwise it
    /// must keep failing and claim nothing. The result is capped at the number of denials, so that events
    /// are never given up mainly on the strength of silence.
    pub fn count_silent(&self, key: &FetchKey, has_expired: bool) -> usize {
        let Some(wanted) = self.wanted.get(key) else {
            return 0;
        };

        let is_silent =
            |peer: &&Failing| has_expired || (peer.fetches >= SILENT_FETCHES && !peer.has_claimed);
        let silent = wanted.failing.values().filter(is_silent).count();
        silent.min(wanted.denials.len())
    }

    /// Clears the denials after the missing events were given up, because those peers may have the events that
    /// follow.
    pub fn clear_denials(&mut self, key: &FetchKey) {
        if let Some(wanted) = self.wanted.get_mut(key) {
            for (member, _) in std::mem::take(&mut wanted.denials) {
                wanted.asked.retain(|&asked| asked != member);
                if wanted.sources.len() < SOURCES_MAX {
                    wanted.sources.push_back(member);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::member::Generation;

    fn peer(n: u64) -> NameHash {
        NameHash::from_wire(n.to_be_bytes())
    }

    fn key(n: u64) -> FetchKey {
        FetchKey {
            series: Series::new(peer(n), Generation(1)),
            single: None,
        }
    }

    fn next_request(
        fetches: &mut FetchQueue,
        now: Instant,
    ) -> Option<(NameHash, Vec<(FetchKey, u64)>)> {
        fetches.take_due(now, 64, |_| false, |_| true, |_, _| None)
    }

    #[test]
    fn one_member_is_asked_for_all_that_it_has() {
        let mut fetches = FetchQueue::default();
        let now = Instant::ORIGIN;
        fetches.want(key(1), 5, peer(8), now);
        fetches.want(key(2), 6, peer(9), now);
        fetches.want(key(3), 7, peer(8), now);
        let (source, requested) = next_request(&mut fetches, now).expect("due");
        assert_eq!(
            (source, &requested[..]),
            (peer(8), &[(key(1), 5), (key(3), 7)][..])
        );
        fetches.started(&requested, source, ExchangeId(1));
        assert_eq!(fetches.running(ExchangeId(1)), [key(1), key(3)]);
        assert_eq!(
            next_request(&mut fetches, now),
            Some((peer(9), vec![(key(2), 6)]))
        );
        assert_eq!(
            fetches.ended(&key(1), peer(8), FetchOutcome::Complete, now),
            None
        );
        assert_eq!(fetches.wanted(&key(1)), None);
        fetches.ended(&key(3), peer(8), FetchOutcome::Partial, now);
        let (source, _) = next_request(&mut fetches, now).expect("goes on");
        assert_eq!(
            source,
            peer(9),
            "entries are served in the order of their keys"
        );
    }

    #[test]
    fn fetches_wait_until_due_and_skip_unusable_peers() {
        let mut fetches = FetchQueue::default();
        let now = Instant::ORIGIN + PAUSE;
        fetches.want(key(1), 5, peer(8), now + PAUSE);
        assert_eq!(
            (next_request(&mut fetches, now), fetches.next_due(|_| false)),
            (None, Some(now + PAUSE))
        );
        let later = now + PAUSE;
        let found = fetches.take_due(
            later,
            1,
            |_| false,
            |_| false,
            |_, asked| asked.is_empty().then_some(peer(7)),
        );
        assert_eq!(found, Some((peer(7), vec![(key(1), 5)])));
        fetches.started(&[(key(1), 5)], peer(7), ExchangeId(1));
        fetches.ended(&key(1), peer(7), FetchOutcome::Failed, later);
        assert_eq!(
            next_request(&mut fetches, later),
            None,
            "a pause follows a failed fetch"
        );
        assert_eq!(next_request(&mut fetches, later + PAUSE), None);
        assert!(fetches.is_empty(), "given up");
    }

    fn denied(fetches: &mut FetchQueue, n: u64, first: Option<u64>, now: Instant) -> Denials {
        fetches.want(key(1), 9, peer(n), now);
        fetches.started(&[(key(1), 1)], peer(n), ExchangeId(n));
        let denials = fetches.ended(&key(1), peer(n), FetchOutcome::Denied(first), now);
        denials.expect("wanted")
    }

    #[test]
    fn denials_accumulate() {
        let mut fetches = FetchQueue::default();
        let now = Instant::ORIGIN;
        denied(&mut fetches, 2, None, now);
        denied(&mut fetches, 3, Some(7), now);
        let denials = denied(&mut fetches, 1, Some(8), now + PAUSE);
        let expected = Denials {
            members: 3,
            first: Some(7),
            by_origin: true,
        };
        assert_eq!(denials, expected);
        fetches.clear_denials(&key(1));
        assert_eq!(denied(&mut fetches, 2, None, now).members, 1);
    }

    #[test]
    fn only_events_known_to_exist_get_another_round() {
        let mut fetches = FetchQueue::default();
        let now = Instant::ORIGIN;
        for (n, certain) in [(1, false), (2, true)] {
            fetches.want(key(n), 9, peer(8), now);
            if certain {
                fetches.mark_certain(&key(n));
            }
        }
        let (source, requested) = next_request(&mut fetches, now).expect("due");
        fetches.started(&requested, source, ExchangeId(1));
        for n in [1, 2] {
            fetches.ended(&key(n), source, FetchOutcome::Failed, now);
        }
        assert_eq!(next_request(&mut fetches, now + PAUSE), None);
        assert_eq!(
            (fetches.wanted(&key(1)), fetches.wanted(&key(2))),
            (None, Some(9))
        );
        assert_eq!(fetches.next_due(|_| false), Some(now + PAUSE + ROUND_PAUSE));
    }

    #[test]
    fn the_queue_is_bounded() {
        let mut fetches = FetchQueue::default();
        let wanted = (0..2 * WANTED_MAX as u64)
            .filter(|&n| fetches.want(key(n), 1, peer(1), Instant::ORIGIN));
        assert_eq!(wanted.count(), WANTED_MAX);
        for source in 0..9 {
            fetches.want(key(1), 1, peer(source), Instant::ORIGIN);
        }
        assert_eq!(fetches.wanted[&key(1)].sources.len(), SOURCES_MAX);
    }
}
