//! Connection limit and eviction policy.
//!
//! Slow or idle clients must not lock others out. A connection is therefore either *busy* or *waiting*. It is busy
//! while the agent answers its request, and is then never evicted. It is waiting while the next step is up to its
//! client: between requests, in the middle of a message, or after the client has hung up.
//!
//! When no slot is free, the connection that has waited longest is evicted, after a short grace period. It is taken
//! from the *source* (the client's address) with the most waiting connections, so a flood from one address evicts its
//! own first. A remote source may hold at most half of the slots. Beyond that it replaces its own connections, without
//! a grace period.
//!
//! Most slots are meant for blocking queries, which are cheap. A connection that is *incomplete*, because its client
//! has paused in the middle of a request or a response, holds buffers. Those have a lower limit of their own.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv6Addr};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, watch};
use tokio::time::{Instant, timeout};

use crate::telemetry::Metrics;
use crate::telemetry::counters::Refusal;

/// A remote source may hold one in this many slots.
const SHARE: usize = 2;
/// Maximum incomplete connections, which bounds the memory of their buffers. It is a ninth of the 5,184 default slots.
const INCOMPLETE_MAX: usize = 576;
/// Ample time for an evicted connection to close.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
/// The ticket of a connection that is not waiting.
const NONE: u64 = 0;

pub(crate) struct ConnectionSlots {
    total: usize,
    /// The minimum wait before a connection may be evicted.
    grace: Duration,
    free: Arc<Semaphore>,
    held: Mutex<Occupancy>,
    metrics: Arc<Metrics>,
}

#[derive(Default)]
struct Occupancy {
    /// The last ticket issued. A connection draws the next one whenever it begins to wait, so the lowest has waited
    /// longest.
    ticket: u64,
    sources: BTreeMap<IpAddr, Source>,
    /// The number of incomplete connections of all sources.
    incomplete: usize,
}

/// One source's connections, excluding evicted ones.
#[derive(Default)]
struct Source {
    count: usize,
    /// The waiting connections by ticket, each with the start of its wait.
    waiting: BTreeMap<u64, (Instant, Arc<ConnectionState>)>,
    /// The tickets of those among them that are incomplete.
    incomplete: BTreeSet<u64>,
}

/// A connection slot, released on drop.
pub(crate) struct Slot {
    state: Arc<ConnectionState>,
    _permit: OwnedSemaphorePermit,
}

/// Connection state shared by the socket, the middleware and [`ConnectionSlots`].
pub(crate) struct ConnectionState {
    slots: Arc<ConnectionSlots>,
    source: IpAddr,
    /// Whether a request is being answered. The connection still waits if its client pauses or hangs up meanwhile.
    is_busy: AtomicBool,
    /// Whether the client has closed its sending side.
    pub(super) has_hung_up: watch::Sender<bool>,
    /// The position in the waiting order, or `NONE`. Changed only under the lock in [`ConnectionSlots`].
    ticket: AtomicU64,
    /// Whether the connection was evicted or closed.
    is_gone: AtomicBool,
    /// Wakes the connection's task on eviction.
    eviction: Notify,
    /// The client's name according to its TLS certificate.
    principal: OnceLock<String>,
}

/// Marks a connection as busy until dropped.
pub(crate) struct Busy(Arc<ConnectionState>);

/// The result of trying to free a slot.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Room {
    /// A slot is free.
    Free,
    /// A connection was evicted.
    Evicted,
    /// No connection can be evicted until this time has passed.
    Later(Duration),
    /// The source is at its limit, and all its connections are busy.
    None,
}

impl ConnectionSlots {
    /// Creates `total` slots. Connections become evictable after waiting for `grace`.
    pub(crate) fn new(total: usize, grace: Duration, metrics: Arc<Metrics>) -> Arc<Self> {
        Arc::new(ConnectionSlots {
            total,
            grace,
            free: Arc::new(Semaphore::new(total)),
            held: Mutex::default(),
            metrics,
        })
    }

    /// Acquires a slot for `peer`, evicting another connection if necessary. Fails if its source
    /// is at its limit with busy connections.
    pub(crate) async fn admit(self: &Arc<Self>, peer: IpAddr) -> Option<Slot> {
        let source = source_of(peer);
        loop {
            let wait = match self.make_room(source) {
                Room::None => return None,
                // A free slot is acquired at once. That of an evicted connection is released when its task ends.
                Room::Free | Room::Evicted => CLOSE_TIMEOUT,
                Room::Later(time) => time,
            };
            let permit = Arc::clone(&self.free).acquire_owned();
            // The semaphore is never closed. After a timeout, reconsider what to evict.
            if let Ok(Ok(permit)) = timeout(wait, permit).await {
                return Some(self.register(source, permit));
            }
        }
    }

