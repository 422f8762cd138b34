//! Tracks which members hold the same table as this node.
//!
//! Those members are the *holders*. Tables are compared by their hash, the *fingerprint*. Nodes with equal tables
//! exchange their holders as a set with one bit per member.
//!
//! The bit of a member means that its listed generation held a table with the same fingerprint at
//! some instant. Tables only move forward, so from then on the member knows everything this node
//! knew. The bit says nothing about later changes, does not imply that all members held the table
//! simultaneously, and assumes honest members.

use std::sync::Arc;
use std::time::Duration;

use rand::seq::IndexedRandom;

use super::Disseminator;
use super::payload::{bare_gossip, gossip_room};
use super::push::send_news;
use crate::member::{NameHash, NodeName, Record};
use crate::protocol::context::{Context, RunState, Timer};
use crate::protocol::stats::Rejection;
use crate::time::Instant;
use crate::wire::{Gossip, Holders, News, Sender};

/// The convergence of the cluster on a node's table.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AgreementState {
    /// The fingerprint of the table.
    pub fingerprint: u64,
    /// The number of alive or suspect members, including this node unless it was evicted.
    pub alive: usize,
    /// The number of those known to have held the table, excluding any declared dead during
    /// isolation.
    pub agree: usize,
    /// The remaining members, sorted by name, except those that are down during a maintenance window.
    pub laggards: Vec<Laggard>,
    /// Whether there are no laggards and this node is a connected member of the cluster.
    pub converged: bool,
    /// The time since the table last changed.
    pub stable_for: Duration,
}

/// A member that is not known to hold the table.
#[derive(Clone, Debug, PartialEq)]
pub struct Laggard {
    /// The member's name.
    pub name: NodeName,
    /// The time since the member last sent its fingerprint to this node, if it ever did.
    pub heard: Option<Duration>,
}

impl Disseminator {
    /// Clears the set of holders if the table has changed.
    #[inline]
    pub fn track_table(&mut self, cx: &Context) {
        if !self.holders.is_about(cx.table.fingerprint()) {
            self.restart_tracking(cx);
        }
    }

    fn restart_tracking(&mut self, cx: &Context) {
        let own_index = cx.index_of(cx.local.hash);
        self.holders
            .begin(cx.table.fingerprint(), cx.table.alive(), own_index);
    }

    /// Merges the holders reported by `sender` if its fingerprint equals the local one. Call this
    /// after merging the updates of the message.
    pub fn on_fingerprint(&mut self, cx: &mut Context, sender: &Sender, gossip: &Gossip) {
        if cx.run_state != RunState::Ready {
            return;
        }

        // A client's request for faster exchanges applies even if the tables differ.
        if let Holders::Some(map) = &gossip.holders {
            self.holders.adopt_request(cx.now, map.wish);
        }
        if let Some(contact) = cx.contacts.get_mut(sender.member) {
            contact.table_at = Some(cx.now);
        }

        if gossip.fingerprint.0 != cx.table.fingerprint() {
            return;
        }
        self.track_table(cx);

        // The sender is a holder itself, provided that it is the generation that the table lists.
        if !self.holders.is_complete()
            && let Some(listed) = cx.target(sender.member)
            && listed.generation == sender.generation
            && let Some(index) = cx.index_of(sender.member)
        {
            self.holders.insert(index);
        }

        // Equal tables have the same members, so a set that does not fit this table is invalid.
        if self.holders.merge(&gossip.holders).is_err() {
            cx.reject(Rejection::Agreement);
        }
    }

    /// Encodes the set of holders in at most `room` bytes.
    pub(super) fn encode_holders(&mut self, cx: &Context, room: usize) -> Holders {
        if cx.run_state != RunState::Ready {
            return Holders::Omitted;
        }
        self.track_table(cx);
        self.holders.encode(cx.now, room)
    }

    /// Asks the cluster to exchange holder sets every `pause`, for the time `length`.
    pub fn await_convergence(&mut self, cx: &Context, length: Duration, pause: Duration) {
        self.holders.request(cx.now, length, pause);
    }

