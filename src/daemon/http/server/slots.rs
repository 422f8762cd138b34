//! Places for connections: how many there are, and who gives one up when all are taken.
//!
//! A client that sends its request slowly, or nothing at all, costs nobody else anything: when no
//! place is free, the connection that has waited longest for the rest of a request is cut, once it
//! has had a moment: an honest request is there within a round trip. The source with the most
//! connections that wait loses one first, so that a crowd from one address does not push out the
//! idle connections of others; and no source beyond this host holds more than half of the places.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout};

/// The share of places that one source may hold, if it is not this host: one of so many.
const SHARE: usize = 2;
/// Far longer than a connection that is cut needs to end.
const ENOUGH: Duration = Duration::from_secs(1);
/// The turn of a connection that does not wait.
const NONE: u64 = 0;

/// All places.
pub(crate) struct Slots {
    total: usize,
    /// How long a connection may wait in any case.
    grace: Duration,
    free: Arc<Semaphore>,
    held: Mutex<Held>,
}

#[derive(Default)]
struct Held {
    /// The last turn given.
    turn: u64,
    sources: BTreeMap<IpAddr, Source>,
}

/// The connections of one source that are not cut.
#[derive(Default)]
struct Source {
    count: usize,
    /// Those that wait for a request and since when, the longest wait first.
    waiting: BTreeMap<u64, (Instant, Arc<ConnectionState>)>,
}

/// A connection's place, until dropped.
pub(crate) struct Place {
    seat: Arc<ConnectionState>,
    _permit: OwnedSemaphorePermit,
}

/// What is known of one connection by all who deal with it.
pub(crate) struct ConnectionState {
    places: Arc<Slots>,
    source: IpAddr,
    /// Odd while a request is being answered; grows with every change.
    phase: AtomicU64,
    /// Since when it has waited, in turns. Changed under the lock of the places only.
    turn: AtomicU64,
    /// Whether it is no longer counted: it is cut, or closed.
    is_gone: AtomicBool,
    /// Wakes its task when it is cut.
    waker: Mutex<Option<Waker>>,
    principal: OnceLock<String>,
}

/// Marks a connection as busy until dropped.
pub(crate) struct Busy(Arc<ConnectionState>);

/// A request that is being read, until dropped.
pub(crate) struct Unread {
    seat: Arc<ConnectionState>,
    phase: u64,
}

/// What a connection gets.
pub(crate) enum Admission {
    /// A place.
    Place(Place),
    /// A place that another had.
    InsteadOf(Place),
    /// None: its source holds its share, and all of that is in use.
    None,
}

/// What there is for a further connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Room {
    /// A place is free.
    Free,
    /// Another was cut.
    Cut,
    /// Nobody can give way before so much time has passed.
    Later(Duration),
    /// Its source holds its share, and all of that is in use.
    None,
}

impl Slots {
    /// So many places; a connection is cut when it has waited for `grace` at the earliest.
    pub(crate) fn new(total: usize, grace: Duration) -> Arc<Self> {
        Arc::new(Slots {
            total,
            grace,
            free: Arc::new(Semaphore::new(total)),
            held: Mutex::default(),
        })
    }

    /// Finds a place for a connection of `peer`, for which others may have to give way.
    pub(crate) async fn admit(self: &Arc<Self>, peer: IpAddr) -> Admission {
        let source = source_of(peer);
        let mut has_cut = false;
        loop {
            let patience = match self.make_room(source) {
                Room::None => return Admission::None,
                Room::Free => ENOUGH,
                Room::Cut => {
                    has_cut = true;
                    ENOUGH
                }
                Room::Later(time) => time,
            };
            let permit = Arc::clone(&self.free).acquire_owned();
            // The semaphore is never closed. When it takes long, things have changed.
            if let Ok(Ok(permit)) = timeout(patience, permit).await {
                let place = self.seat(source, permit);
                return match has_cut {
                    true => Admission::InsteadOf(place),
                    false => Admission::Place(place),
                };
            }
        }
    }

