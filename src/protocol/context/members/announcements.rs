//! Announcements of large metadata that has not been fetched yet.
//!
//! Metadata that is too large for a datagram is gossiped as an *announcement*, which has only its digest and the
//! member's address. A *holder* is a member that has the metadata and can be asked for it. A *sweep* runs once per
//! probe period, and serves as this module's clock. *Anti-entropy*, the comparison of tables between members, later
//! finds any metadata that this module gives up on.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;

use crate::member::{Generation, NameHash, NodeId};
use crate::protocol::interface::effects::ExchangeId;
use crate::wire::MetadataDigest;

/// The maximum number of pending announcements. Anti-entropy finds the rest.
pub const WANTED_MAX: usize = 4096;
/// The maximum number of queued holders per announcement.
const SOURCES_MAX: usize = 4;
/// The number of holders to try before leaving the fetch to anti-entropy.
const ASKED_MAX: usize = 8;
/// A fetch is overdue at its second sweep. The first may come at once, so only the second shows that a whole period
/// has passed.
const OVERDUE_SWEEP: u32 = 2;

/// Identifies one process of a member, as `StatusClaim::process` returns it.
pub type ProcessKey = (Generation, NodeId);

/// The pending announcement of one member.
#[derive(Clone, Debug)]
struct Wanted {
    process: ProcessKey,
    digest: MetadataDigest,
    address: SocketAddr,
    /// The holder asked most recently, or the first to be asked.
    holder: NameHash,
    /// Holders not asked yet, in order of discovery.
    sources: VecDeque<NameHash>,
    /// Holders already asked. None is asked twice, until a sweep clears the list.
    asked: Vec<NameHash>,
    /// The stream of the fetch that is under way.
    running: Option<ExchangeId>,
    /// The number of sweeps for which the member's metadata has been outdated or missing.
    sweeps: u32,
    /// The value of `sweeps` when `take_retries` last returned the member.
    retried: u32,
}

impl Wanted {
    fn is_idle(&self) -> bool {
        self.running.is_none() && self.sources.is_empty()
    }

    fn add(&mut self, source: NameHash) {
        let known = self.sources.contains(&source) || self.asked.contains(&source);
        if !known && self.sources.len() < SOURCES_MAX && self.asked.len() < ASKED_MAX {
            self.sources.push_back(source);
        }
    }
}

/// At most one announcement per member, fetched from one holder at a time.
#[derive(Clone, Debug, Default)]
pub struct Announcements {
    wanted: BTreeMap<NameHash, Wanted>,
}

impl Announcements {
    /// The number of pending announcements.
    #[must_use]
    pub fn len(&self) -> usize {
        self.wanted.len()
    }

    /// Whether there is no room for an announcement of `member`.
    #[must_use]
    pub fn is_full_for(&self, member: NameHash) -> bool {
        self.wanted.len() >= WANTED_MAX && !self.wanted.contains_key(&member)
    }