    /// Schedules the next exchange of holders, if a client has asked for them. It waits until the table has been
    /// unchanged for a moment, because every change clears the set.
    pub fn arm_convergence(&mut self, cx: &mut Context) {
        self.track_table(cx);
        let requested_pause = self.holders.wanted(cx.now);
        let Some(pause) =
            requested_pause.filter(|_| cx.run_state == RunState::Ready && !self.all_agree(cx))
        else {
            cx.timers.cancel(Timer::Convergence);
            return;
        };

        // A running timer is kept, unless it would fire before the table has been quiet for long enough.
        let quiet_at = cx.table.changed_at() + cx.config.quiet;
        let armed = cx.timers.deadline(Timer::Convergence);
        if armed.is_none_or(|armed| armed < quiet_at) {
            let wait = quiet_at.since(cx.now).max(pause);
            cx.timers.set(Timer::Convergence, cx.now, wait);
        }
    }

    /// Sends the set of holders to a random member.
    pub fn on_convergence_timer(&mut self, cx: &mut Context) {
        let peer = cx.table.active().choose(&mut cx.rngs.spread).copied();
        if let Some(peer) = peer {
            self.send_holders(cx, peer);
        }
    }

    fn send_holders(&mut self, cx: &mut Context, peer: NameHash) {
        let Some(to) = cx.address_of(peer) else {
            return;
        };

        let gossip = Gossip {
            holders: self.encode_holders(cx, gossip_room(cx.datagram_budget())),
            ..bare_gossip(cx, Vec::new())
        };
        send_news(cx, to, gossip);
    }

    /// Sends this node's set back to a peer whose set is smaller, once this node knows that all agree. It has then
    /// stopped its own exchanges, so the peer would otherwise have to wait.
    pub fn answer_holders(&mut self, cx: &mut Context, news: &News) {
        if let Holders::Some(received) = &news.gossip.holders
            && news.gossip.fingerprint.0 == cx.table.fingerprint()
            && cx.run_state == RunState::Ready
            && self.all_agree(cx)
            && self.holders.is_larger_than(received)
        {
            self.send_holders(cx, news.sender.member);
        }
    }

    /// Whether every active member is known to have held the table, except those that are down during a maintenance
    /// window.
    pub fn all_agree(&self, cx: &Context) -> bool {
        // The excused members are among the missing ones, so equal counts mean that nobody else is missing.
        let off = cx.members_off_for_maintenance();
        let excused = off.filter(|&member| !self.is_holder(cx, member));
        self.holders.is_complete() || self.holders.missing() == excused.count()
    }

    fn is_holder(&self, cx: &Context, member: NameHash) -> bool {
        let index = cx.index_of(member);
        index.is_some_and(|index| self.holders.contains(index))
    }

    /// The records of the other members that are known to have held this node's table.
    pub fn known_holders<'a>(&self, cx: &'a Context) -> impl Iterator<Item = &'a Arc<Record>> {
        let members = cx.table.active().iter().copied();
        let known = members.filter(|&member| self.is_holder(cx, member));
        known.filter_map(|member| Some(&cx.table.get(member)?.record))
    }

    /// The number of members known to have held this node's table, including itself.
    pub fn agreeing(&self) -> usize {
        self.holders.held()
    }

    /// The members not known to hold the table, sorted by name.
    pub fn laggards(&self, cx: &Context, now: Instant) -> Vec<Laggard> {
        let lags = |&&member: &&NameHash| {
            // A member that this node declared dead during isolation always lags, whatever its bit says.
            let is_shown_dead = cx
                .table
                .get(member)
                .is_some_and(|entry| entry.isolated_verdict);
            let index = cx.index_of(member);
            is_shown_dead || index.is_some_and(|index| !self.holders.contains(index))
        };
        let laggard = |&member: &NameHash| {
            let heard = cx.contact(member).and_then(|contact| contact.table_at);
            Some(Laggard {
                name: cx.table.get(member)?.record.name.clone(),
                heard: heard.map(|at| now.since(at)),
            })
        };

        let members = cx.table.active().iter().filter(lags);
        let mut laggards: Vec<Laggard> = members.filter_map(laggard).collect();
        laggards.sort_by(|a, b| a.name.cmp(&b.name));
        laggards
    }
}