    /// Cuts what must give way to a connection of `source`.
    fn make_room(&self, source: IpAddr) -> Room {
        let mut held = self.lock();
        let count = held.sources.get(&source).map_or(0, |source| source.count);
        if !source.is_loopback() && count >= self.share() {
            return match held.cut(source) {
                true => Room::Cut,
                false => Room::None,
            };
        }
        if self.free.available_permits() > 0 {
            return Room::Free;
        }
        let Some((since, source)) = held.most_waiting() else {
            return Room::Later(self.grace);
        };
        match self.grace.checked_sub(since.elapsed()) {
            Some(left) if !left.is_zero() => Room::Later(left),
            _ => {
                held.cut(source);
                Room::Cut
            }
        }
    }

    fn seat(self: &Arc<Self>, source: IpAddr, permit: OwnedSemaphorePermit) -> Place {
        let seat = Arc::new(ConnectionState {
            places: Arc::clone(self),
            source,
            phase: AtomicU64::new(0),
            turn: AtomicU64::new(NONE),
            is_gone: AtomicBool::new(false),
            waker: Mutex::default(),
            principal: OnceLock::new(),
        });
        let mut held = self.lock();
        held.sources.entry(source).or_default().count += 1;
        held.wait(&seat);
        drop(held);
        Place {
            seat,
            _permit: permit,
        }
    }

    /// Most places that a source beyond this host may hold.
    fn share(&self) -> usize {
        (self.total / SHARE).max(1)
    }

    fn lock(&self) -> MutexGuard<'_, Held> {
        self.held.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Held {
    /// Puts a connection behind all that wait.
    fn wait(&mut self, seat: &Arc<ConnectionState>) {
        self.unwait(seat);
        if seat.is_gone() {
            return;
        }
        self.turn += 1;
        seat.turn.store(self.turn, Ordering::Relaxed);
        let source = self.sources.entry(seat.source).or_default();
        let since = (Instant::now(), Arc::clone(seat));
        source.waiting.insert(self.turn, since);
    }

    fn unwait(&mut self, seat: &ConnectionState) {
        let turn = seat.turn.swap(NONE, Ordering::Relaxed);
        if let Some(source) = self.sources.get_mut(&seat.source) {
            source.waiting.remove(&turn);
        }
    }

    /// Counts a connection no longer.
    fn discount(&mut self, seat: &ConnectionState) {
        self.unwait(seat);
        if seat.is_gone.swap(true, Ordering::AcqRel) {
            return;
        }
        if let Some(source) = self.sources.get_mut(&seat.source) {
            source.count -= 1;
            if source.count == 0 {
                self.sources.remove(&seat.source);
            }
        }
    }

    /// The source of which the most connections wait, and since when the first of them has; of
    /// several, the one that has waited longest.
    fn most_waiting(&self) -> Option<(Instant, IpAddr)> {
        let sources = self.sources.iter().filter_map(|(&address, source)| {
            let (&turn, &(since, _)) = source.waiting.first_key_value()?;
            Some(((source.waiting.len(), Reverse(turn)), (since, address)))
        });
        let most = sources.max_by_key(|&(rank, _)| rank);
        most.map(|(_, found)| found)
    }

    /// Cuts the connection of `source` that has waited longest.
    fn cut(&mut self, source: IpAddr) -> bool {
        let waiting = self.sources.get(&source).map(|source| &source.waiting);
        let Some((_, (_, seat))) = waiting.and_then(BTreeMap::first_key_value) else {
            return false;
        };
        let seat = Arc::clone(seat);
        self.discount(&seat);
        if let Some(waker) = seat.waker().take() {
            waker.wake();
        }
        true
    }
}

impl Place {
    pub(crate) fn seat(&self) -> &Arc<ConnectionState> {
        &self.seat
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        self.seat.places.lock().discount(&self.seat);
    }
}

impl ConnectionState {
    /// Marks the connection as busy until the result is dropped.
    pub(crate) fn busy(self: &Arc<Self>) -> Busy {
        self.phase.fetch_add(1, Ordering::AcqRel);
        Busy(Arc::clone(self))
    }

