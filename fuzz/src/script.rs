//! The `core` target: fuzzes one node with a script of messages, commands and clock steps.

use std::net::SocketAddr;
use std::time::Duration;

use rumord::internals::wire::HEADER_BYTES;

use super::cluster::Bootstrap;
use super::cluster::address;
use super::commands;
use super::cursor::{Cursor, put_chunk};
use super::frames::{KIND_OFFSET, framed, kind};
use super::machine::{MEMBERS, Machine, OWN_NUMBER};
use super::saved::saved_state;

/// The maximum number of steps. Further input is ignored.
const STEPS_MAX: usize = 400;
/// A source operand that picks no member's address; see [`source`].
pub const NON_MEMBER: u8 = 200;
/// Ping operands from this one on, a quarter of all, make the ack come from a non-member's address.
const FORGED_ACK_MIN: u8 = 192;

/// One step of a script, chosen by a byte modulo the number of steps. Its operands follow that byte.
#[derive(Clone, Copy)]
#[repr(u8)]
pub enum Step {
    /// Delivers a datagram with a valid header. Operands: source, message kind and body.
    Datagram,
    /// Delivers any bytes as a datagram. Operands: source and raw payload.
    RawDatagram,
    /// Delivers a request on a new stream. Operands: source, message kind and body.
    Request,
    /// Another frame on the same stream. Operands: source, message kind and body.
    RequestMore,
    /// Delivers a reply on an outgoing stream. Operands: stream, message kind and body.
    Reply,
    /// Ends an outgoing stream. Operand: stream.
    EndExchange,
    /// Closes an incoming stream. Operand: stream.
    CloseStream,
    /// Acknowledges a ping. Operands: ping and gossip body.
    AnswerPing,
    /// Lets time pass. Operand: duration in centiseconds.
    Run,
    /// Suspends the node. Operand: duration in seconds.
    Suspend,
    /// Fires a spurious deadline.
    SpuriousDeadline,
    /// Publishes an event. Operand: payload.
    Publish,
    /// Marks the received events as durable. No operands.
    Store,
    /// Performs an operator command. Operands: command and argument.
    Operate,
    /// Runs any other command. Operands: see [`commands::read`].
    Command,
}

const STEPS: [Step; 15] = [
    Step::Datagram,
    Step::RawDatagram,
    Step::Request,
    Step::RequestMore,
    Step::Reply,
    Step::EndExchange,
    Step::CloseStream,
    Step::AnswerPing,
    Step::Run,
    Step::Suspend,
    Step::SpuriousDeadline,
    Step::Publish,
    Step::Store,
    Step::Operate,
    Step::Command,
];

/// The bit of a script's first byte that restarts the node. The next byte then chooses its saved state.
pub const RESTARTED: u8 = 2;

/// Runs a script. Its first byte selects whether the node has joined a cluster.
pub fn run(bytes: &[u8]) {
    let mut script = Cursor::new(bytes);
    let first = script.byte();
    let bootstrap = match first & 1 {
        // The harness introduces the other members to a node that founds the cluster.
        0 => Bootstrap::Alone,
        _ => Bootstrap::Join,
    };
    let mut machine = match first & RESTARTED {
        0 => Machine::new(bootstrap),
        _ => Machine::restarted(bootstrap, saved_state(OWN_NUMBER, script.byte())),
    };

    for _ in 0..STEPS_MAX {
        if script.is_empty() {
            break;
        }
        step(&mut machine, &mut script);
    }

    // The node must keep working afterwards.
    machine.run(Duration::from_secs(2));
}

fn step(machine: &mut Machine, script: &mut Cursor<'_>) {
    let step = STEPS[usize::from(script.byte()) % STEPS.len()];
    match step {
        Step::Datagram => {
            let from = source(script.byte());
            let payload = read_frame(script);
            machine.datagram(from, &payload);
        }
        Step::RawDatagram => {
            let from = source(script.byte());
            machine.datagram(from, script.chunk());
        }
        Step::Request | Step::RequestMore => {
            let from = source(script.byte());
            let on_last_stream = matches!(step, Step::RequestMore);
            machine.request(from, on_last_stream, &read_frame(script));
        }
        Step::Reply => {
            let stream = script.byte();
            machine.reply(stream, &read_frame(script));
        }
        Step::EndExchange => machine.end_exchange(script.byte()),
        Step::CloseStream => machine.close_stream(script.byte()),
        Step::AnswerPing => {
            let ping = script.byte();
            let news = framed(
                rumord::internals::wire::MessageKind::News as u8,
                script.chunk(),
            );
            let from = (ping >= FORGED_ACK_MIN).then(|| source(ping));
            machine.answer_ping(ping, from, &news);
        }
        Step::Run => machine.run(Duration::from_millis(10) * script.byte().into()),
        Step::Suspend => {
            machine.suspend(Duration::from_secs(script.u16().into()));
            machine.fire_deadline();
        }
        Step::SpuriousDeadline => machine.fire_deadline(),
        Step::Publish => machine.publish(script.chunk()),
        Step::Store => machine.store(),
        Step::Command => {
            commands::read(script, OWN_NUMBER, |command| drop(machine.execute(command)))
        }
        Step::Operate => {
            let choice = script.byte();
            let text = String::from_utf8_lossy(script.chunk());
            machine.operate(choice, &text);
        }
    }
}

/// Picks a source address: a peer's if `choice` is its number, and otherwise a non-member's.
pub fn source(choice: u8) -> SocketAddr {
    match u16::from(choice) {
        number @ 2..=MEMBERS => address(number),
        number => ([192, 0, 2, choice], 1000 + number).into(),
    }
}

fn read_frame(script: &mut Cursor<'_>) -> Vec<u8> {
    let kind = kind(script.byte());
    framed(kind, script.chunk())
}

/// Appends a `step` that delivers `frame`, which must have a valid header. `origin` is the step's first
/// operand: a source, or a stream for [`Step::Reply`].
pub fn put_frame(bytes: &mut Vec<u8>, step: Step, origin: u8, frame: &[u8]) {
    let (header, body) = frame.split_at(HEADER_BYTES);
    bytes.extend([step as u8, origin, header[KIND_OFFSET]]);
    put_chunk(bytes, body);
}
