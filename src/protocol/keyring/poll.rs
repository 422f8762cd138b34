//! Asks all members which keys they hold.

use std::time::Duration;

use super::KeyManager;
use super::distribution::is_active_sender;
use crate::member::{NameHash, NodeName};
use crate::protocol::context::{Context, Timer};
use crate::protocol::interface::effects::{Event, KeyringReport, KeysHeld};
use crate::protocol::stats::Rejection;
use crate::wire::KeyringSummary;

/// The pause between two rounds of a poll. Each round asks the members that have not answered yet, so a lost datagram
/// delays the result by this much.
const ROUND: Duration = Duration::from_millis(200);

impl KeyManager {
    /// Starts a poll, which also sends the keyring to every active member. A request during a poll shares its result,
    /// so that frequent requests cannot starve each other. The `awaited` members are known only from an earlier run.
    /// They cannot be asked, and count as silent.
    pub fn start_poll(&mut self, cx: &mut Context, awaited: Vec<NodeName>) {
        if self.ring().is_none() || self.is_polling() {
            return;
        }
        self.awaited = awaited;
        self.restart_poll(cx);
        self.on_timer(cx);
    }

    /// Discards the answers so far and polls all active members.
    pub(super) fn restart_poll(&mut self, cx: &Context) {
        let others = cx.table.active().iter().copied();
        self.begin_poll(cx.now, others);
    }

    /// Runs the next round of the poll, or ends it.
    pub fn on_timer(&mut self, cx: &mut Context) {
        let table = &cx.table;
        self.stop_waiting_for_inactive(|member| table.is_active(member));
        if self.end_poll(cx) {
            return;
        }
        for member in self.next_round() {
            let asks_for_key_ids = true;
            self.send_ring(cx, member, asks_for_key_ids);
        }
        if self.is_polling() {
            cx.timers.set(Timer::Keys, cx.now, ROUND);
        }
    }

    /// Reports the poll if it is complete or has timed out. Returns whether it did.
    pub(super) fn end_poll(&mut self, cx: &mut Context) -> bool {
        let ended = self.take_ended(cx.now);
        let (Some((answers, silent)), Some(ring)) = (ended, self.ring().cloned()) else {
            return false;
        };
        cx.timers.cancel(Timer::Keys);

        let own = KeysHeld {
            keys: ring.keys().map(|key| key.id()).collect(),
            primary: ring.primary_id(),
        };
        let named = |member: NameHash| Some(cx.table.get(member)?.record.name.clone());

        // An awaited member may have joined meanwhile. If the poll has restarted since, it has asked that member like
        // any other, and must not list it twice.
        let mut awaited = std::mem::take(&mut self.awaited);
        awaited
            .retain(|name| !answers.contains_key(&name.hash()) && !silent.contains(&name.hash()));

        let mut held: Vec<(NodeName, KeysHeld)> = answers
            .into_iter()
            .chain([(cx.local.hash, own)])
            .filter_map(|(member, keys)| Some((named(member)?, keys)))
            .collect();
        held.sort_by(|(a, _), (b, _)| a.cmp(b));

        let mut silent: Vec<NodeName> = silent.into_iter().filter_map(named).collect();
        silent.append(&mut awaited);
        silent.sort();
        cx.emit(Event::KeyringPolled(KeyringReport { ring, held, silent }));
        true
    }

    /// Handles a member's answer to the poll.
    pub fn on_key_ids(&mut self, cx: &mut Context, held: &KeyringSummary) {
        if !is_active_sender(cx, &held.sender) || !self.note_held(held) {
            cx.reject(Rejection::Unsolicited);
            return;
        }
        cx.observe_sender(&held.sender);
        self.end_poll(cx);
    }
}