    /// What to hold while the rest of a request is read, on a connection that is busy.
    pub(crate) fn unread(self: &Arc<Self>) -> Unread {
        Unread {
            seat: Arc::clone(self),
            phase: self.phase(),
        }
    }

    /// What changes when a request begins or ends.
    pub(crate) fn phase(&self) -> u64 {
        self.phase.load(Ordering::Acquire)
    }

    /// Whether a request is being answered in `phase`.
    pub(crate) const fn is_busy(phase: u64) -> bool {
        !phase.is_multiple_of(2)
    }

    /// The client has taken a part of an answer: if the connection waits, its wait begins anew.
    pub(crate) fn note_progress(self: &Arc<Self>) {
        let mut held = self.places.lock();
        if self.turn.load(Ordering::Relaxed) != NONE {
            held.wait(self);
        }
    }

    /// Is over when the connection is cut.
    pub(crate) fn poll_cut(&self, context: &mut Context<'_>) -> Poll<()> {
        let mut waker = self.waker();
        if self.is_gone() {
            return Poll::Ready(());
        }
        if !waker
            .as_ref()
            .is_some_and(|held| held.will_wake(context.waker()))
        {
            *waker = Some(context.waker().clone());
        }
        Poll::Pending
    }

    /// Whether it is cut, or closed.
    pub(crate) fn is_gone(&self) -> bool {
        self.is_gone.load(Ordering::Acquire)
    }

    /// Notes who the client has proved to be.
    pub(crate) fn identify(&self, principal: String) {
        // A connection has one handshake.
        let _ = self.principal.set(principal);
    }

    /// Who the client has proved to be by its certificate.
    pub(crate) fn principal(&self) -> Option<&str> {
        self.principal.get().map(String::as_str)
    }

    fn waker(&self) -> MutexGuard<'_, Option<Waker>> {
        self.waker.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Busy {
    fn drop(&mut self) {
        let mut held = self.0.places.lock();
        self.0.phase.fetch_add(1, Ordering::AcqRel);
        held.wait(&self.0);
    }
}

impl Drop for Unread {
    fn drop(&mut self) {
        let mut held = self.seat.places.lock();
        // A request that outlives its answer says nothing about the next one.
        if self.seat.phase() == self.phase {
            held.unwait(&self.seat);
        }
    }
}

/// Who counts as one source: an IPv4 address, or the network that a host of IPv6 is given.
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

    const NEAR: IpAddr = IpAddr::V4(std::net::Ipv4Addr::LOCALHOST);

    fn far(n: u8) -> IpAddr {
        IpAddr::from([192, 0, 2, n])
    }

    fn places(total: usize) -> Arc<Slots> {
        Slots::new(total, Duration::ZERO)
    }

    /// A place for a connection of `peer`, which nobody has to give up.
    async fn take(places: &Arc<Slots>, peer: IpAddr) -> Place {
        match places.admit(peer).await {
            Admission::Place(place) => place,
            _ => panic!("no place is free"),
        }
    }

    fn gone(places: &[Place]) -> Vec<bool> {
        places.iter().map(|place| place.seat.is_gone()).collect()
    }

    /// As while a whole request is answered.
    fn answering(place: &Place) -> Busy {
        let busy = place.seat.busy();
        drop(place.seat.unread());
        busy
    }

    #[tokio::test]
    async fn the_longest_wait_ends_when_no_place_is_free() {
        let places = places(3);
        let mut held = Vec::new();
        for _ in 0..3 {
            assert_eq!(places.make_room(NEAR), Room::Free);
            held.push(take(&places, NEAR).await);
        }
        held[0].seat.note_progress();
        let busy = answering(&held[1]);
        assert_eq!(places.make_room(NEAR), Room::Cut);
        // Neither the busy one, nor the one that goes on.
        assert_eq!(gone(&held), [false, false, true]);
        held.pop();
        held.push(take(&places, NEAR).await);
        drop(busy);
        for expected in [
            [true, false, false],
            [true, false, true],
            [true, true, true],
        ] {
            assert_eq!(places.make_room(NEAR), Room::Cut);
            assert_eq!(gone(&held), expected);
        }
        assert_eq!(places.make_room(NEAR), Room::Later(Duration::ZERO));
        drop(held);
        assert!(places.lock().sources.is_empty());
        assert_eq!(places.free.available_permits(), 3);
    }

