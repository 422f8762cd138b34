//! Brings a new node into the state in which it starts.

use std::time::Duration;

use super::Subsystems;
use crate::member::{MarkEffect, MetadataError};
use crate::protocol::context::Context;
use crate::protocol::interface::command::MetadataChange;
use crate::protocol::interface::effects::Event;
use crate::protocol::interface::saved::SavedState;
use crate::protocol::interface::startup::Startup;
use crate::protocol::lifecycle::Lifecycle;
use crate::protocol::metadata;
use crate::util::situation;

impl Subsystems {
    /// Applies the options, and restores the saved state.
    ///
    /// # Errors
    /// The maintenance window is invalid.
    pub fn start(&mut self, cx: &mut Context, startup: Startup) -> Result<(), MetadataError> {
        self.prober.on_wall_clock(cx, startup.since_epoch);
        self.watches.enabled = startup.detects_exits;
        if let Some(ring) = &startup.keyring {
            self.piggyback.keys.install(ring);
        }
        if startup.stores_events {
            self.piggyback.events.attach_store(&startup.saved.gaps);
        }
        if startup.serves_queries {
            self.queries.responder.enable();
        }
        if startup.expects_scale_downs {
            self.lifecycle.rejoin.scale_downs.expect();
        }
        if startup.marks_faulty_link {
            let effect = if startup.omits_when_marked {
                MarkEffect::Omit
            } else {
                MarkEffect::Demote
            };
            self.membership.enable_link_marks(effect);
        }

        // The join list holds the addresses to join. Host names among them must first be looked up.
        let Lifecycle { rejoin, joins, .. } = &mut self.lifecycle;
        rejoin.join_list.set(cx, startup.join);
        joins
            .held
            .set_awaits_lookup(rejoin.join_list.needs_lookup());

        self.restore_cluster(cx, &startup.saved);
        self.restore_events(cx, &startup.saved);

        if let Some(window) = startup.maintenance {
            let change = MetadataChange::BeginMaintenance(window);
            metadata::change_local(cx, &mut self.piggyback.gossip, &change)?;
        }
        self.finish_call(cx);
        Ok(())
    }

    /// Restores what the last run knew of its cluster, unless the node has moved to another one.
    fn restore_cluster(&mut self, cx: &mut Context, saved: &SavedState) {
        let rejoin = &mut self.lifecycle.rejoin;
        rejoin.history.note_others(saved.has_known_others);

        if rejoin.join_list.is_changing_cluster(saved) {
            if !saved.members.is_empty() {
                situation::note("saved-members-are-ignored");
                cx.emit(Event::SavedMembersIgnored(saved.members.clone()));
            }
            return;
        }

        self.piggyback.events.note_remembered(cx, &saved.members);
        rejoin.restore(cx, saved);
    }

    /// Restores the user events and their ages. A member skips the events that were sent before its first start,
    /// and recognises them by their age. Call this after `restore_cluster`, because it also records for how long each
    /// restored member has been known.
    fn restore_events(&mut self, cx: &mut Context, saved: &SavedState) {
        let events = &mut self.piggyback.events;
        // Restoring makes the node count as having joined before, so that it fetches all events that it lacks. A new
        // node must not do that: it skips the events that precede its join. `saved.marks` says how far the node had
        // received the events of each sender.
        let is_new = !saved.has_known_others && saved.marks.is_empty() && saved.events.is_empty();
        if !is_new {
            events.on_restore_events(cx, &saved.events, &saved.marks);
        }

        events.restore_ages(cx, &saved.ages.events);
        events.restore_wall_clock_ages(cx, &saved.ages);
        events.restore_peer_ages(cx, &saved.ages.peers);

        // This is the time since the node's first start. Until it has known another member, every start is its first.
        let age = if saved.has_known_others {
            saved.ages.member
        } else {
            Some(Duration::ZERO)
        };
        if let Some(age) = age {
            events.set_first_start(cx, age);
        }

        // The senders of the stored events must stay known by name, even if they are no longer members.
        for origin in &saved.origins {
            events.retain_origin(cx, origin);
        }
        // Peers have stored this node's events up to this one, so a leave need not wait for those again.
        if let Some(upto) = saved.handed_over {
            events.restore_handover(cx, upto);
        }
    }
}
