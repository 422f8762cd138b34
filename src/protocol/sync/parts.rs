//! Splits records, ids and buckets over datagrams or stream frames.
//!
//! These are what two members exchange to repair their tables. An *id* is a short hash that names a record, and a
//! *bucket* lists the ids in one section of a table.

use crate::protocol::context::Context;
use crate::wire::{self, Bucket, List, RecordUpdate, ShortId, Table};

/// The maximum number of datagrams per reply or request. Anything larger uses TCP, since one lost datagram repeats the
/// whole attempt.
pub(super) const DATAGRAMS_MAX: usize = 4;
/// The maximum size of a message without buckets, ids and records.
const FIXED_BYTES_MAX: usize = 96;
/// The maximum size of a bucket without its ids.
const BUCKET_BYTES_MAX: usize = 6;
/// Bytes of one id.
const ID_BYTES: usize = 4;
/// Bytes of records in one frame. This leaves a quarter of the frame limit for the rest of the message.
const FRAME_RECORD_BYTES: usize = 192 * 1024;
/// If the first frame of a table would be larger than this, an empty one precedes it. A joining node on a slow link
/// then knows early that the table is coming.
const PROMPT_BYTES_MAX: usize = 16 * 1024;

/// The content of one message.
#[derive(Debug, Default)]
pub(super) struct Part {
    pub(super) buckets: Vec<Bucket>,
    pub(super) wanted: Vec<ShortId>,
    pub(super) records: Vec<RecordUpdate>,
    bytes: usize,
}

/// Packs items in order into parts of at most `room` bytes. An oversized record gets a part of its
/// own.
#[derive(Debug)]
pub(super) struct Parts {
    room: usize,
    parts: Vec<Part>,
}

impl Parts {
    /// Parts for datagrams of at most `payload` bytes.
    pub(super) fn for_datagrams(payload: usize) -> Self {
        Parts::of(payload.saturating_sub(FIXED_BYTES_MAX))
    }

    /// Parts for the frames of a stream.
    pub(super) fn for_frames() -> Self {
        Parts::of(FRAME_RECORD_BYTES)
    }

    fn of(room: usize) -> Self {
        Parts {
            room,
            parts: vec![Part::default()],
        }
    }

    fn part_for(&mut self, bytes: usize) -> &mut Part {
        let is_full = |part: &Part| {
            let filled = part.bytes > 0 && part.bytes + bytes > self.room;
            // The wire format also limits the number of records in a message.
            filled || part.records.len() >= List::<(), 4096>::MAX
        };
        if self.parts.last().is_none_or(is_full) {
            self.parts.push(Part::default());
        }

        let last = self.parts.len() - 1;
        let part = &mut self.parts[last];
        part.bytes += bytes;
        part
    }

    pub(super) fn put_bucket(&mut self, bucket: Bucket) {
        let bytes = BUCKET_BYTES_MAX + ID_BYTES * bucket.ids.len();
        self.part_for(bytes).buckets.push(bucket);
    }

    pub(super) fn put_wanted(&mut self, wanted: Vec<ShortId>) {
        if !wanted.is_empty() {
            let bytes = ID_BYTES * wanted.len();
            self.part_for(bytes).wanted = wanted;
        }
    }

    pub(super) fn put_record(&mut self, record: RecordUpdate) {
        // `update_bytes` takes an `Update`. Wrapping the record and taking it out again saves a clone.
        let update = wire::Update::Record(record);
        let bytes = wire::update_bytes(&update);
        if let wire::Update::Record(record) = update {
            self.part_for(bytes).records.push(record);
        }
    }

    /// The parts, if there are at most `max` and none is too large.
    pub(super) fn few(self, max: usize) -> Option<Vec<Part>> {
        let fits = self.parts.iter().all(|part| part.bytes <= self.room);
        (fits && self.parts.len() <= max).then_some(self.parts)
    }

    pub(super) fn all(self) -> Vec<Part> {
        self.parts
    }
}

/// All records except the expired ones of dead and left members, split into frames for a joining node.
pub fn table_frames(cx: &Context) -> Vec<Table> {
    let mut parts = Parts::for_frames();
    for (_, entry) in cx.table.iter().filter(|(_, entry)| entry.listed) {
        parts.put_record(cx.record_update(entry));
    }

    let sender = cx.sender();
    let mut parts = parts.all();
    if parts[0].bytes > PROMPT_BYTES_MAX {
        parts.insert(0, Part::default());
    }

    let count = parts.len();
    parts
        .into_iter()
        .enumerate()
        .map(|(n, part)| Table {
            sender,
            records: part.records.into(),
            last: n + 1 == count,
        })
        .collect()
}
