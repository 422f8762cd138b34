//! Answers the fetches of other members.

use crate::protocol::context::Context;
use crate::protocol::interface::effects::StreamId;
use crate::protocol::stats::Queue;
use crate::time::TokenBucket;
use crate::wire::packing::PART_BYTES_MAX;
use crate::wire::{Message, Pull, Values};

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
            entry.record.claim.process() == asked
                && current.is_some_and(|held| held.version >= pull.digest.version)
        });
        let update = held.map(|entry| cx.unpacked_update(entry));
        let served = self.serve_budget.wait(cx.now).is_zero();
        if update.is_some() && !served {
            cx.drop_for_limit(Queue::Pulls);
        }
        let (record, content) = if served {
            update.map(|update| cx.pack(update)).unzip()
        } else {
            (None, None)
        };
        let content = content.unwrap_or_default();
        let part = |part: &[u8]| Message::MetadataPart(part.to_vec().into());
        let mut messages: Vec<_> = content.chunks(PART_BYTES_MAX).map(part).collect();
        let values = Values {
            sender: cx.sender(),
            records: Vec::from_iter(record).into(),
        };
        messages.push(Message::Values(values));

        let frames = cx.encode_stream(&messages);
        if served {
            self.serve_budget
                .take(cx.now, frames.iter().map(Vec::len).sum());
        }
        cx.answer_frames(stream, frames);
    }
}
