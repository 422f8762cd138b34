//! Member metadata: address, tags, services and maintenance leases.
//!
//! Only its owner changes metadata, and raises its version each time ([`local`]). Metadata too
//! large for a datagram is announced by digest. Receivers build it from the attached patch
//! ([`patching`]), or else fetch it once over TCP ([`fetch`]). If that fails, they ask for
//! [`fragments`] over UDP.
//!
//! A status never waits for a fetch, because the announcement carries it. Until the fetch
//! completes, the table and its fingerprint show the previous metadata, so anti-entropy repairs a
//! failed fetch. The metadata itself and pending announcements are part of the shared member table.
//!
//! A peer also fetches the metadata if it has missed a version, or if the owner changes its address or begins a
//! maintenance window. Patches have their own budget, of the same size as `push_rate`, so they cannot delay
//! verdicts. Those that exceed it wait in a queue.

mod correction;
mod excerpts;
mod fetch;
mod fragments;
mod local;
mod patching;
#[cfg(test)]
mod tests;

use super::context::Context;
use super::outbox::StreamId;
use super::stats::Queue;
use crate::member::Capability;
use crate::time::TokenBucket;
use crate::wire::packing::PART_BYTES_MAX;
use crate::wire::{Message, MessageV2, Pull, Values};

pub use correction::{correct_announcement, correct_record};
pub use excerpts::{Parts, announce_excerpt};
pub use fetch::{
    accept_announcement, announcements_for_joiner, finish_announcement, is_as_announced,
    on_fetch_ended, reset, start_fetches, sweep_fetches,
};
pub use fragments::Fragments;
pub use local::{
    change_local, change_services, replace_local, set_attribute, set_tag, update_attribute,
    withdraw_services,
};
pub use patching::{Patcher, attachments};

// For the test of the table in `limits`.
#[cfg(test)]
pub use patching::FAULTY_PATCHES_PER_SECOND;

/// The rate in bytes per second at which metadata is served. It covers one large change in a large
/// cluster.
const SERVE_RATE: u32 = 4 << 20;
/// The burst size in bytes.
const SERVE_BURST: u32 = 4 << 20;

/// Serves large metadata to other members, within a rate limit.
#[derive(Clone, Debug)]
pub struct MetadataServer {
    serve_budget: TokenBucket,
}

impl MetadataServer {
    /// Creates a server with a full budget.
    pub fn new() -> Self {
        MetadataServer {
            serve_budget: TokenBucket::new(SERVE_RATE, SERVE_BURST),
        }
    }

    /// Answers a request for a member's metadata. The answer is empty if this node lacks that
    /// version or is over its budget; the requester then asks another holder.
    pub fn on_pull(&mut self, cx: &mut Context, stream: StreamId, pull: &Pull) {
        cx.observe_sender(&pull.sender);
        let entry = cx.table.get(pull.member).filter(|entry| entry.listed);
        let held = entry.filter(|entry| {
            let current = entry.record.current_metadata();
            let asked = (pull.generation, pull.node_id);
            entry.record.standing.instance() == asked
                && current.is_some_and(|held| held.version >= pull.digest.version)
        });
        let update = held.map(|entry| cx.unpacked_update(entry));
        let served = self.serve_budget.wait(cx.now).is_zero();
        if update.is_some() && !served {
            cx.drop_for_limit(Queue::Pulls);
        }
        let (record, content) = update.filter(|_| served).map(|it| cx.pack(it)).unzip();
        let is_older = cx.supports(pull.sender.member, Capability::KeyedState) == Some(false);
        let content = content.filter(|_| !is_older).unwrap_or_default();
        let part = |part: &[u8]| MessageV2::MetadataPart(part.to_vec().into()).encode(cx.cluster);
        let mut frames: Vec<_> = content.chunks(PART_BYTES_MAX).map(part).collect();
        let values = Values {
            sender: cx.sender(),
            records: Vec::from_iter(record).into(),
        };
        frames.extend(cx.encode_stream(&[Message::Values(values)]));
        if served {
            self.serve_budget
                .take(cx.now, frames.iter().map(Vec::len).sum());
        }
        cx.answer_frames(stream, frames);
    }
}
