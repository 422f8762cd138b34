//! Fills the gossip section of a message within a byte budget.
//!
//! Two message extensions add to single updates, and refer to them by index. A suspect or dead status has an *origin*,
//! which tells who decided it and on what evidence. An *announcement* is a record with a digest in place of large
//! metadata. Its *attachment* holds the patch from the previous version, and the receiver's *span*: the members to
//! which it must forward the change along the [tree](super::tree).

use super::Disseminator;
use super::queue::Form;
use crate::member::{NameHash, Status};
use crate::protocol::common::heartbeat_phi::ArrivalWindow;
use crate::protocol::context::{Context, state_update};
use crate::protocol::table::Entry;
use crate::util::situation;
use crate::wire;
use crate::wire::{
    Attachment, Attachments, Centiseconds, EXTENSIONS_MAX, Extension, Fingerprint, Flags,
    GenerationLow, Gossip, HEADER_BYTES, HeartbeatEntry, Heartbeats, Holders, List, Message,
    NameHashHigh, News, RecordUpdate, Span, StatusUpdate, Update, VerdictOrigin, VerdictOrigins,
    VersionLow,
};

/// The maximum encoded size of a heartbeat.
const HEARTBEAT_BYTES_MAX: usize = 10;
/// The maximum age of a forwarded heartbeat: ten minutes, in nanoseconds for speed.
const HEARTBEAT_AGE_MAX: u64 = 600_000_000_000;
/// The maximum size of a message without updates and heartbeats. A test checks it against the encoding.
const FIXED_BYTES_MAX: usize = HEADER_BYTES + 76;
/// The number of updates that may fail to fit before a message counts as full. A smaller update may still fit after a
/// large one, but trying a long queue to its end would waste time.
const MISFITS_MAX: usize = 8;

/// The gossip collected for one message, and the remaining room in bytes.
pub(super) struct Payload {
    pub(super) room: usize,
    pub(super) heartbeats: Heartbeats,
    pub(super) updates: Vec<Update>,
    /// The member of each update.
    members: Vec<NameHash>,
    origins: VerdictOrigins,
    attachments: Attachments,
    /// The remaining room in the extension that holds the attachments.
    attachment_room: usize,
    pub(super) extensions: List<Extension, EXTENSIONS_MAX>,
}

impl Payload {
    pub(super) fn new(budget: usize) -> Self {
        Payload {
            room: gossip_room(budget),
            heartbeats: Heartbeats::default(),
            updates: Vec::new(),
            members: Vec::new(),
            origins: List::default(),
            attachments: List::default(),
            attachment_room: Attachment::ENTRIES_BYTES_MAX,
            extensions: List::default(),
        }
    }

    /// Adds `update`, with its origin if it is a verdict. Returns `false` if they do not fit. A message has one update
    /// per member, so a second one is skipped and counts as added.
    fn put(&mut self, cx: &Context, member: NameHash, update: Update) -> bool {
        let origin = cx.verdict_origin(member);
        let Some(origin) = origin.filter(|_| !self.members.contains(&member)) else {
            return self.put_bare(member, update);
        };

        let mut bytes = origin.entry_bytes();
        if self.origins.is_empty() {
            bytes += VerdictOrigin::LIST_BYTES;
        }
        let total = bytes + wire::update_bytes(&update);
        if total > gossip_room(cx.datagram_budget()) {
            // No datagram holds both, and the update matters more.
            return self.put_bare(member, update);
        }

        let index = self.updates.len() as u8;
        let fits = total <= self.room && self.origins.len() < VerdictOrigins::MAX;
        if !fits || !self.put_bare(member, update) {
            return false;
        }

        self.room -= bytes;
        self.origins.push((index, origin.clone()));
        true
    }

