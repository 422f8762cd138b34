//! Copies of a host: a clone of its disk, and a snapshot of its memory.

use std::net::SocketAddr;
use std::sync::Arc;

use super::{AddressChoice, Restart, World};
use crate::engine::cipher::Cipher;
use crate::engine::process::{Clock, Condition, Lateness, Process, ProcessId};
use crate::engine::store::EventStore;

impl World {
    /// Boots a copy of the data directory of `id` at a new address. The original may keep running.
    pub fn boot_clone(&mut self, id: ProcessId, join: Vec<SocketAddr>) -> ProcessId {
        let elsewhere = Restart {
            address: AddressChoice::Fresh,
            ..Restart::default()
        };
        self.start_after(id, elsewhere, join)
    }

    /// Resumes the memory and disk that the stopped process `id` had at its end, as after reverting
    /// a virtual machine. Its monotonic clock continues where it stopped. Returns `None` if it had
    /// open streams, or if its address is taken.
    pub fn revert_to(&mut self, id: ProcessId) -> Option<ProcessId> {
        let (old, copy) = (&self.processes[id.0], ProcessId(self.processes.len()));
        let (ended_at, ring) = old.ended_at.zip(old.cipher.ring())?;
        if old.node.state().streams > 0 || self.listeners.contains_key(&old.address) {
            return None;
        }
        let mut store = EventStore::of(copy, Some(&old.store));
        // The copied core is already attached to its store.
        store.attach();
        let process = Process {
            id: copy,
            name: old.name.clone(),
            cluster: old.cluster.clone(),
            joins: old.joins.clone(),
            condition: Condition::Running,
            node: old.node.clone(),
            config: old.config.clone(),
            clock: Clock {
                started: self.now,
                origin: old.clock.local(ended_at),
                ..old.clock
            },
            lateness: Lateness::None,
            events: Vec::new(),
            store,
            sent: old.sent.clone(),
            ended_at: None,
            starved_until: None,
            late: None,
            cipher: Cipher::new(&old.cluster, Arc::clone(ring), self.options.sealing),
            inbox: Default::default(),
            unsent: Vec::new(),
            ..*old
        };
        self.trace
            .note(self.now, Some(&process), "revert", format_args!("{id}"));
        self.checker.inherit_probes(copy, id);
        self.listeners.insert(process.address, copy);
        self.failed_hosts.remove(&process.address);
        self.processes.push(process);
        self.changes += 1;
        self.arm(copy);
        self.read_wall_clock(copy);
        Some(copy)
    }
}
