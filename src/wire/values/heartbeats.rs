//! Heartbeats of other members, piggybacked on most messages.

use super::{Centiseconds, GenerationLow, NameHashHigh, VersionLow};

/// Maximum heartbeats per message.
pub const HEARTBEATS_MAX: usize = 32;
/// The number of heartbeats stored inline.
const INLINE_MAX: usize = 4;
/// The encoded size of one heartbeat.
pub(crate) const BYTES: usize = 10;

/// A forwarded heartbeat and its age.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct HeartbeatEntry {
    /// The member described.
    pub member: NameHashHigh,
    /// The member's generation, which increases with each restart.
    pub generation: GenerationLow,
    /// The member's heartbeat counter within that generation.
    pub version: VersionLow,
    /// Time since it was created, summed over all hops.
    pub age: Centiseconds,
}

impl HeartbeatEntry {
    pub(crate) fn to_wire(self) -> [u8; BYTES] {
        let [a, b, c, d] = self.member.0.to_be_bytes();
        let [e, f] = self.generation.0.to_be_bytes();
        let [g, h] = self.version.0.to_be_bytes();
        let [i, j] = self.age.0.to_be_bytes();
        [a, b, c, d, e, f, g, h, i, j]
    }

    pub(crate) fn from_wire([a, b, c, d, e, f, g, h, i, j]: [u8; BYTES]) -> Self {
        HeartbeatEntry {
            member: NameHashHigh(u32::from_be_bytes([a, b, c, d])),
            generation: GenerationLow(u16::from_be_bytes([e, f])),
            version: VersionLow(u16::from_be_bytes([g, h])),
            age: Centiseconds(u16::from_be_bytes([i, j])),
        }
    }
}

/// The heartbeats of one message, kept in wire form because they are usually written and read once.
/// Short lists are stored inline, since allocation would dominate their cost.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Heartbeats {
    /// The entries, while there are at most `INLINE_MAX`.
    inline: [u8; INLINE_MAX * BYTES],
    count: usize,
    /// Heap storage for all entries, once they exceed the inline capacity.
    heap: Vec<u8>,
}

impl Heartbeats {
    /// The number of entries.
    #[must_use]
    pub fn len(&self) -> usize {
        self.count
    }

    /// Whether there are no entries.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Appends a heartbeat.
    #[inline]
    pub fn push(&mut self, entry: HeartbeatEntry) {
        let begin = self.count * BYTES;
        self.count += 1;
        if let Some(place) = self.inline.get_mut(begin..begin + BYTES) {
            place.copy_from_slice(&entry.to_wire());
            return;
        }
        if self.heap.is_empty() {
            self.heap.extend_from_slice(&self.inline);
            // The derived `PartialEq` compares this field too, and `from_bytes` leaves it zeroed for a long list.
            self.inline = [0; INLINE_MAX * BYTES];
        }
        self.heap.extend_from_slice(&entry.to_wire());
    }

    /// The heartbeats in order.
    pub fn iter(&self) -> impl Iterator<Item = HeartbeatEntry> + '_ {
        let (all, _) = self.bytes().as_chunks();
        all.iter().copied().map(HeartbeatEntry::from_wire)
    }

    /// The encoded heartbeats.
    pub(crate) fn bytes(&self) -> &[u8] {
        self.inline.get(..self.count * BYTES).unwrap_or(&self.heap)
    }

    /// Reads all complete heartbeats from `bytes`.
    #[inline]
    pub(crate) fn from_bytes(bytes: &[u8]) -> Self {
        let mut heartbeats = Heartbeats {
            count: bytes.len() / BYTES,
            ..Heartbeats::default()
        };
        match heartbeats.inline.get_mut(..bytes.len()) {
            Some(inline) => inline.copy_from_slice(bytes),
            None => heartbeats.heap.extend_from_slice(bytes),
        }
        heartbeats
    }
}

impl Default for Heartbeats {
    fn default() -> Self {
        Heartbeats {
            inline: [0; INLINE_MAX * BYTES],
            count: 0,
            heap: Vec::new(),
        }
    }
}

impl From<Vec<HeartbeatEntry>> for Heartbeats {
    fn from(entries: Vec<HeartbeatEntry>) -> Self {
        let mut heartbeats = Heartbeats::default();
        for entry in entries {
            heartbeats.push(entry);
        }
        heartbeats
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn inline_and_heap_storage_keep_all_entries() {
        let told = |n: u8| HeartbeatEntry::from_wire([n; BYTES]);
        for count in 0..=HEARTBEATS_MAX {
            let all: Vec<HeartbeatEntry> = (0..count as u8).map(told).collect();
            let heartbeats = Heartbeats::from(all.clone());
            assert_eq!(heartbeats.iter().collect::<Vec<_>>(), all);
            assert_eq!(heartbeats.len(), count);
            assert_eq!(Heartbeats::from_bytes(heartbeats.bytes()), heartbeats);
        }
    }
}
