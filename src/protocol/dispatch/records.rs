//! Routes received records into the table.
//!
//! A record arrives whole, as a bare status, or as an *announcement* of metadata that must be patched or fetched. An
//! *excerpt* stands in for metadata that is too large for one record, and is treated as an announcement. Every form
//! ends in `merge_validated`, which passes a record under this node's name to the lifecycle, and any other to the
//! membership.
//!
//! A *holder* is a member from which announced metadata can be fetched. An *attachment* is data that travels with an
//! announcement, such as a patch from an earlier version of the metadata.

use super::Subsystems;
use crate::member::{NameHash, Version};
use crate::protocol::context::{Context, RequestSource, RunState};
use crate::protocol::interface::effects::{Event, ExchangeId};
use crate::protocol::membership::Source;
use crate::protocol::stats::Rejection;
use crate::protocol::sync::ReplySource;
use crate::protocol::{membership, metadata};
use crate::wire::{
    Announcement, Attachment, Delta, Difference, Gossip, RecordUpdate, StatusUpdate, Update, Values,
};

impl Subsystems {
    /// Merges the gossip section of a message. Returns the number of updates that changed the
    /// table.
    pub(super) fn merge_gossip(&mut self, cx: &mut Context, gossip: &Gossip) -> usize {
        self.piggyback.gossip.on_reports(cx, &gossip.extensions);
        self.membership.begin_message();

        // The origin of a suspicion or death must be known before the merge, whose event reports it.
        membership::receive_origins(cx, &mut self.piggyback.gossip, gossip);
        let attachments = metadata::attachments(cx, gossip);
        let changed = self.merge_updates(cx, &gossip.updates, &attachments);

        // Since `begin_message`, the merges have collected the deaths that the sender dates too late. It is told now.
        self.membership.correct_ages(cx);
        cx.record_forwarded_heartbeats(&gossip.heartbeats);
        changed
    }

    /// Merges updates in order. Each attachment comes with the index of its update. Returns the number of updates
    /// that changed the table.
    pub(super) fn merge_updates(
        &mut self,
        cx: &mut Context,
        updates: &[Update],
        attachments: &[(u8, Attachment)],
    ) -> usize {
        let attachment_at = |index| {
            let found = attachments.iter().find(|(at, _)| usize::from(*at) == index);
            found
                .map(|(_, attachment)| attachment.clone())
                .unwrap_or_default()
        };

        let mut changes = 0;
        for (index, update) in updates.iter().enumerate() {
            let changed = match update {
                Update::Record(incoming) => self.merge_record(cx, incoming, Source::Peer),
                Update::Status(incoming) => self.merge_status(cx, incoming),
                Update::Announced(incoming) => {
                    self.merge_announcement(cx, incoming, attachment_at(index))
                }
            };
            changes += usize::from(changed);
        }
        changes
    }

    /// Merges records in order. Returns the number that changed the table.
    pub(super) fn merge_records(
        &mut self,
        cx: &mut Context,
        records: &[RecordUpdate],
        source: Source,
    ) -> usize {
        records
            .iter()
            .filter(|record| self.merge_record(cx, record, source))
            .count()
    }

    fn merge_status(&mut self, cx: &mut Context, incoming: &StatusUpdate) -> bool {
        let Some(incoming) = self.membership.expand_status(cx, incoming) else {
            return false;
        };
        self.merge_validated(cx, &incoming, Source::Peer)
    }

    /// Merges an announcement. If it comes with a patch for the version in the table, that yields the whole record
    /// at once. Otherwise its status is merged now, and the metadata is fetched. Returns whether it changed the
    /// table or made this node await new metadata.
    fn merge_announcement(
        &mut self,
        cx: &mut Context,
        incoming: &Announcement,
        mut attachment: Attachment,
    ) -> bool {
        let patched = self.patcher.apply(cx, incoming, &mut attachment);
        self.piggyback
            .gossip
            .on_attachment(cx, incoming, attachment);

        if let Some(record) = patched {
            if let Err(reason) = cx.check_claim(&record.record) {
                cx.reject(reason);
                return false;
            }
            return self.merge_received(cx, &record, Source::Peer);
        }

        // If this announces a wrong copy of this node's own metadata, the node republishes the right one.
        metadata::correct_announcement(cx, &mut self.piggyback.gossip, incoming);
        let Some((update, awaits_metadata)) = metadata::accept_announcement(cx, incoming) else {
            return false;
        };
        let changed = self.merge_received(cx, &update, Source::Peer);
        metadata::finish_announcement(
            cx,
            &mut self.piggyback.gossip,
            incoming.name.hash(),
            awaits_metadata,
        );
        changed || awaits_metadata
    }

