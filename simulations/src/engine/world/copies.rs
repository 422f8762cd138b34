//! Copies a host, as virtual machines allow: boots a clone of its disk, or resumes a snapshot of its
//! memory.

use std::net::SocketAddr;
use std::sync::Arc;

use rumord::internals::situation;
use rumord::time::Instant;

use super::{AddressChoice, Restart, World};
use crate::engine::cipher::Cipher;
use crate::engine::invariants::ProbeMeter;
use crate::engine::process::{Clock, Condition, Lateness, Process, ProcessId};

/// The memory and disk of a process at one time.
pub struct Snapshot {
    process: Process,
    taken_at: Instant,
    probe_meter: ProbeMeter,
}

impl World {
    /// Boots a copy of the data directory of `id` at a new address. The original may keep running.
    pub fn boot_clone(&mut self, id: ProcessId, join: Vec<SocketAddr>) -> ProcessId {
        let elsewhere = Restart {
            address: AddressChoice::Fresh,
            ..Restart::default()
        };
        self.start_after(id, elsewhere, join)
    }

    /// Resumes the memory and disk that the stopped process `id` had at its end. Returns `None` if it
    /// had open streams, or if its address is taken.
    pub fn revert_to(&mut self, id: ProcessId) -> Option<ProcessId> {
        let snapshot = self.snapshot(id)?;
        self.resume_snapshot(snapshot)
    }

    /// Copies the memory and disk of a process. Returns `None` if it has open streams.
    #[must_use]
    pub fn snapshot(&self, id: ProcessId) -> Option<Snapshot> {
        let old = &self.processes[id.0];
        let ring = old.cipher.ring()?;
        // Connections belong to the world and are not copied, so the copy could not continue them.
        if old.node.state().streams > 0 {
            return None;
        }

        let process = Process {
            name: old.name.clone(),
            cluster: old.cluster.clone(),
            joins: old.joins.clone(),
            condition: Condition::Running,
            node: old.node.clone(),
            config: old.config.clone(),
            lateness: Lateness::None,
            events: Vec::new(),
            store: old.store.clone(),
            disk: old.disk.clone(),
            sent: old.sent.clone(),
            ended_at: None,
            restored_from: None,
            starved_until: None,
            delayed_deadline: None,
            cipher: Cipher::new(&old.cluster, Arc::clone(ring), self.options.sealing),
            inbox: Default::default(),
            unsent: Vec::new(),
            ..*old
        };

        let taken_at = old.ended_at.unwrap_or(self.now);
        Some(Snapshot {
            probe_meter: self.checker.probe_meter(id),
            process,
            taken_at,
        })
    }

    /// Resumes a snapshot, as after reverting a virtual machine. Its monotonic clock continues where
    /// it stopped. Returns `None` if its address is taken.
    pub fn resume_snapshot(&mut self, snapshot: Snapshot) -> Option<ProcessId> {
        let Snapshot {
            mut process,
            taken_at,
            probe_meter,
        } = snapshot;
        let id = process.id;
        let copy = ProcessId(self.processes.len());
        if self.listeners.contains_key(&process.address) {
            return None;
        }

        process.id = copy;
        // A sync that was scheduled belongs to the original. The copy schedules its own below.
        process.disk.is_syncing = false;
        process.clock = Clock {
            started: self.now,
            origin: process.clock.local(taken_at),
            ..process.clock
        };

        process.store = process.store.inherited_by(copy);

        // The copy's clock has missed the time since the snapshot, so its events seem that much younger.
        let hidden_time = self.now.since(taken_at);
        process.store.hidden_time += hidden_time;
        for stored_ms in process.store.stored_ms.values_mut() {
            *stored_ms += hidden_time.as_millis() as u64;
        }

        self.trace
            .note(self.now, Some(&process), "revert", format_args!("{id}"));
        situation::note_if("discarded-run-has-probed", || {
            self.checker.probe_meter(id) != probe_meter
        });

        self.checker.inherit_probes(copy, probe_meter);
        self.listeners.insert(process.address, copy);
        self.failed_hosts.remove(&process.address);
        self.processes.push(process);
        self.request_condition_check();

        self.schedule_deadline(copy);
        self.schedule_sync(copy);
        self.read_wall_clock(copy);
        Some(copy)
    }
}
