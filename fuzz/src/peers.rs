//! The `peers` target: fuzzes a running cluster with commands and with changes to messages in flight.
//!
//! The messages match their receivers' state, so this target reaches the code behind nonces, query
//! ids and metadata versions, which the `core` target would have to guess.

use std::time::Duration;

use rumord::wire::HEADER_BYTES;

use super::cluster::{Arrival, Cluster, MEMBERS};
use super::commands::{self, OPCODES, Opcode};
use super::cursor::{Cursor, put_chunk};
use super::script::source;

/// The maximum number of steps. Further input is ignored.
const STEPS_MAX: usize = 100;

/// A script opcode, chosen by a byte modulo the number of opcodes.
#[derive(Clone, Copy)]
#[repr(u8)]
enum Step {
    /// Runs a command. Operands: node and command.
    Command,
    /// Lets the cluster run. Operand: the number of deliveries and deadlines.
    Advance,
    /// Overwrites a part of the next message. Operands: offset in its body, and bytes.
    Overwrite,
    /// Changes the source of the next message. Operand: source.
    Redirect,
    /// Delivers the next message twice.
    Duplicate,
    /// Loses the next message.
    Drop,
    /// Crashes a node. Operand: node.
    Crash,
    /// Loses all TCP requests. Operand: the number of deliveries and deadlines.
    BlockTcp,
}

const STEPS: [Step; 8] = [
    Step::Command,
    Step::Advance,
    Step::Overwrite,
    Step::Redirect,
    Step::Duplicate,
    Step::Drop,
    Step::Crash,
    Step::BlockTcp,
];

/// Runs a script, and checks the invariants of every node after each of its inputs.
pub fn run(bytes: &[u8]) {
    play(bytes);
}

/// Like [`run`], but returns the cluster.
pub fn play(bytes: &[u8]) -> Cluster {
    let mut script = Cursor::new(bytes);
    let mut cluster = Cluster::formed();
    for _ in 0..STEPS_MAX {
        if !script.is_empty() {
            step(&mut cluster, &mut script);
        }
    }
    cluster.run(Duration::from_secs(1));
    cluster
}

fn step(cluster: &mut Cluster, script: &mut Cursor<'_>) {
    let node = |byte: u8| 1 + u16::from(byte) % MEMBERS;
    match STEPS[usize::from(script.byte()) % STEPS.len()] {
        Step::Command => {
            let node = node(script.byte());
            commands::read(script, node, |command| cluster.execute(node, command));
        }
        Step::Advance => (0..script.byte()).for_each(|_| _ = cluster.step()),
        Step::Overwrite => {
            let offset = usize::from(script.u16());
            let bytes = script.chunk();
            if let Some(frame) = cluster.next_arrival().and_then(Arrival::frame) {
                let start = HEADER_BYTES + offset % (frame.len() + 1 - HEADER_BYTES);
                let end = frame.len().min(start + bytes.len());
                frame.splice(start..end, bytes.iter().copied());
            }
        }
        Step::Redirect => {
            let forged = source(script.byte());
            if let Some(Arrival::Datagram(from, _) | Arrival::Request(_, from, _)) =
                cluster.next_arrival()
            {
                *from = forged;
            }
        }
        Step::Duplicate => {
            if let Some(next) = cluster.in_flight.front().cloned() {
                cluster.in_flight.push_front(next);
            }
        }
        Step::BlockTcp => {
            for _ in 0..script.byte() {
                match cluster.next_arrival() {
                    Some(Arrival::Request(..)) => drop(cluster.in_flight.pop_front()),
                    _ => _ = cluster.step(),
                }
            }
        }
        Step::Drop => drop(cluster.in_flight.pop_front()),
        Step::Crash => cluster.crash(node(script.byte())),
    }
}

/// The scripts that start an exchange of messages: every command, some longer sequences and a crash.
fn workloads() -> Vec<Vec<u8>> {
    let command = |opcode, text: &[u8]| command_step(1, opcode, 3, text);
    let advance = |steps: u8| vec![Step::Advance as u8, steps];
    let mut workloads = OPCODES.map(|opcode| command(opcode, b"error")).to_vec();

    // A query that is too large for a datagram.
    workloads.push(command(Opcode::Query, &[7; 1500]));

    // Two events with the same sequence number.
    let publish = |text: &[u8]| [command(Opcode::Publish, text), advance(50)].concat();
    workloads.push([publish(b"once"), publish(b"again")].concat());

    // More tags than a record holds, with and without TCP.
    let set_tags = |count| command_step(1, Opcode::SetTags, count, b"v");
    workloads.push(set_tags(150));
    workloads.push([set_tags(150), vec![Step::BlockTcp as u8, 150]].concat());

    // A wait for a checkpoint while the table keeps changing.
    let mut checkpoint = command(Opcode::AwaitCheckpoint, b"");
    checkpoint.extend((1..12).flat_map(|count| [set_tags(count), advance(40)].concat()));
    workloads.push(checkpoint);

    // The members move into three zones. The last one's metadata is large, so its change is
    // broadcast along the tree of the zones.
    let set_zone = |node: u8| {
        [
            advance(60),
            command_step(node, Opcode::SetTag, node % 3, b"zone"),
        ]
        .concat()
    };
    workloads.push((0..MEMBERS as u8).flat_map(set_zone).collect());

    workloads.push(vec![Step::Crash as u8, 2]);
    workloads
}

/// Encodes a [`Step::Command`]. `node` counts from zero.
fn command_step(node: u8, opcode: Opcode, number: u8, text: &[u8]) -> Vec<u8> {
    let mut step = vec![Step::Command as u8, node];
    step.extend(commands::encode(opcode, number, text));
    step
}

/// Every workload, followed by every fault at several points of its exchange.
pub fn seeds() -> Vec<Vec<u8>> {
    let mut overwrite = vec![Step::Overwrite as u8, 0, 30];
    put_chunk(&mut overwrite, &[1]);
    let faults = [
        overwrite,
        vec![Step::Redirect as u8, 200],
        vec![Step::Duplicate as u8],
        vec![Step::Drop as u8],
    ];

    let mut seeds = Vec::new();
    for workload in workloads() {
        for fault in &faults {
            let round = [&fault[..], &[Step::Advance as u8, 3]].concat();
            seeds.push([workload.clone(), round.repeat(6)].concat());
        }
    }
    seeds
}