    /// Merges a complete record. Returns whether it changed the table.
    pub(super) fn merge_record(
        &mut self,
        cx: &mut Context,
        incoming: &RecordUpdate,
        source: Source,
    ) -> bool {
        let generation = incoming.record.claim.generation;
        // Generations are Unix times, and those far ahead of the clock are rejected. The local clock may be behind,
        // though, so a joiner trusts the generations in the table that admits it. Any other sender only casts a
        // vote, and it takes several votes to overrule the clock.
        if source == Source::JoinTable && cx.run_state == RunState::Joining {
            cx.wall.trust(cx.now, generation);
        } else {
            cx.observe_generation(generation);
        }

        match metadata::announce_excerpt(incoming) {
            Some(announcement) => self.merge_excerpt(cx, announcement),
            None => self.merge_whole(cx, incoming.clone(), source),
        }
    }

    /// Merges an excerpt as an announcement, once for each possible holder. The whole metadata is thus fetched from
    /// the sender, or else from its owner.
    fn merge_excerpt(&mut self, cx: &mut Context, mut announcement: Announcement) -> bool {
        let mut changed = false;
        for holder in cx.current_sender.into_iter().chain([announcement.holder]) {
            announcement.holder = holder;
            changed |= self.merge_announcement(cx, &announcement, Attachment::default());
        }
        changed
    }

    /// Decompresses, validates and merges a record that is no excerpt.
    pub(super) fn merge_whole(
        &mut self,
        cx: &mut Context,
        incoming: RecordUpdate,
        source: Source,
    ) -> bool {
        let incoming = cx.unpack(incoming);
        // If this is a wrong copy of this node's own metadata, the node republishes the right one.
        metadata::correct_record(cx, &mut self.piggyback.gossip, &incoming.record);

        let changed = match cx.check_record(&incoming.record) {
            Ok(()) => self.merge_received(cx, &incoming, source),
            Err(reason) => {
                cx.reject(reason);
                false
            }
        };
        // `unpack` may have cached data for a member that the table then did not take.
        cx.discard_unlisted(incoming.record.name.hash());
        changed
    }

    /// Merges a valid record. Its heartbeat `version` is zeroed unless it is plausible, because one that is far ahead
    /// would make all real heartbeats look old.
    fn merge_received(
        &mut self,
        cx: &mut Context,
        incoming: &RecordUpdate,
        source: Source,
    ) -> bool {
        if cx.has_plausible_heartbeat(incoming) {
            return self.merge_validated(cx, incoming, source);
        }

        let without_heartbeat = RecordUpdate {
            version: Version::default(),
            ..incoming.clone()
        };
        self.merge_validated(cx, &without_heartbeat, source)
    }

    fn merge_validated(
        &mut self,
        cx: &mut Context,
        incoming: &RecordUpdate,
        source: Source,
    ) -> bool {
        let member = incoming.record.name.hash();
        if member == cx.local.hash {
            self.membership.record_accuser(cx, incoming.record.claim);
            return self.lifecycle.on_claim(
                cx,
                &mut self.piggyback,
                &mut self.prober,
                &mut self.membership,
                &incoming.record,
            );
        }

        let changed = self.membership.merge_peer(
            cx,
            &mut self.piggyback.gossip,
            &mut self.prober,
            incoming,
            source,
        );
        if changed {
            self.piggyback.events.note_member(cx, member);
            self.watches.note_member(cx, member);
        }
        changed
    }

    /// Merges fetched metadata of `member`.
    pub(super) fn on_values(
        &mut self,
        cx: &mut Context,
        exchange: ExchangeId,
        member: NameHash,
        values: &Values,
    ) {
        cx.close_exchange(exchange);
        cx.observe_sender(&values.sender);
        self.note_reply_from(cx, values.sender.member);

        for record in values.records.iter() {
            if !metadata::is_as_announced(cx, member, &record.record) {
                cx.reject(Rejection::Metadata);
            } else if let Some(whole) = self.parts.complete(cx, exchange, record) {
                cx.emit(Event::MetadataFetched);
                cx.observe_generation(whole.record.claim.generation);
                self.merge_whole(cx, whole, Source::Peer);
            } else if let Some(announcement) = metadata::announce_excerpt(record) {
                // The holder did not supply the whole metadata, so another must be asked.
                self.merge_excerpt(cx, announcement);
            }
        }

        metadata::on_fetch_ended(cx, exchange, member);
    }

    /// Merges and answers a *delta*: the records that a peer sends during a comparison of the two tables.
    pub(super) fn on_delta(&mut self, cx: &mut Context, source: RequestSource, delta: &Delta) {
        if !self.sync.accept_delta(cx, source, delta) {
            return;
        }

        cx.observe_sender(&delta.sender);
        let adopted = self.merge_records(cx, &delta.records, Source::Peer);
        self.sync.answer_delta(cx, source, delta, adopted);
    }

    /// Merges the answer to an anti-entropy request.
    pub(super) fn on_difference(
        &mut self,
        cx: &mut Context,
        source: ReplySource,
        answer: &Difference,
    ) {
        if !self.sync.accept_difference(cx, source, answer) {
            return cx.reject(Rejection::Unsolicited);
        }

        cx.observe_sender(&answer.sender);
        self.note_reply_from(cx, answer.sender.member);

        let adopted = self.merge_records(cx, &answer.records, Source::Peer);
        self.sync
            .after_difference(cx, &mut self.prober, answer, adopted);
    }
}