    /// Like [`Self::put`], with an attachment. The update never goes without it, because that would make the receiver
    /// fetch the whole metadata over TCP.
    fn put_with(
        &mut self,
        cx: &Context,
        member: NameHash,
        update: Update,
        attachment: Attachment,
    ) -> bool {
        let is_empty = attachment == Attachment::default();
        if is_empty || self.members.contains(&member) {
            return self.put(cx, member, update);
        }

        let entry_bytes = attachment.entry_bytes();
        // The first attachment also pays for the list that holds them all.
        let bytes = entry_bytes + usize::from(self.attachments.is_empty()) * Attachment::LIST_BYTES;
        if entry_bytes > self.attachment_room || bytes > self.room {
            return false;
        }

        // The attachment's bytes are reserved first, so that the update cannot take them.
        let index = self.updates.len() as u8;
        self.room -= bytes;
        if !self.put(cx, member, update) {
            self.room += bytes;
            return false;
        }

        self.attachment_room -= entry_bytes;
        self.attachments.push((index, attachment));
        true
    }

    /// Encodes the collected origins and attachments. Call this once, after the last update.
    pub(super) fn finish(&mut self) {
        if !self.origins.is_empty() {
            self.extensions.push(Extension::verdicts(&self.origins));
        }
        if !self.attachments.is_empty() {
            self.extensions.push(Extension::patches(&self.attachments));
        }
    }

    /// The message that pushes the updates, if there are any.
    pub(super) fn into_push(mut self, cx: &Context) -> Option<Message> {
        self.finish();
        (!self.updates.is_empty()).then(|| {
            Message::News(News {
                sender: cx.sender(),
                gossip: Gossip {
                    extensions: self.extensions,
                    ..bare_gossip(cx, self.updates)
                },
            })
        })
    }

    /// Adds only `update`, unless `member` already has one. Returns `false` if it does not fit.
    fn put_bare(&mut self, member: NameHash, update: Update) -> bool {
        if self.members.contains(&member) {
            return true;
        }
        let bytes = wire::update_bytes(&update);
        if bytes > self.room || self.updates.len() >= List::<Update, 128>::MAX {
            return false;
        }

        self.room -= bytes;
        self.updates.push(update);
        self.members.push(member);
        true
    }
}

impl Disseminator {
    /// Adds the current state of `member`, if it is still listed. An announcement gets its patch
    /// and the receiver's `span` in the tree. Returns `false` if there is no room.
    pub(super) fn put(
        &self,
        cx: &Context,
        payload: &mut Payload,
        member: NameHash,
        form: Form,
        span: Span,
    ) -> bool {
        let Some(update) = update_for(cx, member, form) else {
            return true;
        };
        let Update::Announced(announcement) = &update else {
            return payload.put(cx, member, update);
        };
        let patch = self.tree.patch(announcement);
        payload.put_with(cx, member, update, Attachment { span, patch })
    }

    /// Adds queued updates, least transmitted first and then by urgency.
    pub(super) fn add_queued(&mut self, cx: &Context, payload: &mut Payload) {
        if self.queue.len() == 0 {
            return;
        }

        let mut misfits = 0;
        for (member, form) in self.queue.to_piggyback() {
            if self.put(cx, payload, member, form, Span::None) {
                self.queue.piggybacked(member);
                continue;
            }
            misfits += 1;
            if misfits == MISFITS_MAX {
                break;
            }
        }
    }

    /// Adds the most recently changed records, for a peer whose table differs.
    pub(super) fn add_recent(&self, cx: &Context, payload: &mut Payload) {
        for member in self.queue.recent() {
            if !self.put(cx, payload, member, Form::Record, Span::None) {
                break;
            }
        }
    }

    /// Adds the heartbeats of members other than `peer`. They take turns in the order of their name hashes, continuing
    /// where the previous message stopped.
    pub(super) fn add_heartbeats(&mut self, cx: &Context, peer: NameHash, payload: &mut Payload) {
        let fitting = payload.room / HEARTBEAT_BYTES_MAX;
        let wanted = cx.config.heartbeats_per_message.min(fitting);

        // The scan skips members without a recent heartbeat. Its bound keeps a message cheap if most members lack one.
        let ring_size = cx.table.active().len();
        let mut position = cx.table.ring_after(self.heartbeat_cursor);
        let mut looks_left = ring_size.min(4 * wanted);
        let mut picked = 0;
        while looks_left > 0 && picked < wanted {
            if position >= ring_size {
                position = 0;
            }
            let (member, entry) = cx.table.active_at(position);
            self.heartbeat_cursor = member;
            position += 1;
            looks_left -= 1;

            if member != peer
                && let Some(beat) = heartbeat_entry(cx, member, entry)
            {
                payload.heartbeats.push(beat);
                picked += 1;
            }
        }

        payload.room -= picked * HEARTBEAT_BYTES_MAX;
    }
}