    /// Evicts a connection if that is needed to admit one from `source`.
    fn make_room(&self, source: IpAddr) -> Room {
        let mut held = self.lock();
        let count = held.sources.get(&source).map_or(0, |source| source.count);
        // A remote source that has its full share displaces only its own connections, so they get no grace period.
        if !source.is_loopback() && count >= self.share() {
            return if held.evict(source) {
                Room::Evicted
            } else {
                Room::None
            };
        }
        if self.free.available_permits() > 0 {
            return Room::Free;
        }
        let Some((since, source)) = held.most_waiting() else {
            // All connections are busy. One that begins to wait now becomes evictable after the grace period.
            return Room::Later(self.grace);
        };
        match self.grace.checked_sub(since.elapsed()) {
            Some(left) if !left.is_zero() => Room::Later(left),
            _ => {
                held.evict(source);
                Room::Evicted
            }
        }
    }

    fn register(self: &Arc<Self>, source: IpAddr, permit: OwnedSemaphorePermit) -> Slot {
        let state = Arc::new(ConnectionState {
            slots: Arc::clone(self),
            source,
            is_busy: AtomicBool::new(false),
            has_hung_up: watch::Sender::new(false),
            ticket: AtomicU64::new(NONE),
            is_gone: AtomicBool::new(false),
            eviction: Notify::new(),
            principal: OnceLock::new(),
        });
        let mut held = self.lock();
        held.sources.entry(source).or_default().count += 1;
        held.wait(&state);
        drop(held);
        Slot {
            state,
            _permit: permit,
        }
    }

    /// Maximum slots for a remote source.
    fn share(&self) -> usize {
        (self.total / SHARE).max(1)
    }

    fn lock(&self) -> MutexGuard<'_, Occupancy> {
        self.held.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Occupancy {
    /// Moves a connection to the back of the waiting order.
    fn wait(&mut self, state: &Arc<ConnectionState>) {
        self.stop_waiting(state);
        if state.is_gone() {
            return;
        }
        self.ticket += 1;
        state.ticket.store(self.ticket, Ordering::Relaxed);
        let source = self.sources.entry(state.source).or_default();
        let since = (Instant::now(), Arc::clone(state));
        source.waiting.insert(self.ticket, since);
    }

    fn stop_waiting(&mut self, state: &ConnectionState) {
        let ticket = state.ticket.swap(NONE, Ordering::Relaxed);
        if let Some(source) = self.sources.get_mut(&state.source) {
            source.waiting.remove(&ticket);
            self.incomplete -= usize::from(source.incomplete.remove(&ticket));
        }
    }

    /// Removes a connection from the counts.
    fn unregister(&mut self, state: &ConnectionState) {
        self.stop_waiting(state);
        if state.is_gone.swap(true, Ordering::AcqRel) {
            return;
        }
        if let Some(source) = self.sources.get_mut(&state.source) {
            source.count -= 1;
            if source.count == 0 {
                self.sources.remove(&state.source);
            }
        }
    }

    /// The source with the most waiting connections, and the start of its longest wait. Ties go to
    /// the longer wait.
    fn most_waiting(&self) -> Option<(Instant, IpAddr)> {
        let sources = self.sources.iter().filter_map(|(&address, source)| {
            let (&ticket, &(since, _)) = source.waiting.first_key_value()?;
            Some(((source.waiting.len(), Reverse(ticket)), (since, address)))
        });
        let most = sources.max_by_key(|&(rank, _)| rank);
        most.map(|(_, found)| found)
    }

    /// Evicts the longest-waiting connection of `source`. Returns `false` if none is waiting.
    fn evict(&mut self, source: IpAddr) -> bool {
        let waiting = self.sources.get(&source).map(|source| &source.waiting);
        let Some((_, (_, state))) = waiting.and_then(BTreeMap::first_key_value) else {
            return false;
        };
        self.close(&Arc::clone(state));
        true
    }

    /// The connection to evict if there is no room for another incomplete one: the oldest of the source with the most.
    fn excess_incomplete(&self) -> Option<Arc<ConnectionState>> {
        if self.incomplete < INCOMPLETE_MAX {
            return None;
        }
        let sources = self.sources.values();
        let source = sources
            .max_by_key(|source| (source.incomplete.len(), Reverse(source.incomplete.first())))?;
        let (_, state) = source.waiting.get(source.incomplete.first()?)?;
        Some(Arc::clone(state))
    }

    fn close(&mut self, state: &ConnectionState) {
        self.unregister(state);
        state.slots.metrics.counter(Refusal::Slow).increment(1);
        state.eviction.notify_one();
    }
}

impl Slot {
    pub(crate) fn state(&self) -> &Arc<ConnectionState> {
        &self.state
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.state.slots.lock().unregister(&self.state);
    }
}

impl ConnectionState {
    /// Marks the connection as busy until the result is dropped.
    pub(crate) fn busy(self: &Arc<Self>) -> Busy {
        self.is_busy.store(true, Ordering::Relaxed);
        self.resume();
        Busy(Arc::clone(self))
    }