    /// Whether no fetch is running or ready to start.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.wanted.values().all(Wanted::is_idle)
    }

    /// Records that `source` holds the announced metadata of `member`, whose address is `address`. Returns whether
    /// this is a new pending announcement: the member's first, or one that replaces an older one.
    pub fn announced(
        &mut self,
        member: NameHash,
        process: ProcessKey,
        digest: MetadataDigest,
        (address, source): (SocketAddr, NameHash),
    ) -> bool {
        if let Some(wanted) = self.wanted.get_mut(&member) {
            let held = (wanted.process, wanted.digest.version);
            let incoming = (process, digest.version);
            if incoming == held {
                wanted.add(source);
            }
            if incoming <= held {
                return false;
            }
        } else if self.is_full_for(member) {
            return false;
        }

        // A newer announcement inherits the running fetch and the age of the one that it replaces, so that frequent
        // changes neither start parallel fetches nor keep the metadata from becoming overdue.
        let held = self.wanted.get(&member);
        let (running, sweeps) = held.map_or((None, 0), |held| (held.running, held.sweeps));
        let wanted = Wanted {
            process,
            digest,
            address,
            holder: source,
            sources: VecDeque::from([source]),
            asked: Vec::new(),
            running,
            sweeps,
            retried: 0,
        };
        self.wanted.insert(member, wanted);
        true
    }

    /// Takes the next fetch to start: the member, the holder to ask, and the wanted process and digest.
    pub fn next(&mut self) -> Option<(NameHash, NameHash, ProcessKey, MetadataDigest)> {
        let waits = |(_, wanted): &(&NameHash, &mut Wanted)| {
            wanted.running.is_none() && !wanted.sources.is_empty()
        };
        let (&member, wanted) = self.wanted.iter_mut().find(waits)?;
        let source = wanted.sources.pop_front()?;
        wanted.asked.push(source);
        wanted.holder = source;
        Some((member, source, wanted.process, wanted.digest))
    }

    /// Records that `exchange` is fetching the metadata of `member`.
    pub fn started(&mut self, member: NameHash, exchange: ExchangeId) {
        if let Some(wanted) = self.wanted.get_mut(&member) {
            wanted.running = Some(exchange);
        }
    }

    /// Records the end of a fetch. The announcement stays for a while, since another holder may
    /// appear.
    pub fn ended(&mut self, member: NameHash, exchange: ExchangeId) {
        if let Some(wanted) = self.wanted.get_mut(&member)
            && wanted.running == Some(exchange)
        {
            wanted.running = None;
        }
    }

    /// Drops overdue announcements that have no holder left to ask. One that `is_needed` stays, and forgets whom it
    /// has asked, so that a holder that is announced again is also asked again. Returns the members whose fetch has
    /// just become overdue.
    pub fn sweep(&mut self, is_needed: impl Fn(NameHash, ProcessKey) -> bool) -> Vec<NameHash> {
        self.wanted.retain(|&member, wanted| {
            wanted.sweeps = wanted.sweeps.saturating_add(1);
            if !wanted.is_idle() || wanted.sweeps < OVERDUE_SWEEP {
                return true;
            }
            wanted.asked.clear();
            is_needed(member, wanted.process)
        });
        let overdue = self
            .wanted
            .iter()
            .filter(|(_, wanted)| wanted.sweeps == OVERDUE_SWEEP);
        overdue.map(|(&member, _)| member).collect()
    }

    /// Whether the metadata of `member` should have arrived by now.
    pub fn is_overdue(&self, member: NameHash) -> bool {
        self.wanted
            .get(&member)
            .is_some_and(|wanted| wanted.sweeps >= OVERDUE_SWEEP)
    }

    /// Takes the `count` overdue members that have waited longest for a retry.
    pub fn take_retries(&mut self, count: usize) -> Vec<NameHash> {
        let overdue = self
            .wanted
            .iter_mut()
            .filter(|(_, wanted)| wanted.sweeps >= OVERDUE_SWEEP);
        let mut overdue = Vec::from_iter(overdue);
        overdue.sort_by_key(|(_, wanted)| Reverse(wanted.sweeps - wanted.retried));
        let retry = |(&member, wanted): (&NameHash, &mut Wanted)| {
            wanted.retried = wanted.sweeps;
            member
        };
        overdue.into_iter().take(count).map(retry).collect()
    }

    /// The members with a pending announcement.
    pub fn members(&self) -> impl Iterator<Item = NameHash> {
        self.wanted.keys().copied()
    }

    /// Records that the table now has `version` of the metadata of `process`. Drops the announcement unless it is
    /// of something newer.
    pub fn held(&mut self, member: NameHash, process: ProcessKey, version: u32) {
        let settled =
            |wanted: &Wanted| (wanted.process, wanted.digest.version) <= (process, version);
        if self.wanted.get(&member).is_some_and(settled) {
            self.wanted.remove(&member);
        }
    }

    /// Drops the announcement of `member`.
    pub fn drop(&mut self, member: NameHash) {
        self.wanted.remove(&member);
    }

    /// The holder asked most recently, or the first to be asked.
    #[must_use]
    pub fn holder(&self, member: NameHash) -> Option<NameHash> {
        self.wanted.get(&member).map(|wanted| wanted.holder)
    }

    /// The announced process and digest of `member`.
    #[must_use]
    pub fn wanted(&self, member: NameHash) -> Option<(ProcessKey, MetadataDigest)> {
        let wanted = self.wanted.get(&member)?;
        Some((wanted.process, wanted.digest))
    }

    /// The announced address of `process` of `member`.
    #[must_use]
    pub fn address(&self, member: NameHash, process: ProcessKey) -> Option<SocketAddr> {
        let wanted = self.wanted.get(&member)?;
        (wanted.process == process).then_some(wanted.address)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn who(n: u64) -> NameHash {
        NameHash::from_wire(n.to_be_bytes())
    }

    fn process(generation: u64) -> ProcessKey {
        (Generation(generation), NodeId(1))
    }

    fn digest(version: u32) -> MetadataDigest {
        MetadataDigest {
            version,
            bytes: 1000,
            hash: u64::from(version),
        }
    }

    fn incoming(pulls: &mut Announcements, version: u32, source: u64) -> bool {
        let from = (([10, 0, 0, 1], 7480).into(), who(source));
        pulls.announced(who(1), process(1), digest(version), from)
    }

    #[test]
    fn one_holder_is_asked_at_a_time_and_the_next_when_it_fails() {
        let mut pulls = Announcements::default();
        assert!(incoming(&mut pulls, 3, 2));
        assert!(!incoming(&mut pulls, 3, 4), "known already");
        assert!(!incoming(&mut pulls, 2, 5), "older");
        let asked = |pulls: &mut Announcements| pulls.next().map(|(_, source, ..)| source);
        assert_eq!(asked(&mut pulls), Some(who(2)));
        pulls.started(who(1), ExchangeId(7));
        assert_eq!(asked(&mut pulls), None, "one at a time");
        pulls.ended(who(1), ExchangeId(6));
        assert_eq!(asked(&mut pulls), None, "another exchange ended");
        pulls.ended(who(1), ExchangeId(7));
        assert_eq!(asked(&mut pulls), Some(who(4)));
        pulls.started(who(1), ExchangeId(8));
        assert!(!pulls.is_idle());
        pulls.ended(who(1), ExchangeId(8));
        assert!(pulls.is_idle(), "nobody else has it");
        assert!(!incoming(&mut pulls, 3, 4), "no news");
        assert_eq!(asked(&mut pulls), None, "asked once");
        pulls.sweep(|_, _| false);
        incoming(&mut pulls, 3, 6);
        assert_eq!(asked(&mut pulls), Some(who(6)));
        for _ in 0..2 {
            pulls.sweep(|_, _| false);
        }
        assert!(pulls.wanted.is_empty(), "given up");
    }

    #[test]
    fn a_newer_version_replaces_what_is_awaited() {
        let mut pulls = Announcements::default();
        incoming(&mut pulls, 3, 2);
        pulls.next();
        pulls.started(who(1), ExchangeId(7));
        assert!(incoming(&mut pulls, 4, 5));
        pulls.held(who(1), process(1), 3);
        assert_eq!(pulls.wanted(who(1)), Some((process(1), digest(4))));
        pulls.ended(who(1), ExchangeId(7));
        assert_eq!(pulls.next().map(|(_, source, ..)| source), Some(who(5)));
        pulls.held(who(1), process(1), 4);
        assert!(pulls.wanted.is_empty());
    }

    #[test]
    fn pending_announcements_are_bounded() {
        let mut pulls = Announcements::default();
        let from = (([10, 0, 0, 1], 7480).into(), who(1));
        for n in 0..2 * WANTED_MAX as u64 {
            pulls.announced(who(n), process(1), digest(1), from);
        }
        assert_eq!(pulls.wanted.len(), WANTED_MAX);
        for source in 0..9 {
            let from = (([10, 0, 0, 1], 7480).into(), who(source));
            pulls.announced(who(1), process(1), digest(1), from);
        }
        assert_eq!(pulls.wanted[&who(1)].sources.len(), SOURCES_MAX);
    }
}
