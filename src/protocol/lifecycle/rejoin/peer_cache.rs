//! The addresses of former members that the table no longer lists.
//!
//! A *stored* peer is shown to readers as dead until its retention ends. A *hidden* peer is kept only so that its
//! address can be probed. The [parent module](super) defines these terms.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::member::{NameHash, NodeId, NodeName, Remembered};
use crate::time::Instant;

/// The maximum number of hidden peers. The most recently seen stay.
pub const ADDRESSES_MAX: usize = 256;
/// The silence after which an address is probed less often.
const SLOW_PROBES_AFTER: Duration = Duration::from_secs(600);
/// The probe interval for such an address.
const SILENT_PAUSE: Duration = Duration::from_secs(30);
/// The pause before an address that has replied is probed again. The reply leads to a join, which may be refused.
const ANSWERED_PAUSE: Duration = Duration::from_secs(5);

#[derive(Clone, Debug)]
struct CachedPeer {
    member: Remembered,
    /// The time to which the silence in `member` refers.
    noted_at: Instant,
    /// The time since which this run has had no reply from the address.
    silent_since: Instant,
    /// The earliest time of the next probe.
    due: Instant,
    /// Whether the member is forgotten although this run has no tombstone for it: an earlier run forgot it, or it
    /// was ephemeral and has expired.
    was_forgotten: bool,
    /// Whether its node id has been active under another name.
    was_renamed: bool,
}

/// The cached peers by name hash.
#[derive(Clone, Debug, Default)]
pub struct PeerCache {
    peers: BTreeMap<NameHash, CachedPeer>,
    /// Counts the changes that readers can see.
    revision: u64,
    /// Whether a stored peer has been active since the last one was added.
    has_met_stored: bool,
}

impl PeerCache {
    /// Adds `member` to the cache.
    pub fn remember(&mut self, member: Remembered, now: Instant) {
        if member.stored {
            self.revision += 1;
            self.has_met_stored = false;
        }

        let cached = CachedPeer {
            noted_at: now,
            silent_since: now,
            due: now,
            was_forgotten: false,
            was_renamed: false,
            member,
        };
        self.peers.insert(cached.member.name.hash(), cached);
    }

    /// Adds a member that an earlier run has forgotten.
    pub fn remember_forgotten(&mut self, member: Remembered, now: Instant) {
        let name = member.name.hash();
        self.remember(member, now);
        self.forget(name);
    }

    /// Hides `member` and marks it as forgotten. It is still probed, in case it was only cut off.
    pub fn forget(&mut self, member: NameHash) {
        if let Some(cached) = self.peers.get_mut(&member) {
            self.revision += u64::from(cached.hide());
            cached.was_forgotten = true;
        }
    }

    /// Hides `member`, which runs under another name now. Unlike with a forgotten member, a reply from any process
    /// that has the former name still leads to a join.
    pub fn note_renamed(&mut self, member: NameHash) {
        if let Some(cached) = self.peers.get_mut(&member) {
            self.revision += u64::from(cached.hide());
            cached.was_renamed = true;
        }
    }

    pub fn was_renamed(&self, member: NameHash) -> bool {
        self.peers
            .get(&member)
            .is_some_and(|cached| cached.was_renamed)
    }

    /// The former names of the renamed peers.
    pub fn renamed(&self) -> Vec<NodeName> {
        let renamed = self.peers.values().filter(|cached| cached.was_renamed);
        renamed.map(|cached| cached.member.name.clone()).collect()
    }

    /// Whether a stored peer has `node_id`.
    pub fn has_stored(&self, node_id: NodeId) -> bool {
        let mut peers = self.peers.values().map(|cached| &cached.member);
        peers.any(|peer| peer.stored && peer.node_id == node_id)
    }

    pub fn was_forgotten(&self, member: NameHash) -> bool {
        self.peers
            .get(&member)
            .is_some_and(|cached| cached.was_forgotten)
    }

    /// Records whether any stored peer is active again.
    pub fn note_active(&mut self, is_active: impl Fn(NameHash) -> bool) {
        self.has_met_stored |= self
            .peers
            .iter()
            .any(|(&member, cached)| cached.member.stored && is_active(member));
    }

    /// Whether a stored peer has been active since the last one was added.
    #[must_use]
    pub fn has_met_stored(&self) -> bool {
        self.has_met_stored
    }

    /// Drops peers that the table replaces, and hides those silent for `retention`. Returns the number
    /// of hidden peers dropped because of the limit.
    ///
    /// `is_replaced` gets each peer's name hash, and whether it is stored.
    pub fn prune(
        &mut self,
        now: Instant,
        retention: Duration,
        is_replaced: impl Fn(NameHash, bool) -> bool,
    ) -> usize {
        self.peers.retain(|&member, cached| {
            let has_expired = cached.was_forgotten && cached.silence(now) >= retention;
            !has_expired && !is_replaced(member, cached.member.stored)
        });

        let mut hidden = Vec::new();
        for (&member, cached) in &mut self.peers {
            let silence = cached.silence(now);
            if silence >= retention && cached.hide() {
                self.revision += 1;
            }
            if !cached.member.stored {
                hidden.push((silence, member));
            }
        }

        hidden.sort_unstable();
        let surplus = hidden.split_off(hidden.len().min(ADDRESSES_MAX));
        for (_, member) in &surplus {
            self.peers.remove(member);
        }
        surplus.len()
    }

