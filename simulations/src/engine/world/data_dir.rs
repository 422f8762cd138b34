//! The data directory from which a process starts.

use std::time::Duration;

use rumord::protocol::SavedState;
use rumord::situation;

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
    /// Reads the data directory of `last`. Another address means another host, whose clock says nothing
    /// about the stored ages.
    pub(super) fn read_data_dir(&self, last: ProcessId, address: AddressChoice) -> DataDir {
        let (process, now_ms) = (&self.processes[last.0], self.now_ms());
        let (mut saved, mut store) = (self.saved_by(last), process.store.clone());
        if address != AddressChoice::Kept {
            saved.ages.peers.clear();
            store.has_lost_age = true;
            store.stored_ms.values_mut().for_each(|at| *at = now_ms);
        }
        situation::note_if("unsynced-writes-are-lost", || {
            process.disk.next_sync().is_some()
        });
        let marks = saved.marks.into_iter();
        saved.marks = marks
            .filter_map(|it| process.disk.durable_part(it))
            .collect();
        saved.events = store.restored();
        saved.gaps = store.undelivered();
        saved.origins = store.origins(self.retention_cutoff_ms());
        saved.ages.events = store.ages(now_ms);
        saved.ages.member =
            (!store.has_lost_age).then(|| Duration::from_millis(now_ms - store.first_start_ms));
        DataDir {
            writer: Some(last),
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
        if let (None, Some(earlier)) = (&saved.last_run.view, process.restored_from) {
            let earlier = self.saved_by(earlier);
            (saved.members, saved.last_run) = (earlier.members, earlier.last_run);
        }
        saved
    }
}