    pub(crate) fn is_busy(&self) -> bool {
        self.is_busy.load(Ordering::Relaxed)
    }

    /// Records that the client has closed its sending side. It has probably gone, so its request no
    /// longer protects the connection.
    pub(crate) fn hang_up(self: &Arc<Self>) {
        self.has_hung_up.send_replace(true);
        self.resume();
    }

    /// Ends any pause, so the connection is no longer incomplete. A busy one also stops waiting, unless its client has
    /// hung up. Any other begins a new wait.
    pub(crate) fn resume(self: &Arc<Self>) {
        if self.is_busy() && !*self.has_hung_up.borrow() {
            self.slots.lock().stop_waiting(self);
        } else {
            self.slots.lock().wait(self);
        }
    }

    /// Records that the client has paused in the middle of a message, which makes the connection incomplete and
    /// evictable.
    pub(crate) fn pause(self: &Arc<Self>) {
        let held = &mut *self.slots.lock();
        let ticket = self.ticket.load(Ordering::Relaxed);
        let source = held.sources.get(&self.source);
        let is_already_paused = source.is_some_and(|source| source.incomplete.contains(&ticket));
        if self.is_gone() || is_already_paused {
            return;
        }
        if let Some(victim) = held.excess_incomplete() {
            held.close(&victim);
        }
        // This gives the connection a new ticket, which is then `held.ticket`.
        held.wait(self);
        let source = held.sources.entry(self.source).or_default();
        source.incomplete.insert(held.ticket);
        held.incomplete += 1;
    }

    /// Completes when the connection is evicted.
    pub(crate) async fn evicted(&self) {
        self.eviction.notified().await;
    }

    /// Whether the connection was evicted or closed.
    pub(crate) fn is_gone(&self) -> bool {
        self.is_gone.load(Ordering::Acquire)
    }

    /// Records the principal from the client certificate.
    pub(crate) fn identify(&self, principal: String) {
        // A connection has one handshake.
        let _ = self.principal.set(principal);
    }

