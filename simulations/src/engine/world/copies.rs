//! Copies of a host: a clone of its disk, and a snapshot of its memory.

use std::net::SocketAddr;
use std::sync::Arc;

use rumord::situation;
use rumord::time::Instant;

use super::{AddressChoice, Restart, World};
use crate::engine::cipher::Cipher;
use crate::engine::invariants::ProbeMeter;
use crate::engine::process::{Clock, Condition, Lateness, Process, ProcessId};
use crate::engine::store::EventStore;

/// The memory and disk of a process at one time.
pub struct Snapshot {
    process: Process,
    taken: Instant,
    probes: ProbeMeter,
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
        let ring = old
            .cipher
            .ring()
            .filter(|_| old.node.state().streams == 0)?;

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
            late: None,
            cipher: Cipher::new(&old.cluster, Arc::clone(ring), self.options.sealing),
            inbox: Default::default(),
            unsent: Vec::new(),
            ..*old
        };

        let taken = old.ended_at.unwrap_or(self.now);
        Some(Snapshot {
            probes: self.checker.probe_meter(id),
            process,
            taken,
        })
    }

    /// Resumes a snapshot, as after reverting a virtual machine. Its monotonic clock continues where
    /// it stopped. Returns `None` if its address is taken.
    pub fn resume_snapshot(&mut self, snapshot: Snapshot) -> Option<ProcessId> {
        let Snapshot {
            mut process,
            taken,
            probes,
        } = snapshot;
        let id = process.id;
        let copy = ProcessId(self.processes.len());
        if self.listeners.contains_key(&process.address) {
            return None;
        }

        process.id = copy;
        process.disk.is_syncing = false;
        process.clock = Clock {
            started: self.now,
            origin: process.clock.local(taken),
            ..process.clock
        };

        process.store = EventStore::of(copy, process.store);
        process.store.hidden_time += self.now.since(taken);
        let stood_still = self.now.since(taken).as_millis() as u64;
        let stored = process.store.stored_ms.values_mut();
        stored.for_each(|at| *at += stood_still);

        self.trace
            .note(self.now, Some(&process), "revert", format_args!("{id}"));
        situation::note_if("discarded-run-has-probed", || {
            self.checker.probe_meter(id) != probes
        });

        self.checker.inherit_probes(copy, probes);
        self.listeners.insert(process.address, copy);
        self.failed_hosts.remove(&process.address);
        self.processes.push(process);
        self.changes += 1;

        self.arm(copy);
        self.schedule_sync(copy);
        self.read_wall_clock(copy);
        Some(copy)
    }
}
