//! The `peers` target: fuzzes a running cluster with commands and with changes to messages in flight.
//!
//! The input is a script of [steps](Step). Real nodes produce the messages, so these carry the nonces,
//! query ids and metadata versions that their receivers expect. This target therefore reaches code
//! that the single-node `core` target reaches only by guessing those values.

use std::time::Duration;

use rumord::internals::wire::HEADER_BYTES;

use super::cluster::{Arrival, Cluster, MEMBERS, OWNER, index_of};
use super::commands::{self, OPCODES, Opcode};
use super::cursor::{Cursor, put_chunk};
use super::script::{NON_MEMBER, source};

/// The maximum number of steps. Further input is ignored.
const STEPS_MAX: usize = 100;

/// One step of a script, chosen by a byte modulo the number of steps. Its operands follow that byte.
/// A node operand counts from zero, so it is one less than the member's number.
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
    cluster.run_for(Duration::from_secs(1));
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
                overwrite_body(frame, offset, bytes);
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
        Step::Crash => cluster.crash(index_of(node(script.byte()))),
    }
}

/// Writes `bytes` into the body of `frame`, which grows if they reach beyond its end. `offset` wraps
/// around, so that it points at a byte of the body or just behind the last one.
fn overwrite_body(frame: &mut Vec<u8>, offset: usize, bytes: &[u8]) {
    let body_length = frame.len() - HEADER_BYTES;
    let start = HEADER_BYTES + offset % (body_length + 1);
    let end = frame.len().min(start + bytes.len());
    frame.splice(start..end, bytes.iter().copied());
}

/// The node operand of the member that runs the seeds' commands. It is the one with service instances.
const ACTING_NODE: u8 = OWNER as u8 - 1;
/// The node operand of the member that crashes in the seeds.
const CRASHING_NODE: u8 = 2;
/// The number operand of most commands. Depending on the opcode, it picks an existing instance or
/// member, or is a time in seconds.
const DEFAULT_NUMBER: u8 = 3;

/// The scripts that make the members exchange messages: every command, some longer sequences and a crash.
fn workloads() -> Vec<Vec<u8>> {
    let command = |opcode, text: &[u8]| command_step(ACTING_NODE, opcode, DEFAULT_NUMBER, text);
    let mut workloads = OPCODES.map(|opcode| command(opcode, b"error")).to_vec();

    // A query that is too large for a datagram.
    workloads.push(command(Opcode::Query, &[7; 1500]));

    // An origin reuses a sequence number, as it does after it was reverted to a snapshot of its
    // memory. The sequence number derives from the number operand, which is the same both times.
    let publish = |text: &[u8]| [command(Opcode::Publish, text), advance_step(50)].concat();
    workloads.push([publish(b"once"), publish(b"again")].concat());

    // More tags than a record holds, with and without TCP.
    let set_tags = |tag_pairs| command_step(ACTING_NODE, Opcode::SetTags, tag_pairs, b"v");
    let oversized_pairs = 150;
    let blocked_steps = 150;
    let block_tcp = vec![Step::BlockTcp as u8, blocked_steps];
    workloads.push(set_tags(oversized_pairs));
    workloads.push([set_tags(oversized_pairs), block_tcp].concat());

    // A wait for a checkpoint while the table keeps changing.
    let mut checkpoint = command(Opcode::AwaitCheckpoint, b"");
    for tag_pairs in 1..12 {
        checkpoint.extend(set_tags(tag_pairs));
        checkpoint.extend(advance_step(40));
    }
    workloads.push(checkpoint);

    workloads.push(move_into_zones());
    workloads.push(vec![Step::Crash as u8, CRASHING_NODE]);
    workloads
}

/// A script that moves the members into three zones, one after the other.
///
/// [`Cluster::new`] gives the last member more tags than fit into a datagram, so that member's change
/// is broadcast along the tree of the zones.
fn move_into_zones() -> Vec<u8> {
    const ZONES: u8 = 3;

    let mut script = Vec::new();
    for node in 0..MEMBERS as u8 {
        // The tag's value is its key without this many letters: "zone", "one" or "ne".
        let skipped_letters = node % ZONES;
        script.extend(advance_step(60));
        script.extend(command_step(node, Opcode::SetTag, skipped_letters, b"zone"));
    }
    script
}

/// Encodes a [`Step::Command`]. `node` counts from zero.
fn command_step(node: u8, opcode: Opcode, number: u8, text: &[u8]) -> Vec<u8> {
    let mut step = vec![Step::Command as u8, node];
    step.extend(commands::encode(opcode, number, text));
    step
}

/// Encodes a [`Step::Advance`] by `count` deliveries and deadlines.
fn advance_step(count: u8) -> Vec<u8> {
    vec![Step::Advance as u8, count]
}

/// Every workload, followed by every fault at several points of the exchange that it starts.
pub fn seeds() -> Vec<Vec<u8>> {
    const OVERWRITE_OFFSET: u16 = 30;
    const FAULTS_PER_SEED: usize = 6;
    const STEPS_BETWEEN_FAULTS: u8 = 3;

    let mut overwrite_one_byte = vec![Step::Overwrite as u8];
    overwrite_one_byte.extend(OVERWRITE_OFFSET.to_be_bytes());
    put_chunk(&mut overwrite_one_byte, &[1]);
    let faults = [
        overwrite_one_byte,
        vec![Step::Redirect as u8, NON_MEMBER],
        vec![Step::Duplicate as u8],
        vec![Step::Drop as u8],
    ];

    let mut seeds = Vec::new();
    for workload in workloads() {
        for fault in &faults {
            let round = [fault.clone(), advance_step(STEPS_BETWEEN_FAULTS)].concat();
            seeds.push([workload.clone(), round.repeat(FAULTS_PER_SEED)].concat());
        }
    }
    seeds
}