    /// The principal from the client certificate, if any.
    pub(crate) fn principal(&self) -> Option<&str> {
        self.principal.get().map(String::as_str)
    }
}

impl Drop for Busy {
    fn drop(&mut self) {
        self.0.is_busy.store(false, Ordering::Relaxed);
        self.0.resume();
    }
}

/// Groups peers by IPv4 address or IPv6 /64 prefix, because one IPv6 host can usually use any address of its /64.
fn source_of(peer: IpAddr) -> IpAddr {
    match peer.to_canonical() {
        IpAddr::V6(address) if !address.is_loopback() => {
            IpAddr::V6(Ipv6Addr::from_bits(address.to_bits() >> 64 << 64))
        }
        address => address,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOCAL: IpAddr = IpAddr::V4(std::net::Ipv4Addr::LOCALHOST);

    fn remote(n: u8) -> IpAddr {
        IpAddr::from([192, 0, 2, n])
    }

    fn slots(total: usize) -> Arc<ConnectionSlots> {
        ConnectionSlots::new(total, Duration::ZERO, Arc::default())
    }

    /// Acquires a slot that must be free.
    async fn take(slots: &Arc<ConnectionSlots>, peer: IpAddr) -> Slot {
        slots.admit(peer).await.expect("a free slot")
    }

    fn gone(slots: &[Slot]) -> Vec<bool> {
        slots.iter().map(|slot| slot.state.is_gone()).collect()
    }

    /// Marks the connection as handling a complete request.
    fn answering(slot: &Slot) -> Busy {
        slot.state.busy()
    }

    #[tokio::test]
    async fn the_longest_waiting_connection_is_evicted_first() {
        let slots = slots(3);
        let mut held = Vec::new();
        for _ in 0..3 {
            assert_eq!(slots.make_room(LOCAL), Room::Free);
            held.push(take(&slots, LOCAL).await);
        }
        held[0].state.resume();
        let busy = answering(&held[1]);
        assert_eq!(slots.make_room(LOCAL), Room::Evicted);
        // The busy connection and the one making progress survive.
        assert_eq!(gone(&held), [false, false, true]);
        held.pop();
        held.push(take(&slots, LOCAL).await);
        drop(busy);
        for expected in [
            [true, false, false],
            [true, false, true],
            [true, true, true],
        ] {
            assert_eq!(slots.make_room(LOCAL), Room::Evicted);
            assert_eq!(gone(&held), expected);
        }
        assert_eq!(slots.make_room(LOCAL), Room::Later(Duration::ZERO));
        drop(held);
        assert!(slots.lock().sources.is_empty());
        assert_eq!(slots.free.available_permits(), 3);
    }

    #[tokio::test(start_paused = true)]
    async fn eviction_frees_a_slot() {
        let slots = slots(1);
        let first = take(&slots, LOCAL).await;
        let state = Arc::clone(&first.state);
        let evict = state.evicted();
        let (admitted, ()) = tokio::join!(slots.admit(LOCAL), async {
            evict.await;
            drop(first);
        });
        assert!(admitted.is_some());
    }

    #[tokio::test]
    async fn the_grace_period_delays_eviction() {
        let grace = Duration::from_hours(1);
        let slots = ConnectionSlots::new(1, grace, Arc::default());
        let slot = take(&slots, LOCAL).await;
        std::assert_matches!(slots.make_room(LOCAL), Room::Later(left) if left <= grace);
        assert!(!slot.state.is_gone());
        let next = slots.admit(LOCAL);
        let end = async {
            tokio::task::yield_now().await;
            drop(slot);
        };
        // The slot is released within the grace period.
        let (next, ()) = tokio::join!(next, end);
        assert!(next.is_some());
    }

    #[tokio::test]
    async fn a_busy_connection_is_evictable_only_after_a_pause_or_hangup() {
        for fault in [ConnectionState::pause, ConnectionState::hang_up] {
            let slots = slots(1);
            let slot = take(&slots, LOCAL).await;
            let busy = answering(&slot);
            slot.state.pause();
            slot.state.resume();
            assert_eq!(slots.make_room(LOCAL), Room::Later(Duration::ZERO));
            fault(&slot.state);
            assert_eq!(slots.make_room(LOCAL), Room::Evicted);
            // An evicted connection does not wait again.
            drop(busy);
            assert_eq!(slots.lock().most_waiting(), None);
        }
    }

    #[tokio::test]
    async fn a_flooding_source_evicts_its_own_connections() {
        let slots = slots(4);
        let quiet = take(&slots, remote(1)).await;
        let crowd = [take(&slots, remote(2)).await, take(&slots, remote(2)).await];
        // A third would be more than half.
        assert_eq!(slots.make_room(remote(2)), Room::Evicted);
        assert_eq!(gone(&crowd), [true, false]);
        drop(crowd);
        let crowd = [take(&slots, remote(2)).await, take(&slots, remote(2)).await];
        let last = take(&slots, remote(3)).await;
        assert_eq!(slots.make_room(remote(4)), Room::Evicted);
        assert_eq!(gone(&crowd), [true, false]);
        let busy = answering(&crowd[1]);
        // The longer of the two waits is evicted.
        assert_eq!(slots.make_room(remote(4)), Room::Evicted);
        assert!(quiet.state.is_gone() && !last.state.is_gone());
        drop(busy);
    }

    #[tokio::test]
    async fn a_source_whose_share_is_in_use_is_refused() {
        let slots = slots(4);
        let held = [take(&slots, remote(1)).await, take(&slots, remote(1)).await];
        let _busy = held.each_ref().map(answering);
        assert!(slots.admit(remote(1)).await.is_none());
        assert_eq!(slots.make_room(remote(2)), Room::Free);
        assert_eq!(slots.make_room(LOCAL), Room::Free);
    }

    #[test]
    fn an_ipv6_prefix_counts_as_one_source() {
        let source = |text: &str| source_of(text.parse().expect("an address")).to_string();
        assert_eq!(source("2001:db8::1"), source("2001:db8::ffff:1:2:3"));
        assert_ne!(source("2001:db8::1"), source("2001:db8:0:1::1"));
        assert_eq!(source("::ffff:192.0.2.1"), "192.0.2.1");
        assert_eq!(source("::1"), "::1");
        assert_ne!(source("192.0.2.1"), source("192.0.2.2"));
    }
}
