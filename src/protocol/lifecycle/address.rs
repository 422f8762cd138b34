//! Changes the advertised address without a restart, and so within one generation.
//!
//! The address is part of this node's metadata, so a change is a new version of that metadata.

use std::net::SocketAddr;

use rand::seq::IndexedRandom;

use super::seeds::Seeds;
use crate::member::{MetadataError, Record};
use crate::protocol::context::{Context, Exchange, TABLE_TIMEOUT};
use crate::protocol::gossip::{Disseminator, Pace};
use crate::protocol::interface::effects::MetadataOutcome;
use crate::protocol::metadata;
use crate::wire::{Ask, Delta, List, Message, Salt};

/// The number of members, and of seeds (join addresses), that receive the new record over TCP. A few are enough,
/// because they gossip it on.
const ANNOUNCE_FANOUT: usize = 3;

/// The changes of this node's advertised address.
#[derive(Clone, Debug, Default)]
pub struct OwnAddress {
    /// The metadata version that introduced the current address; 0 if it never changed.
    version: u32,
}

impl OwnAddress {
    /// Changes the address in the local record.
    pub(super) fn set(
        &mut self,
        cx: &mut Context,
        gossip: &mut Disseminator,
        address: SocketAddr,
    ) -> Result<MetadataOutcome, MetadataError> {
        let Some(current) = cx
            .own_metadata()
            .filter(|current| current.address != address)
        else {
            return Ok(MetadataOutcome::Unchanged);
        };

        let mut metadata = (**current).clone();
        metadata.address = address;
        // A maintenance window, if any, keeps its remaining time.
        let window_left = cx.window_left(cx.local.hash);
        self.version = metadata::replace_local(cx, gossip, metadata, window_left, Pace::Immediate)?;
        Ok(MetadataOutcome::Changed)
    }

    /// Whether this node has changed its address, and has not yielded its name to another process.
    pub(super) fn has_moved(&self, cx: &Context) -> bool {
        self.version > 0 && !cx.is_silent()
    }

    /// Whether `record` describes this process before its latest address change.
    pub(super) fn predates_move(&self, cx: &Context, record: &Record) -> bool {
        let version = record.current_metadata().map(|metadata| metadata.version);
        record.name.hash() == cx.local.hash
            && record.claim.process() == cx.own_claim().process()
            && version.is_some_and(|version| version < self.version)
    }
}

/// Sends the local record to a few members. Gossip alone is not enough: it skips members that
/// this node considers dead, and peers would fetch large metadata from the old address.
///
/// The members' addresses may be outdated too, as when the network comes up under all hosts at once. The record
/// therefore also goes to responsive seeds at whose address the table has no active member.
pub(super) fn announce_address(cx: &mut Context, seeds: &Seeds) {
    // A node whose old address has stopped working may have declared all its peers dead.
    let peers = match cx.table.active() {
        [] => cx.table.dead(),
        active => active,
    };
    let peers = peers.sample(&mut cx.rngs.join, ANNOUNCE_FANOUT);
    let mut targets: Vec<_> = peers.filter_map(|&peer| cx.address_of(peer)).collect();

    let unlisted = seeds
        .responsive()
        .filter(|&seed| cx.active_at(seed).is_none());
    targets.extend(unlisted.take(ANNOUNCE_FANOUT));

    for to in targets {
        push_own_record(cx, to);
    }
}

/// Sends the local record over TCP, as the `Delta` message with which two members otherwise repair their tables.
pub(super) fn push_own_record(cx: &mut Context, to: SocketAddr) {
    let Some(own) = cx.table.get(cx.local.hash) else {
        return;
    };

    // Nothing is requested and the answer is ignored, so the request id and the salt do not matter.
    let delta = Message::Delta(Delta {
        sender: cx.sender(),
        ask: Ask(0),
        cookie: None,
        salt: Salt(0),
        wanted: List::default(),
        records: vec![cx.record_update(own)].into(),
        last: true,
        extensions: List::default(),
    });

    let exchange = cx.new_exchange_id();
    cx.open_exchange(exchange, Exchange::Announce, to, &[delta], TABLE_TIMEOUT);
}
