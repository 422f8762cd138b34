//! Fetches metadata from its owner over UDP, after a fetch over TCP has become overdue.
//!
//! The record is split into *fragments* of one datagram each. A member whose TCP is blocked stays alive, so the health
//! of its services must keep arriving. Gossip carries small changes as patches, but those are not enough: after one is
//! lost or too large, none of the later ones applies.
//!
//! The wire format allows 32 fragments of 900 bytes, so a record of up to 28 kB arrives this way, a few seconds late.
//!
//! Large metadata is gossiped only as an announcement. `cx.announced` holds those whose metadata has not arrived.

use std::net::SocketAddr;

use super::excerpts::complete;
use crate::member::{NameHash, Version};
use crate::protocol::context::Context;
use crate::protocol::gossip::bare_gossip;
use crate::time::TokenBucket;
use crate::util::situation;
use crate::util::sorted::SortedMap;
use crate::wire::{Extension, Fragment, Message, News, RecordUpdate};

/// The bytes per second that a node sends as fragments, and their burst. This is enough for the largest record once a
/// second.
const SEND_RATE: u32 = 32 * 1024;

/// The fragments being received, and the budget for sending them.
#[derive(Clone, Debug)]
pub struct Fragments {
    received: SortedMap<NameHash, Vec<Fragment>>,
    budget: TokenBucket,
}

/// Asks `member` for its record, at the address in its announcement.
pub(super) fn request(cx: &mut Context, member: NameHash) {
    let wanted = cx.announced.wanted(member);
    if let Some(to) = wanted.and_then(|(process, _)| cx.announced.address(member, process)) {
        send(cx, to, Extension::mark(Extension::FRAGMENTS_WANTED));
    }
}

/// Sends `extension` in a datagram of its own, unless this node is silent: it has yielded its name to another process.
fn send(cx: &mut Context, to: SocketAddr, extension: Extension) {
    if !cx.is_silent() {
        let sender = cx.sender();
        let mut gossip = bare_gossip(cx, Vec::new());
        gossip.extensions.push(extension);
        cx.send(to, &Message::News(News { sender, gossip }));
    }
}

impl Fragments {
    pub fn new() -> Self {
        Fragments {
            received: SortedMap::new(),
            budget: TokenBucket::new(SEND_RATE, SEND_RATE),
        }
    }

    /// Whether `news` is a member's request for this node's record.
    pub fn is_request(cx: &Context, news: &News) -> bool {
        news.gossip.extensions.has(Extension::FRAGMENTS_WANTED)
            && cx.table.is_active(news.sender.member)
    }

    /// Sends this node's record to `member`.
    pub fn serve(&mut self, cx: &mut Context, member: NameHash) {
        if self.budget.wait(cx.now).is_zero()
            && let Some(to) = cx.address_of(member)
            && let Some(own) = cx.table.get(cx.local.hash)
        {
            // The heartbeat version is left out. A retry then has the same bytes, so the receiver can combine the
            // fragments of several attempts.
            let (record, content) = cx.pack(RecordUpdate {
                version: Version::default(),
                ..cx.unpacked_update(own)
            });
            let fragments = Fragment::split(&record, &content);
            // A record that is too large has no fragments. Packing it was expensive all the same, so it is charged a
            // whole burst.
            let bytes = fragments
                .iter()
                .map(|fragment| fragment.bytes.len())
                .reduce(|a, b| a + b);
            self.budget
                .take(cx.now, bytes.unwrap_or(SEND_RATE as usize));
            for fragment in fragments {
                send(cx, to, fragment);
            }
        }
    }

    /// Stores a fragment in `news`. Returns the sender's record once it is complete.
    pub fn receive(&mut self, cx: &mut Context, news: &News) -> Option<RecordUpdate> {
        let member = news.sender.member;
        let fragment = Fragment::find(&news.gossip)?;
        // Only overdue metadata is requested, so any other fragment is unwanted.
        if !cx.announced.is_overdue(member) {
            return None;
        }

        self.received
            .retain(|&owner, _| cx.announced.is_overdue(owner));

        // This bounds the memory at as many partial records as four periods request. They carry no age by which to
        // choose one, so all are dropped. That costs only time, because overdue records are requested again.
        if self.received.len() >= 4 * RETRIES_PER_PERIOD && !self.received.contains_key(&member) {
            self.received.clear();
        }
        let held = self.received.get_or_insert_with(member, Vec::new);

        // Fragments with another checksum belong to another version of the record. A repeated one replaces its copy.
        held.retain(|other| other.checksum == fragment.checksum && other.index != fragment.index);
        held.insert(
            held.partition_point(|other| other.index < fragment.index),
            fragment,
        );
        let (record, content) = Fragment::join(member, held)?;
        self.received.remove(&member);
        situation::note("metadata-arrives-in-fragments");
        complete(cx, &record, Some(content))
    }
}

/// The maximum number of overdue fetches retried per period.
pub(super) const RETRIES_PER_PERIOD: usize = 4;
