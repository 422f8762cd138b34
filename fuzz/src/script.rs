//! Fuzzes one node with a script of inputs.

use std::net::SocketAddr;
use std::time::Duration;

use rumord::protocol::Bootstrap;
use rumord::wire::HEADER_BYTES;

use super::choices::{Choices, put_piece};
use super::cluster::address;
use super::commands;
use super::frames::{framed, kind};
use super::machine::{MEMBERS, Machine};

/// The maximum number of steps. Further input is ignored.
const STEPS_MAX: usize = 400;

/// A script opcode, chosen by a byte modulo the number of opcodes.
#[derive(Clone, Copy)]
#[repr(u8)]
pub enum Step {
    /// Operands: source, message kind and body.
    Datagram,
    /// Operands: source and raw payload.
    Bytes,
    /// Operands: source, message kind and body.
    Request,
    /// Another frame on the same stream. Operands: source, message kind and body.
    RequestMore,
    /// Operands: stream, message kind and body.
    Reply,
    /// Operand: stream.
    EndExchange,
    /// Operand: stream.
    CloseStream,
    /// Operands: ping and gossip body.
    AnswerPing,
    /// Operand: duration in centiseconds.
    Run,
    /// Suspends the node. Operand: duration in seconds.
    Sleep,
    /// Fires a spurious deadline.
    Fire,
    /// Operand: payload.
    Publish,
    /// No operands.
    Store,
    /// Operands: command and argument.
    Operate,
    /// Operands: see [`commands::read`].
    Command,
}

const STEPS: [Step; 15] = [
    Step::Datagram,
    Step::Bytes,
    Step::Request,
    Step::RequestMore,
    Step::Reply,
    Step::EndExchange,
    Step::CloseStream,
    Step::AnswerPing,
    Step::Run,
    Step::Sleep,
    Step::Fire,
    Step::Publish,
    Step::Store,
    Step::Operate,
    Step::Command,
];

/// Runs a script. Its first byte selects whether the node has joined a cluster.
pub fn run(bytes: &[u8]) {
    let mut script = Choices::of(bytes);
    let bootstrap = match script.byte() & 1 {
        0 => Bootstrap::Alone,
        _ => Bootstrap::Join,
    };
    let mut machine = Machine::new(bootstrap);
    for _ in 0..STEPS_MAX {
        if script.is_over() {
            break;
        }
        step(&mut machine, &mut script);
    }
    // The node must keep working afterwards.
    machine.run(Duration::from_secs(2));
}

fn step(machine: &mut Machine, script: &mut Choices<'_>) {
    match STEPS[usize::from(script.byte()) % STEPS.len()] {
        Step::Datagram => {
            let from = source(script.byte());
            let payload = read_frame(script);
            machine.datagram(from, &payload);
        }
        Step::Bytes => {
            let from = source(script.byte());
            machine.datagram(from, script.piece());
        }
        Step::Request => {
            let from = source(script.byte());
            machine.request(from, false, &read_frame(script));
        }
        Step::RequestMore => {
            let from = source(script.byte());
            machine.request(from, true, &read_frame(script));
        }
        Step::Reply => {
            let stream = script.byte();
            machine.reply(stream, &read_frame(script));
        }
        Step::EndExchange => machine.end_exchange(script.byte()),
        Step::CloseStream => machine.close_stream(script.byte()),
        Step::AnswerPing => {
            let ping = script.byte();
            let news = framed(rumord::wire::MessageKind::News as u8, script.piece());
            // A quarter of the acks come from another address.
            let from = (ping >= 192).then(|| source(ping));
            machine.answer_ping(ping, from, &news);
        }
        Step::Run => machine.run(Duration::from_millis(10) * script.byte().into()),
        Step::Sleep => {
            machine.wait(Duration::from_secs(script.short().into()));
            machine.fire();
        }
        Step::Fire => machine.fire(),
        Step::Publish => machine.publish(script.piece()),
        Step::Store => machine.store(),
        Step::Command => commands::read(script, 1, |command| drop(machine.execute(command))),
        Step::Operate => {
            let choice = script.byte();
            let text = String::from_utf8_lossy(script.piece());
            machine.operate(choice, &text);
        }
    }
}

/// Picks a member or non-member address.
pub fn source(choice: u8) -> SocketAddr {
    match u16::from(choice) {
        number @ 2..=MEMBERS => address(number),
        number => ([192, 0, 2, choice], 1000 + number).into(),
    }
}

fn read_frame(script: &mut Choices<'_>) -> Vec<u8> {
    let kind = kind(script.byte());
    framed(kind, script.piece())
}

/// Appends a `step` that delivers `frame`, which must have a valid header.
pub fn put_frame(bytes: &mut Vec<u8>, step: Step, source: u8, frame: &[u8]) {
    let (header, body) = frame.split_at(HEADER_BYTES);
    bytes.extend([step as u8, source, header[HEADER_BYTES - 1]]);
    put_piece(bytes, body);
}
