//! Fuzzes a running cluster with commands and with changes to the messages in flight.
//!
//! The messages match their receivers' state, so this target reaches the code behind nonces, query
//! ids and metadata versions, which the `core` target would have to guess.

use std::time::Duration;

use rumord::wire::HEADER_BYTES;

use super::choices::{Choices, put_piece};
use super::cluster::{Cluster, Flight, MEMBERS};
use super::commands::{self, OPCODES};
use super::script::source;

/// The maximum number of steps. Further input is ignored.
const STEPS_MAX: usize = 100;

/// A script opcode, chosen by a byte modulo the number of opcodes.
#[derive(Clone, Copy)]
#[repr(u8)]
enum Step {
    /// Operands: node and command.
    Command,
    /// Operand: the number of deliveries and deadlines.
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
    let (mut script, mut cluster) = (Choices::of(bytes), Cluster::formed());
    for _ in 0..STEPS_MAX {
        if !script.is_over() {
            step(&mut cluster, &mut script);
        }
    }
    cluster.run(Duration::from_secs(1));
    cluster
}

fn step(cluster: &mut Cluster, script: &mut Choices<'_>) {
    let node = |byte: u8| 1 + u16::from(byte) % MEMBERS;
    match STEPS[usize::from(script.byte()) % STEPS.len()] {
        Step::Command => {
            let node = node(script.byte());
            commands::read(script, node, |command| cluster.execute(node, command));
        }
        Step::Advance => (0..script.byte()).for_each(|_| _ = cluster.step()),
        Step::Overwrite => {
            let (offset, bytes) = (usize::from(script.short()), script.piece());
            if let Some(frame) = cluster.next_flight().and_then(Flight::frame) {
                let start = HEADER_BYTES + offset % (frame.len() + 1 - HEADER_BYTES);
                let end = frame.len().min(start + bytes.len());
                frame.splice(start..end, bytes.iter().copied());
            }
        }
        Step::Redirect => {
            let forged = source(script.byte());
            if let Some(Flight::Datagram(from, _) | Flight::Request(_, from, _)) =
                cluster.next_flight()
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
                match cluster.next_flight() {
                    Some(Flight::Request(..)) => drop(cluster.in_flight.pop_front()),
                    _ => _ = cluster.step(),
                }
            }
        }
        Step::Drop => drop(cluster.in_flight.pop_front()),
        Step::Crash => cluster.crash(node(script.byte())),
    }
}

/// Every command and a crash, each followed by every fault at several points of its exchange.
pub fn seeds() -> Vec<Vec<u8>> {
    let command = |opcode, text: &[u8]| {
        [
            vec![Step::Command as u8, 1],
            commands::encode(opcode, 3, text),
        ]
        .concat()
    };
    let mut starts = OPCODES.map(|opcode| command(opcode, b"error")).to_vec();
    starts.push(command(commands::Opcode::Query, &[7; 1500]));
    let publish = |text| {
        [
            command(commands::Opcode::Publish, text),
            vec![Step::Advance as u8, 50],
        ]
    };
    starts.push([publish(b"once"), publish(b"again")].concat().concat());
    let set_tags = |count| {
        [
            vec![Step::Command as u8, 1],
            commands::encode(commands::Opcode::SetTags, count, b"v"),
        ]
        .concat()
    };
    // More tags than a record holds, and a wait for a checkpoint while the table keeps changing.
    starts.push(set_tags(150));
    starts.push([set_tags(150), vec![Step::BlockTcp as u8, 150]].concat());
    let changes =
        (1..12).flat_map(|count| [set_tags(count), vec![Step::Advance as u8, 40]].concat());
    starts.push(
        command(commands::Opcode::AwaitCheckpoint, b"")
            .into_iter()
            .chain(changes)
            .collect(),
    );
    // Three zones. The last member's metadata is large, so its own tag takes the tree of the zones.
    let set_zone = |node: u8| {
        let head = vec![Step::Advance as u8, 60, Step::Command as u8, node];
        [
            head,
            commands::encode(commands::Opcode::SetTag, node % 3, b"zone"),
        ]
        .concat()
    };
    starts.push((0..MEMBERS as u8).flat_map(set_zone).collect());
    starts.push(vec![Step::Crash as u8, 2]);
    let mut overwrite = vec![Step::Overwrite as u8, 0, 30];
    put_piece(&mut overwrite, &[1]);
    let faults = [
        overwrite,
        vec![Step::Redirect as u8, 200],
        vec![Step::Duplicate as u8],
        vec![Step::Drop as u8],
    ];
    let mut seeds = Vec::new();
    for start in &starts {
        for fault in &faults {
            let round = [&fault[..], &[Step::Advance as u8, 3]].concat();
            seeds.push([start.clone(), round.repeat(6)].concat());
        }
    }
    seeds
}
