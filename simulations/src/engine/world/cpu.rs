//! CPUs that several processes share.
//!
//! By default a process handles its input in no time. On a shared CPU it waits in a run queue, and
//! each turn occupies the CPU in proportion to the messages received and sent. More traffic then
//! delays acks and timers, which is the feedback behind congestion collapse.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use rumord::internals::protocol::Transport;

use super::{Scheduled, World};
use crate::engine::process::{Condition, Process, ProcessId};
use crate::engine::queue::Class;

/// The cost of a TCP message in datagrams, including its share of the connection's setup.
const STREAM_COST: u64 = 4;

/// Identifies a shared CPU.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CpuId(usize);

#[derive(Debug, Default)]
struct Cpu {
    message_cost: Duration,
    run_queue: VecDeque<ProcessId>,
    /// Whether the next turn is scheduled.
    busy: bool,
}

/// All shared CPUs and their processes.
#[derive(Debug, Default)]
pub(super) struct Scheduler {
    cpus: Vec<Cpu>,
    assigned: BTreeMap<ProcessId, CpuId>,
    /// The processes that are in a run queue.
    runnable: BTreeSet<ProcessId>,
}

impl Scheduler {
    /// Whether the process runs on a shared CPU.
    pub(super) fn manages(&self, id: ProcessId) -> bool {
        self.assigned.contains_key(&id)
    }
}

impl World {
    /// Adds a CPU on which waking a process, receiving a datagram and sending one each take
    /// `message_cost`. To model several cores, divide the cost by their number.
    pub fn add_cpu(&mut self, message_cost: Duration) -> CpuId {
        self.scheduler.cpus.push(Cpu {
            message_cost,
            ..Cpu::default()
        });
        CpuId(self.scheduler.cpus.len() - 1)
    }

    /// Changes the speed of a CPU, as when other programs compete for it.
    pub fn set_message_cost(&mut self, cpu: CpuId, message_cost: Duration) {
        self.scheduler.cpus[cpu.0].message_cost = message_cost;
    }

    /// Moves a process to a shared CPU.
    pub fn assign_cpu(&mut self, id: ProcessId, cpu: CpuId) {
        self.scheduler.assigned.insert(id, cpu);
    }

    /// Queues a process for a turn on its CPU. Returns `false` if it does not share one.
    pub(super) fn wait_for_cpu(&mut self, id: ProcessId) -> bool {
        let Some(&cpu) = self.scheduler.assigned.get(&id) else {
            return false;
        };
        let state = &mut self.scheduler.cpus[cpu.0];
        let is_newly_runnable = self.scheduler.runnable.insert(id);
        if is_newly_runnable {
            state.run_queue.push_back(id);
        }

        // On a busy CPU, each turn schedules the next.
        if !state.busy {
            state.busy = true;
            self.queue
                .push(self.now, Class::Deadline, Scheduled::Turn(cpu));
        }
        true
    }

    /// Runs the next process in the queue. Like the daemon, it handles input before timers.
    pub(super) fn on_turn(&mut self, cpu: CpuId) {
        let state = &mut self.scheduler.cpus[cpu.0];
        let Some(id) = state.run_queue.pop_front() else {
            state.busy = false;
            return;
        };

        let message_cost = state.message_cost;
        self.scheduler.runnable.remove(&id);

        let process = &mut self.processes[id.0];
        let work_before = work_done(process);
        if process.condition == Condition::Running {
            for arrival in std::mem::take(&mut process.inbox) {
                self.handle_arrival(id, arrival);
            }
        }
        self.on_deadline(id);

        // Waking the process costs as much as one datagram.
        let work = 1 + work_done(&self.processes[id.0]) - work_before;
        let end = self.now + message_cost * work as u32;
        self.queue.push(end, Class::Deadline, Scheduled::Turn(cpu));
    }
}

/// The messages that a process has received and sent, weighted by their cost.
fn work_done(process: &Process) -> u64 {
    let messages = process.node.stats().messages.iter();
    messages
        .map(|((_, _, transport), count)| match transport {
            Transport::Datagram => count,
            Transport::Stream => STREAM_COST * count,
        })
        .sum()
}
