//! Decides when a node joins through a member instead of a seed, because the seeds may be down or gone.
//!
//! A *seed* is an address from the join list. A join both asks for admission and fetches the whole member table.
//!
//! This module has no state. [`rejoin`](super::rejoin) says whether the node needs a table, and [`join`](super::join)
//! sends the request. A node that has yielded its name to another process first pauses for as long as the
//! [`conflict`](super::conflict) demands.

use std::net::SocketAddr;

use rand::seq::IndexedRandom;

use super::seeds::Attempt;
use super::{Lifecycle, is_for_own_name};
use crate::member::{NameHash, NodeId, Record};
use crate::protocol::context::{Context, RunState};
use crate::util::situation;
use crate::wire::Ping;

impl Lifecycle {
    /// Joins through the sender of a ping for this node's name, if this node needs a table. It also does so if the ping
    /// is for a later generation than its own: the cluster then lists another run at this address, and only a join can
    /// replace that record.
    ///
    /// A member uses the sender's advertised address. Only a joining node, which may not know that yet, resorts to the
    /// source address `from`, which can be forged.
    pub fn join_through(&mut self, cx: &mut Context, from: SocketAddr, ping: &Ping) {
        let is_superseded = ping.target.generation > cx.local.generation;
        if is_for_own_name(cx, ping) && (is_superseded || self.rejoin.needs_table(cx)) {
            let source = (cx.run_state == RunState::Joining).then_some(from);
            situation::note_if("joiner-is-pinged", || {
                source.is_some() && cx.open_exchanges().next().is_none()
            });
            if let Some(address) = source.or(cx.address_of(ping.sender.member)) {
                self.join_through_member(cx, address);
            }
        }
    }

    /// Answers a join request that arrives after this node has yielded its name, by asking `joiner` for admission in
    /// turn. The joiner may be the only member that could admit this node, and may have moved to an address that only
    /// its request reveals. It must be an active member, unless this node lists none.
    pub fn join_through_joiner(&mut self, cx: &mut Context, joiner: &Record) {
        let member = joiner.name.hash();
        let is_only_contact = cx.table.active().is_empty() && member != cx.local.hash;

        if (cx.table.is_active(member) || is_only_contact)
            && cx.check_record(joiner).is_ok()
            && let Some(metadata) = joiner.current_metadata()
        {
            situation::note_if("silent-node-knows-only-a-joiner", || {
                cx.table.active().is_empty()
            });
            situation::note_if("silent-node-meets-a-moved-member", || {
                cx.address_of(member)
                    .is_some_and(|listed| listed != metadata.address)
            });
            self.join_through_member(cx, metadata.address);
        }
    }

    /// Joins through a random member, if the node needs a table or suspects that the cluster refuses it because its
    /// clock is ahead. A peer that has just refused it for that reason is asked again instead.
    pub fn join_through_any(&mut self, cx: &mut Context) {
        if let Some(address) = self.joins.clock.refuser(cx) {
            self.join_through_member(cx, address);
        } else if (self.rejoin.needs_table(cx) || self.joins.doubts_clock(cx))
            && let Some(&member) = cx.table.active().choose(&mut cx.rngs.join)
            && let Some(address) = cx.address_of(member)
        {
            self.join_through_member(cx, address);
        }
    }

    /// Joins through `address`, where `node_id` has announced its return, if this node has saved that id.
    pub fn on_peer_returned(&mut self, cx: &mut Context, node_id: NodeId, address: SocketAddr) {
        if self.rejoin.is_returning_peer(cx, node_id, address) {
            situation::note("peers-that-left-together-meet");
            self.join_through_member(cx, address);
        }
    }

    /// Joins through `address`, the last known address of the former member `member`, because a known member has
    /// answered a ping there. If the join starts, the pings to that address pause.
    pub fn on_cached_peer_reply(
        &mut self,
        cx: &mut Context,
        member: NameHash,
        address: SocketAddr,
    ) {
        // The reply shows that there is a table to fetch, even if the join has to wait.
        self.rejoin.search.expect_cluster(cx);
        if self.conflict.delays_rejoin(cx) {
            return;
        }

        let is_scheduled = self
            .joins
            .try_once(cx, &self.rejoin, address, Attempt::UnlessKnown);
        if is_scheduled {
            self.rejoin.cache.note_answered(member, cx.now);
        }
    }

    fn join_through_member(&mut self, cx: &mut Context, address: SocketAddr) {
        if !self.conflict.delays_rejoin(cx) {
            self.joins.try_member(cx, &self.rejoin, address);
        }
    }
}
