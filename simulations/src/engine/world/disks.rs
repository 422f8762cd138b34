//! Writes received user events to the store, and tells the core (the protocol state machine) when
//! they are durable. A gap, a range of events that the core reports as missed, is written likewise.
//!
//! A node's own events need no delay, because an agent publishes them only once they are stored.

use std::time::Duration;

use rumord::member::EventRef;
use rumord::protocol::{Event, Input};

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
        disk.stalled_until = self.now;
        disk.is_syncing = false;
        self.schedule_sync(id);
    }

    /// Starts to write `event`, if it is a user event or a gap.
    pub(super) fn start_write(&mut self, id: ProcessId, event: &Event) {
        let process = &mut self.processes[id.0];
        let write = match event {
            Event::User(user_event) => {
                let origin = process.node.record_of(&user_event.origin);
                let running_origin = origin
                    .filter(|record| record.claim.status.is_active())
                    .map(|record| record.claim.generation);
                Write {
                    event: event.clone(),
                    first: user_event.event_ref(),
                    last: user_event.sequence,
                    running_origin,
                }
            }
            Event::UserMissed { first, last } => Write {
                event: event.clone(),
                first: *first,
                last: *last,
                running_origin: None,
            },
            _ => return,
        };
        process.disk.write(self.now, self.disk_latency, write);
    }

    /// Moves the durable writes into the store, which checks them. Returns their events.
    pub(super) fn store_durable_writes(&mut self, id: ProcessId) -> Vec<EventRef> {
        let now_ms = self.now_ms();
        let mut stored = Vec::new();
        while let Some(write) = self.processes[id.0].disk.pop_durable(self.now) {
            let process = &mut self.processes[id.0];
            if let Event::User(event) = &write.event {
                stored.push(write.first);
                process.store.stored_ms.insert(write.first, now_ms);
                if let Some(generation) = write.running_origin {
                    process.store.note_running_origin(event, generation);
                }
            }

            let checked = process.store.record(&write.event, &self.published);
            let result = self.checker.invariant_events(self.now, process, checked);
            self.report_if_violated(result);
        }

        self.schedule_sync(id);
        stored
    }

    /// Tells a core that `events` are durable, and which of them lost to another event with the
    /// same idempotency key.
    pub(super) fn confirm_stored(&mut self, id: ProcessId, events: &[EventRef]) {
        let store = &self.processes[id.0].store;
        let is_rejected = |event: &EventRef| store.rejected.contains(event);
        let rejected: Vec<EventRef> = events.iter().copied().filter(is_rejected).collect();
        if !rejected.is_empty() {
            self.feed(id, Input::EventsRejected(&rejected));
        }
        self.feed(id, Input::Stored { events });
    }

    /// Schedules a sync for the oldest write, unless one is scheduled already.
    pub(super) fn schedule_sync(&mut self, id: ProcessId) {
        let disk = &mut self.processes[id.0].disk;
        if !disk.is_syncing
            && let Some(at) = disk.next_sync()
        {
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
            let events = self.store_durable_writes(id);
            let process = Some(&self.processes[id.0]);
            let last = events.last();
            self.trace.note(
                self.now,
                process,
                "sync",
                format_args!("{} {last:?}", events.len()),
            );
            self.request_condition_check();
            self.confirm_stored(id, &events);
        }
    }
}
