//! Builds the data directory that a restarted process finds: the saved protocol state and the event
//! store.

use std::time::Duration;

use rumord::internals::situation;
use rumord::protocol::SavedState;

use super::{AddressChoice, World};
use crate::engine::process::ProcessId;
use crate::engine::store::EventStore;

/// The contents of a data directory. The default is empty.
#[derive(Default)]
pub(super) struct DataDir {
    /// The process that wrote it last.
    pub(super) writer: Option<ProcessId>,
    pub(super) saved: SavedState,
    pub(super) store: EventStore,
}

impl World {
    /// Reads the data directory of `writer`, for a process that starts at the chosen `address`.
    pub(super) fn read_data_dir(&self, writer: ProcessId, address: AddressChoice) -> DataDir {
        let process = &self.processes[writer.0];
        let now_ms = self.now_ms();
        let mut saved = self.saved_by(writer);
        let mut store = process.store.clone();

        // Another address means another host. Only its wall clock can tell how old the stored data is, so
        // the ages of the peers and of the member are unknown, and events count as stored just now.
        saved.ages.wall_clock_downtime = process.ended_at.map(|ended| self.now.since(ended));
        if address != AddressChoice::Kept {
            saved.ages.wall_clock_events = store.ages(now_ms);
            saved.ages.peers.clear();
            store.has_lost_age = true;
            store.stored_ms.values_mut().for_each(|at| *at = now_ms);
        }

        situation::note_if("unsynced-writes-are-lost", || {
            process.disk.next_sync().is_some()
        });
        // A mark is the number up to which one sequence of events is stored. Writes that were not
        // synced are lost, so the marks must not cover them.
        let marks = saved.marks.into_iter();
        saved.marks = marks
            .filter_map(|mark| process.disk.durable_part(mark))
            .collect();

        saved.events = store.restored();
        saved.gaps = store.undelivered();
        saved.origins = store.origins(self.retention_cutoff_ms());
        saved.ages.events = store.ages(now_ms);
        let age = Duration::from_millis(now_ms - store.first_start_ms);
        saved.ages.member = (!store.has_lost_age).then_some(age);
        saved.ages.wall_clock_member = Some(age);

        DataDir {
            writer: Some(writer),
            saved,
            store,
        }
    }

    /// The core's part of the state that the process `id` has saved.
    fn saved_by(&self, id: ProcessId) -> SavedState {
        let process = &self.processes[id.0];
        let ended = process.ended_at.unwrap_or(self.now);
        let saved = process.node.saved_state(process.clock.local(ended));
        let mut saved = saved.after(self.now.since(ended));
        saved
            .last_run
            .join
            .extend(process.joins.iter().map(ToString::to_string));

        // A process that never became a member leaves the membership of the run before it in place.
        if saved.last_run.view.is_none()
            && let Some(earlier) = process.restored_from
        {
            let earlier = self.saved_by(earlier);
            saved.members = earlier.members;
            saved.last_run = earlier.last_run;
        }
        saved
    }
}