    #[tokio::test]
    async fn who_is_cut_makes_place_for_the_next() {
        let places = places(1);
        let first = take(&places, NEAR).await;
        let seat = Arc::clone(&first.seat);
        let cut = std::future::poll_fn(|context| seat.poll_cut(context));
        let (admitted, ()) = tokio::join!(places.admit(NEAR), async {
            cut.await;
            drop(first);
        });
        assert!(matches!(admitted, Admission::InsteadOf(_)));
    }

    #[tokio::test]
    async fn everybody_has_a_moment() {
        let grace = Duration::from_secs(3600);
        let places = Slots::new(1, grace);
        let place = take(&places, NEAR).await;
        assert!(matches!(places.make_room(NEAR), Room::Later(left) if left <= grace));
        assert!(!place.seat.is_gone());
        let next = places.admit(NEAR);
        let end = async {
            tokio::task::yield_now().await;
            drop(place);
        };
        // The place is free before the moment is over.
        let (next, ()) = tokio::join!(next, end);
        assert!(matches!(next, Admission::Place(_)));
    }

    #[tokio::test]
    async fn a_request_that_is_not_complete_waits_and_a_complete_one_does_not() {
        let places = places(1);
        let place = take(&places, NEAR).await;
        let busy = answering(&place);
        assert_eq!(places.make_room(NEAR), Room::Later(Duration::ZERO));
        let late = place.seat.unread();
        drop(busy);
        drop(late);
        // The late end of a request says nothing of the next one.
        assert_eq!(places.make_room(NEAR), Room::Cut);
        // Whoever is gone does not come back to wait.
        drop(place.seat.busy());
        assert_eq!(places.lock().most_waiting(), None);
    }

    #[tokio::test]
    async fn a_crowd_from_one_source_pushes_out_itself() {
        let places = places(4);
        let quiet = take(&places, far(1)).await;
        let crowd = [take(&places, far(2)).await, take(&places, far(2)).await];
        // A third would be more than half.
        assert_eq!(places.make_room(far(2)), Room::Cut);
        assert_eq!(gone(&crowd), [true, false]);
        drop(crowd);
        let crowd = [take(&places, far(2)).await, take(&places, far(2)).await];
        let last = take(&places, far(3)).await;
        assert_eq!(places.make_room(far(4)), Room::Cut);
        assert_eq!(gone(&crowd), [true, false]);
        let busy = answering(&crowd[1]);
        // Of the two that wait, the longer.
        assert_eq!(places.make_room(far(4)), Room::Cut);
        assert!(quiet.seat.is_gone() && !last.seat.is_gone());
        drop(busy);
    }

    #[tokio::test]
    async fn a_source_whose_share_is_in_use_is_refused() {
        let places = places(4);
        let held = [take(&places, far(1)).await, take(&places, far(1)).await];
        let _busy = held.each_ref().map(answering);
        assert!(matches!(places.admit(far(1)).await, Admission::None));
        assert_eq!(places.make_room(far(2)), Room::Free);
        assert_eq!(places.make_room(NEAR), Room::Free);
    }

    #[test]
    fn hosts_of_one_network_of_ipv6_are_one_source() {
        let source = |text: &str| source_of(text.parse().expect("an address")).to_string();
        assert_eq!(source("2001:db8::1"), source("2001:db8::ffff:1:2:3"));
        assert_ne!(source("2001:db8::1"), source("2001:db8:0:1::1"));
        assert_eq!(source("::ffff:192.0.2.1"), "192.0.2.1");
        assert_eq!(source("::1"), "::1");
        assert_ne!(source("192.0.2.1"), source("192.0.2.2"));
    }
}
