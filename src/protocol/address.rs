//! Changes the advertised address within one generation.

use std::net::SocketAddr;

use rand::seq::IndexedRandom;

use super::streams::{Exchange, TABLE_TIMEOUT};
use super::{Life, MetadataOutcome, Node, Outbox, RefusalReason};
use crate::member::{MetadataError, NameHash, Record};
use crate::wire::{Ask, Delta, List, Message, Salt};

/// Number of members that receive the new record over TCP.
const ANNOUNCE_FANOUT: usize = 3;

impl Node {
    /// Changes the advertised address and announces it.
    pub(super) fn set_address(
        &mut self,
        address: SocketAddr,
        out: &mut Outbox,
    ) -> Result<MetadataOutcome, MetadataError> {
        let Some(held) = self.own_metadata().filter(|held| held.address != address) else {
            return Ok(MetadataOutcome::Unchanged);
        };
        let mut metadata = (**held).clone();
        metadata.address = address;
        let lease_left = self.metadata.leases.left(self.local.hash, self.now);
        self.local.address_version = self.replace_own_metadata(metadata, lease_left, out)?;
        match self.life {
            Life::Ready => self.announce_address(out),
            Life::Joining => {
                self.joins.resume(self.now);
                self.on_join_due(out);
            }
            Life::Silent | Life::Leaving | Life::Forgotten => {}
        }
        Ok(MetadataOutcome::Changed)
    }

    /// Sends the local record to a few members. Gossip alone is not enough: it skips members that
    /// this node considers dead, and peers would fetch large metadata from the old address.
    fn announce_address(&mut self, out: &mut Outbox) {
        let peers = match self.table.active() {
            [] => self.table.dead(),
            active => active,
        };
        let peers = peers.sample(&mut self.rngs.join, ANNOUNCE_FANOUT);
        for peer in peers.copied().collect::<Vec<NameHash>>() {
            if let Some(to) = self.address_of(peer) {
                self.push_own_record(to, out);
            }
        }
    }

    /// Sends the local record over TCP as an anti-entropy delta, which every wire version accepts.
    fn push_own_record(&mut self, to: SocketAddr, out: &mut Outbox) {
        let Some(own) = self.table.get(self.local.hash) else {
            return;
        };
        let delta = Message::Delta(Delta {
            sender: self.sender(),
            ask: Ask(0),
            cookie: None,
            salt: Salt(0),
            wanted: List::default(),
            records: vec![self.record_update(own)].into(),
            last: true,
            extensions: List::default(),
        });
        let exchange = self.new_exchange_id();
        self.open_exchange(
            exchange,
            Exchange::Announce,
            to,
            &[delta],
            TABLE_TIMEOUT,
            out,
        );
    }

    /// Whether this node has changed its address and still claims its name.
    pub(super) fn has_moved(&self) -> bool {
        self.local.address_version > 0 && !self.is_silent()
    }

    /// Whether `record` describes this process before its latest address change.
    pub(super) fn predates_address(&self, record: &Record) -> bool {
        let version = record.current_metadata().map(|metadata| metadata.version);
        record.name.hash() == self.local.hash
            && record.standing.instance() == self.own_standing().instance()
            && version.is_some_and(|version| version < self.local.address_version)
    }

    /// Handles a join that `asked` refused because it lists this node at an earlier address:
    /// corrects its record and retries.
    pub(super) fn retry_after_move(
        &mut self,
        address: SocketAddr,
        asked: SocketAddr,
        out: &mut Outbox,
    ) {
        self.push_own_record(asked, out);
        self.on_join_refused(address, RefusalReason::Unavailable, out);
    }
}
