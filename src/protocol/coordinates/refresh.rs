//! Fetches missing and outdated coordinates from their members.
//!
//! A network *coordinate* predicts round-trip times to its member. A *refresh* runs on demand, and asks every member
//! whose cached coordinate has expired. A silent member makes it last about 0.6 s: three attempts of 200 ms. A
//! coordinate is cached for 0.1 s times the number of members, and for at least 5 s.

use std::time::Duration;

use super::Locator;
use crate::member::NameHash;
use crate::protocol::context::{Context, RunState, Timer};
use crate::protocol::interface::effects::Event;
use crate::util::sorted::SortedSet;

/// The minimum time for which a coordinate is cached.
const TTL_MIN: Duration = Duration::from_secs(5);
/// The cache time per member. It limits a node to ten fetches per second on average.
const TTL_PER_MEMBER: Duration = Duration::from_millis(100);
/// Requests are sent in batches, so that the replies fit into the socket buffer.
const BATCH_MAX: usize = 128;
const BATCH_INTERVAL: Duration = Duration::from_millis(10);
/// The maximum number of requests per member.
const ATTEMPTS: u8 = 3;
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// A running refresh.
#[derive(Clone, Debug)]
pub struct Refresh {
    /// The members whose coordinates have not arrived.
    missing: SortedSet<NameHash>,
    /// The members that the current attempt has yet to ask.
    unsent: Vec<NameHash>,
    attempts: u8,
}

impl Locator {
    /// Starts a refresh unless one is running.
    pub fn start_refresh(&mut self, cx: &mut Context) {
        if self.refresh.is_some() {
            return;
        }

        let active = cx.table.active();
        let ttl = TTL_MIN.max(TTL_PER_MEMBER * active.len() as u32);
        let is_due = |member: &NameHash| {
            self.peers
                .get(member)
                .is_none_or(|peer| cx.now.since(peer.checked_at) >= ttl)
        };
        let missing = active.iter().copied().filter(is_due).collect();
        self.refresh = Some(Refresh {
            missing,
            unsent: Vec::new(),
            attempts: 0,
        });
        self.on_timer(cx);
    }

    /// Sends the next batch of requests, or ends the refresh.
    pub fn on_timer(&mut self, cx: &mut Context) {
        let Some(refresh) = &mut self.refresh else {
            return;
        };
        // Once an attempt has asked everybody, the next asks those that are still missing. If there is no such
        // attempt or member, `unsent` stays empty and the refresh ends.
        if refresh.unsent.is_empty() && refresh.attempts < ATTEMPTS {
            refresh.attempts += 1;
            refresh.unsent.extend(refresh.missing.iter());
        }
        if refresh.unsent.is_empty() || cx.run_state != RunState::Ready {
            return self.end_refresh(cx);
        }

        let rest = refresh.unsent.len().saturating_sub(BATCH_MAX);
        for member in refresh.unsent.split_off(rest) {
            if let Some(address) = cx.address_of(member) {
                self.send_request(cx, address);
            }
        }

        let delay = if rest == 0 {
            RETRY_INTERVAL
        } else {
            BATCH_INTERVAL
        };
        cx.timers.set(Timer::Coordinates, cx.now, delay);
    }

    pub(super) fn awaits(&self, member: NameHash) -> bool {
        self.refresh
            .as_ref()
            .is_some_and(|refresh| refresh.missing.contains(&member))
    }

    pub(super) fn on_received(&mut self, cx: &mut Context, member: NameHash) {
        if let Some(refresh) = &mut self.refresh
            && refresh.missing.remove(&member)
            && refresh.missing.is_empty()
        {
            self.end_refresh(cx);
        }
    }

    pub(super) fn end_refresh(&mut self, cx: &mut Context) {
        let Some(refresh) = self.refresh.take() else {
            return;
        };
        // Failures are cached too, or a silent member would delay every caller.
        for member in refresh.missing {
            self.peer(member).checked_at = cx.now;
        }
        cx.timers.cancel(Timer::Coordinates);
        cx.emit(Event::CoordinatesRefreshed);
    }
}
