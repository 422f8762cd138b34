//! Writes received events to the store, and tells the core when they are durable.
//!
//! A node's own events need no delay, because an agent publishes them only once they are stored.

use std::time::Duration;

use rumord::member::EventRef;
use rumord::protocol::{Command, Event, Input};

use super::{Scheduled, World};
use crate::engine::disk::Write;
use crate::engine::process::ProcessId;
use crate::engine::queue::Class;

impl World {
    /// Sets the time that every disk takes to make a received event durable. The default is zero.
    pub fn set_disk_latency(&mut self, latency: Duration) {
        self.disk_latency = latency;
    }

    /// Keeps the disk of a process from completing any write for `length`.
    pub fn stall_disk(&mut self, id: ProcessId, length: Duration) {
        let process = &mut self.processes[id.0];
        process.disk.stalled_until = process.disk.stalled_until.max(self.now + length);
        self.trace.note(
            self.now,
            Some(process),
            "stall-disk",
            format_args!("{length:?}"),
        );
    }

    /// Ends a stall of the disk of a process.
    pub fn resume_disk(&mut self, id: ProcessId) {
        let disk = &mut self.processes[id.0].disk;
        (disk.stalled_until, disk.is_syncing) = (self.now, false);
        self.schedule_sync(id);
    }

    /// Starts to write `event`, if it is a user event or a gap.
    pub(super) fn write(&mut self, id: ProcessId, event: &Event) {
        let process = &mut self.processes[id.0];
        let (first, last, origin) = match event {
            Event::User(it) => (
                it.event_ref(),
                it.sequence,
                process.node.record_of(&it.origin),
            ),
            Event::UserMissed { first, last } => (*first, *last, None),
            _ => return,
        };
        let running = origin
            .map(|it| it.standing)
            .filter(|it| it.status.is_active());
        let write = Write {
            event: event.clone(),
            first,
            last,
            running_origin: running.map(|it| it.generation),
        };
        process.disk.write(self.now, self.disk_latency, write);
    }

    /// Moves the durable writes into the store, which checks them. Returns their events.
    pub(super) fn sync(&mut self, id: ProcessId) -> Vec<EventRef> {
        let (now_ms, mut stored) = (self.now_ms(), Vec::new());
        while let Some(write) = self.processes[id.0].disk.pop_durable(self.now) {
            let process = &mut self.processes[id.0];
            if let Event::User(event) = &write.event {
                stored.push(write.first);
                process.store.stored_ms.insert(write.first, now_ms);
                if let Some(generation) = write.running_origin {
                    process.store.note_running_origin(event, generation);
                }
            }
            let taken = process.store.take(&write.event, &self.published);
            let kept = self.checker.invariant_events(self.now, process, taken);
            self.report(kept);
        }
        self.schedule_sync(id);
        stored
    }

    /// Tells a core that `events` are durable, and which of them have lost their key.
    pub(super) fn confirm_stored(&mut self, id: ProcessId, events: &[EventRef]) {
        let store = &self.processes[id.0].store;
        let rejected = Vec::from_iter(
            events
                .iter()
                .copied()
                .filter(|it| store.rejected.contains(it)),
        );
        if !rejected.is_empty() {
            self.execute(id, Command::RejectEvents(&rejected));
        }
        self.feed(id, Input::Stored { events });
    }

    pub(super) fn schedule_sync(&mut self, id: ProcessId) {
        let disk = &mut self.processes[id.0].disk;
        if let Some(at) = disk.next_sync().filter(|_| !disk.is_syncing) {
            disk.is_syncing = true;
            self.queue
                .push(at.max(self.now), Class::Delivery, Scheduled::Sync(id));
        }
    }

    /// Handles a scheduled sync. A suspended process schedules another when it resumes.
    pub(super) fn on_sync(&mut self, id: ProcessId) {
        let process = &mut self.processes[id.0];
        process.disk.is_syncing = false;
        if process.runs() {
            let events = self.sync(id);
            let (process, last) = (Some(&self.processes[id.0]), events.last());
            self.trace.note(
                self.now,
                process,
                "sync",
                format_args!("{} {last:?}", events.len()),
            );
            self.changes += 1;
            self.confirm_stored(id, &events);
        }
    }
}