/// Tells `member`, which receives the message, its own status unless that is alive, so that it can refute.
pub(super) fn add_peer_status(cx: &Context, member: NameHash, payload: &mut Payload) {
    let Some(entry) = cx.table.get(member) else {
        return;
    };

    let claim = entry.record.claim;
    let age = entry.age(cx.now);
    let record = || {
        let update = state_update(&entry.record, entry.version, claim);
        Update::Record(RecordUpdate { age, ..update })
    };

    // A record is unlisted once its retention has ended, and anti-entropy then no longer carries it. It is sent whole,
    // because the receiver may be another process of that member, which could not apply a bare status.
    let has_record = !entry.listed && payload.put_bare(member, record());
    situation::note_if("unlisted-tombstone-is-sent", || has_record);

    if !has_record && claim.status != Status::Alive {
        let accusation = StatusUpdate::of(member, &claim, age);
        payload.put_bare(member, Update::Status(accusation));
    }
}

/// The heartbeat of `member`, unless none is known or it is too old to forward.
fn heartbeat_entry(
    cx: &Context,
    member: NameHash,
    entry: &Entry<ArrivalWindow>,
) -> Option<HeartbeatEntry> {
    let version = entry.version;
    let age = cx
        .now
        .as_nanos()
        .saturating_sub(entry.counted_at.as_nanos());
    let has_heartbeat = version.0 > 0;
    (has_heartbeat && age < HEARTBEAT_AGE_MAX).then(|| HeartbeatEntry {
        member: NameHashHigh::of(member),
        generation: GenerationLow::of(entry.record.claim.generation),
        version: VersionLow::of(version),
        age: Centiseconds::from_nanos(age),
    })
}

/// The update for `member`, or `None` if it is no longer listed.
fn update_for(cx: &Context, member: NameHash, form: Form) -> Option<Update> {
    let entry = cx.table.get(member).filter(|entry| entry.listed)?;
    let update = match form {
        Form::Status => {
            let age = entry.age(cx.now);
            Update::Status(StatusUpdate::of(member, &entry.record.claim, age))
        }
        Form::Record => cx.datagram_update(member, entry),
    };
    Some(update)
}

/// A gossip section that contains only `updates`.
pub fn bare_gossip(cx: &Context, updates: Vec<Update>) -> Gossip {
    Gossip {
        fingerprint: Fingerprint(cx.table.fingerprint()),
        flags: Flags {
            quiet: cx.is_quiet(),
        },
        updates: updates.into(),
        heartbeats: Heartbeats::default(),
        holders: Holders::Omitted,
        extensions: List::default(),
    }
}

/// A gossip section with as many of the first `updates` as fit into a datagram.
pub fn fitting_gossip(cx: &Context, updates: impl Iterator<Item = Update>) -> Gossip {
    let room = gossip_room(cx.datagram_budget());
    let mut bytes = 0;
    let fitting = updates.take(List::<Update, 128>::MAX).take_while(|update| {
        bytes += wire::update_bytes(update);
        bytes <= room
    });
    bare_gossip(cx, fitting.collect())
}

/// The room for gossip in an otherwise empty message of `budget` bytes.
pub(super) fn gossip_room(budget: usize) -> usize {
    budget.saturating_sub(FIXED_BYTES_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::member::{Generation, Version};
    use crate::wire::{ClusterTag, Message, PeriodPhase, Ping, ProbeSeq, Sender, Target};

    #[test]
    fn the_longest_message_without_gossip_fits_its_bound() {
        let (member, generation) = (NameHash::MIN, Generation(u64::MAX));
        let ping = Ping {
            sender: Sender {
                member,
                generation,
                version: Version(u64::MAX),
            },
            seq: ProbeSeq(u32::MAX),
            target: Target { member, generation },
            period: PeriodPhase::default(),
            gossip: Gossip::default(),
        };
        let payload = wire::encode(ClusterTag::of("c"), &Message::Ping(ping));
        // A list of over 250 items would need a longer length prefix, but none is that long.
        assert!(payload.len() <= FIXED_BYTES_MAX, "{}", payload.len());
    }
}