    /// All peers as of `now`, ordered by name hash.
    pub fn iter(&self, now: Instant) -> impl Iterator<Item = (NameHash, Remembered)> + '_ {
        self.peers.iter().map(move |(&member, cached)| {
            let silence = cached.silence(now);
            let remembered = Remembered {
                silence,
                ..cached.member.clone()
            };
            (member, remembered)
        })
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.peers.is_empty()
    }

    /// Whether any stored peer was added less than `timeout` ago.
    #[must_use]
    pub fn is_expecting(&self, now: Instant, timeout: Duration) -> bool {
        self.peers
            .values()
            .any(|cached| cached.member.stored && now.since(cached.noted_at) < timeout)
    }

    /// The peers that may be probed at `now`, the most recently seen first.
    #[must_use]
    pub fn due(&self, now: Instant) -> Vec<NameHash> {
        let due = self.peers.iter().filter(|(_, cached)| cached.due <= now);
        let mut due: Vec<_> = due
            .map(|(&member, cached)| (cached.silence(now), member))
            .collect();
        due.sort_unstable();
        due.into_iter().map(|(_, member)| member).collect()
    }

    /// The last known state of `member`.
    #[must_use]
    pub fn get(&self, member: NameHash) -> Option<&Remembered> {
        self.peers.get(&member).map(|cached| &cached.member)
    }

    /// Records a probe of `member`.
    pub fn note_probed(&mut self, member: NameHash, now: Instant) {
        if let Some(cached) = self.peers.get_mut(&member)
            && now.since(cached.silent_since) >= SLOW_PROBES_AFTER
        {
            cached.due = now + SILENT_PAUSE;
        }
    }

    /// Records a reply from the address of `member`.
    pub fn note_answered(&mut self, member: NameHash, now: Instant) {
        if let Some(cached) = self.peers.get_mut(&member) {
            cached.silent_since = now;
            cached.due = now + ANSWERED_PAUSE;
        }
    }

    /// A counter of the changes visible to readers.
    #[must_use]
    pub fn revision(&self) -> u64 {
        self.revision
    }
}

impl CachedPeer {
    /// Hides the peer. Returns whether it was stored.
    fn hide(&mut self) -> bool {
        std::mem::take(&mut self.member.stored)
    }

    fn silence(&self, now: Instant) -> Duration {
        self.member.silence.saturating_add(now.since(self.noted_at))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::member::Generation;

    const HOUR: Duration = Duration::from_hours(1);

    fn member(n: u16, silence: Duration, stored: bool) -> Remembered {
        Remembered {
            name: format!("n{n}").parse().expect("valid"),
            address: ([127, 0, 0, 1], n).into(),
            node_id: NodeId(n.into()),
            generation: Generation(1),
            silence,
            stored,
        }
    }

    #[test]
    fn a_silent_address_is_probed_every_half_minute_after_ten_minutes() {
        let mut cache = PeerCache::default();
        let start = Instant::ORIGIN;
        cache.remember(member(1, HOUR, false), start);
        let hash = member(1, HOUR, false).name.hash();
        cache.note_probed(hash, start);
        assert_eq!(cache.due(start).len(), 1, "at a constant rate at first");

        let later = start + SLOW_PROBES_AFTER;
        cache.note_probed(hash, later);
        assert!(cache.due(later + SILENT_PAUSE / 2).is_empty());
        assert_eq!(cache.due(later + SILENT_PAUSE).len(), 1);

        cache.note_answered(hash, later);
        assert!(cache.due(later + ANSWERED_PAUSE / 2).is_empty());
        cache.note_probed(hash, later + ANSWERED_PAUSE);
        assert_eq!(cache.due(later + ANSWERED_PAUSE).len(), 1);
    }

    #[test]
    fn stored_peers_are_hidden_after_the_retention_and_hidden_peers_are_bounded() {
        let mut cache = PeerCache::default();
        let start = Instant::ORIGIN;
        for n in 0..300 {
            cache.remember(member(n, HOUR * u32::from(n % 30), true), start);
        }

        let revision = cache.revision();
        let stored =
            |cache: &PeerCache, now| cache.iter(now).filter(|(_, peer)| peer.stored).count();
        cache.prune(start, 24 * HOUR, |_, _| false);
        assert_eq!(
            (stored(&cache, start), cache.iter(start).count()),
            (240, 300)
        );
        assert_eq!(cache.revision(), revision + 60);

        let later = start + 24 * HOUR;
        let dropped = cache.prune(later, 24 * HOUR, |_, _| false);
        assert_eq!(dropped, 300 - ADDRESSES_MAX);
        assert_eq!(stored(&cache, later), 0);
        assert_eq!(cache.iter(later).count(), ADDRESSES_MAX);
        let oldest = cache.iter(later).map(|(_, peer)| peer.silence).max();
        assert!(oldest < Some(53 * HOUR), "{oldest:?}");
    }

    #[test]
    fn listed_members_leave_the_cache() {
        let mut cache = PeerCache::default();
        cache.remember(member(1, HOUR, true), Instant::ORIGIN);
        let hash = member(1, HOUR, true).name.hash();
        cache.prune(Instant::ORIGIN, 24 * HOUR, |member, _| member == hash);
        assert!(cache.is_empty());
        assert_eq!(cache.get(hash), None);
    }
}
