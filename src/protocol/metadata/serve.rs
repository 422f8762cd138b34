//! Serves metadata that is too large for gossip to the members that fetch it over TCP.

use crate::protocol::context::Context;
use crate::protocol::interface::effects::StreamId;
use crate::protocol::stats::Queue;
use crate::time::TokenBucket;
use crate::wire::packing::PART_BYTES_MAX;
use crate::wire::{Message, Pull, RecordUpdate, Values};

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

    /// Answers a request for a member's metadata. The answer is empty if this node lacks that version or is over its
    /// budget; the requester then asks another member that has the metadata.
    pub fn on_pull(&mut self, cx: &mut Context, stream: StreamId, pull: &Pull) {
        cx.observe_sender(&pull.sender);
        let has_budget = self.serve_budget.wait(cx.now).is_zero();
        let mut update = requested_update(cx, pull);
        if !has_budget && update.take().is_some() {
            cx.drop_for_limit(Queue::Pulls);
        }

        // Metadata that is too large even for a record on a stream is sent ahead in parts. `content` is then the whole
        // of it, and the record holds only a stand-in. Otherwise `content` is empty.
        let (record, content) = update.map(|update| cx.pack(update)).unzip();
        let content = content.unwrap_or_default();
        let part = |part: &[u8]| Message::MetadataPart(part.to_vec().into());
        let mut messages: Vec<_> = content.chunks(PART_BYTES_MAX).map(part).collect();
        messages.push(Message::Values(Values {
            sender: cx.sender(),
            records: Vec::from_iter(record).into(),
        }));

        let frames = cx.encode_stream(&messages);
        if has_budget {
            let bytes = frames.iter().map(Vec::len).sum();
            self.serve_budget.take(cx.now, bytes);
        }
        cx.answer_frames(stream, frames);
    }
}

/// The record that `pull` asks for, if this node has that version of its metadata or a newer one.
fn requested_update(cx: &Context, pull: &Pull) -> Option<RecordUpdate> {
    // An entry that is not `listed` is the expired record of a dead or left member, which is no longer passed on.
    let entry = cx.table.get(pull.member).filter(|entry| entry.listed)?;
    let is_same_process = entry.record.claim.process() == (pull.generation, pull.node_id);
    let is_new_enough = entry.record.current_metadata()?.version >= pull.digest.version;
    (is_same_process && is_new_enough).then(|| cx.unpacked_update(entry))
}
