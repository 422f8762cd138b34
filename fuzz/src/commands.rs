//! Turns fuzzer input into commands for the protocol core, for the targets that run scripts.
//!
//! Every command is encoded alike: an opcode, a one-byte *number* and a chunk of *text*. Each opcode
//! gives those two operands its own meaning.

use std::net::SocketAddr;
use std::time::Duration;

use rumord::member::{Attribute, Health, NodeId, Remembered, ServiceChange, ServiceInstance};
use rumord::protocol::{Command, ExchangeId, Input, LastView, MetadataChange, Peers, WatchEnd};

use super::cluster::{GENERATION, address, event, name};
use super::cursor::{Cursor, put_chunk};

/// A command, chosen by a byte modulo the number of commands.
#[derive(Clone, Copy)]
#[repr(u8)]
pub enum Opcode {
    /// Registers the instance with the number, with the text as a tag.
    Register,
    /// Sets the health of the instance with the number, with the text as output. The text's length
    /// chooses the status.
    SetHealth,
    /// Removes the instance with the number.
    Deregister,
    /// Sets the voter attribute to the text.
    SetAttribute,
    /// Sends the text to all members. The number is the timeout in seconds.
    Query,
    /// Refreshes the network coordinates. It ignores its operands.
    RefreshCoordinates,
    /// Moves to the port with the number.
    SetAddress,
    /// Ends the watch connection with the number. The text's length chooses the reason.
    EndWatch,
    /// Removes the member with the number.
    ForceForget,
    /// Announces a restart. The number is the timeout in seconds.
    AnnounceRestart,
    /// Offers the events of the member with the number.
    OfferEventsOf,
    /// Sets the time of the first start to the number, and its age to the text's length, in seconds.
    /// An odd number also passes node 1 as a peer.
    SetFirstStart,
    /// Keeps only the seed at the address of the member with the number.
    RetainSeeds,
    /// Refuses the stream with the number.
    RefuseExchange,
    /// Publishes the text under the sequence number `number % 3 + 1`, which may have been used before.
    Publish,
    /// Restores the age of node 1's first event to the number, in seconds.
    RestoreEventAges,
    /// Makes the node expect that number of events.
    ExpectEvents,
    /// Restores that the members have acknowledged the previous generation's events, up to that
    /// sequence number.
    RestoreHandover,
    /// Restores the age of node 1 to the number, in seconds.
    RestorePeerAges,
    /// Waits for a checkpoint, at which every alive member has all that the node has now. The number is
    /// both the mark that identifies the wait and its length in seconds.
    AwaitCheckpoint,
    /// Sets `2 * number` tags with the text as their value. They may not fit into one record.
    SetTags,
    /// Restores a saved view in which node 1 has left. The number chooses the state of the peers.
    RestoreView,
    /// Rejects node 1's event with that sequence number.
    RejectEvents,
    /// Sets the tag `text` to `text[number..]`, or removes it if there is no such slice.
    SetTag,
    /// Starts a handover. The number is the timeout in seconds.
    HandOver,
}

/// All commands, in the order of their bytes.
pub const OPCODES: [Opcode; 25] = [
    Opcode::Register,
    Opcode::SetHealth,
    Opcode::Deregister,
    Opcode::SetAttribute,
    Opcode::Query,
    Opcode::RefreshCoordinates,
    Opcode::SetAddress,
    Opcode::EndWatch,
    Opcode::ForceForget,
    Opcode::AnnounceRestart,
    Opcode::OfferEventsOf,
    Opcode::SetFirstStart,
    Opcode::RetainSeeds,
    Opcode::RefuseExchange,
    Opcode::Publish,
    Opcode::RestoreEventAges,
    Opcode::ExpectEvents,
    Opcode::RestoreHandover,
    Opcode::RestorePeerAges,
    Opcode::AwaitCheckpoint,
    Opcode::SetTags,
    Opcode::RestoreView,
    Opcode::RejectEvents,
    Opcode::SetTag,
    Opcode::HandOver,
];

/// Reads an opcode, a number and a text, and passes the command for `node` to `execute`.
pub fn read(script: &mut Cursor<'_>, node: u16, mut execute: impl FnMut(Command<'_>)) {
    let opcode = OPCODES[usize::from(script.byte()) % OPCODES.len()];
    let number = script.byte();
    let payload = script.chunk();
    let text = String::from_utf8_lossy(payload).into_owned();
    let instance = instance(number);
    let seconds = Duration::from_secs(number.into());

    match opcode {
        Opcode::Register => {
            let change = ServiceChange::Put(instance.with_tag(text));
            execute(Command::ChangeServices(&[change]));
        }
        Opcode::SetHealth => execute(Command::ChangeServices(&[ServiceChange::SetHealth {
            id: instance.id,
            status: [Health::Passing, Health::Warning, Health::Critical][payload.len() % 3],
            output: text,
        }])),
        Opcode::Deregister => execute(Command::ChangeServices(&[ServiceChange::Remove(
            instance.id,
        )])),
        Opcode::SetAttribute => execute(Command::SetAttribute(Attribute::Voter, &text)),
        Opcode::Query => execute(Command::Query {
            name: "echo",
            payload,
            members: &[1, 2, 3, 4, 5].map(name),
            timeout: seconds,
        }),
        Opcode::RefreshCoordinates => execute(Command::RefreshCoordinates),
        Opcode::SetAddress => {
            let moved = SocketAddr::new(address(node).ip(), number.into());
            execute(Command::SetAddress(moved));
        }
        Opcode::EndWatch => execute(Command::WatchEnded {
            exchange: ExchangeId(number.into()),
            end: [WatchEnd::Refused, WatchEnd::Failed, WatchEnd::Closed][payload.len() % 3],
        }),
        Opcode::ForceForget => execute(Command::ForceForget(&name(number.into()))),
        Opcode::OfferEventsOf => execute(Command::OfferEventsOf(&[name(number.into())])),
        Opcode::SetFirstStart => execute(Command::SetFirstStart {
            unix_ms: 1000 * u64::from(number),
            age: Duration::from_secs(payload.len() as u64),
            peers: &[name(1)][..usize::from(number % 2)],
        }),
        Opcode::RetainSeeds => execute(Command::RetainSeeds(&[address(number.into())])),
        Opcode::RefuseExchange => execute(Command::ExchangeRefused(ExchangeId(number.into()))),
        Opcode::Publish => {
            let events = &[event(node, u64::from(number % 3) + 1, payload.to_vec())];
            execute(Input::Publish { events }.into());
        }
        Opcode::RestoreEventAges => {
            let event = event(1, 1, Vec::new()).event_ref();
            execute(Command::RestoreEventAges(&[(event, seconds)]));
        }
        Opcode::RejectEvents => {
            let event = event(1, number.into(), Vec::new()).event_ref();
            execute(Command::RejectEvents(&[event]));
        }
        Opcode::RestoreHandover => {
            let mut upto = event(node, number.into(), Vec::new()).event_ref();
            upto.generation.0 -= 1;
            execute(Command::RestoreHandover(upto));
        }
        Opcode::RestorePeerAges => {
            execute(Command::RestorePeerAges(&[(name(1), seconds)]));
        }
        Opcode::AwaitCheckpoint => execute(Command::AwaitCheckpoint {
            mark: number.into(),
            length: seconds,
        }),
        Opcode::SetTags => {
            let tags = (0..2 * u16::from(number)).map(|key| (key.to_string(), text.clone()));
            let change = &MetadataChange::Tags(tags.collect());
            execute(Input::Describe { change }.into());
        }
        Opcode::SetTag => execute(Command::SetTag(&text, text.get(number.into()..))),
        Opcode::RestoreView => restore_view(number, execute),
        Opcode::ExpectEvents => execute(Command::ExpectEvents(number.into())),
        Opcode::HandOver => execute(Command::HandOver { timeout: seconds }),
        Opcode::AnnounceRestart => execute(Command::AnnounceRestart { timeout: seconds }),
    }
}

/// Passes the commands with which an agent restores its saved state at startup.
fn restore_view(number: u8, mut execute: impl FnMut(Command<'_>)) {
    // Members 7 to 9 belong to no harness's cluster, so the node knows them only from this state.
    let mut view = LastView::default();
    view.peers = [Peers::Running, Peers::Departed, Peers::None][usize::from(number % 3)];
    view.left.push(name(1));
    view.ephemeral
        .push((name(9), Duration::from_secs(number.into())));
    view.restarting
        .push((name(9), Duration::from_secs(number.into())));
    view.in_maintenance.clone_from(&view.restarting);
    // The message in `wire/golden.txt` that announces a return has this node id.
    view.left_together
        .push(saved_peer(6, NodeId(0x0102_0304_0506_0708)));
    view.renamed.push(name(7));

    // A small number gives the second peer the id of a running member.
    let saved = [
        saved_peer(7, NodeId(7)),
        saved_peer(8, NodeId(number.into())),
    ];
    let members = if number == 0 { &[] } else { &saved[..] };
    execute(Command::ExpectScaleDowns);
    execute(Command::RestoreView(&view));
    execute(Input::Remember { members }.into());
}

fn saved_peer(number: u16, node_id: NodeId) -> Remembered {
    Remembered {
        name: name(number),
        address: address(number),
        node_id,
        generation: GENERATION,
        silence: Duration::ZERO,
        stored: true,
    }
}

/// Encodes a command for [`read`].
pub fn encode(opcode: Opcode, number: u8, text: &[u8]) -> Vec<u8> {
    let mut bytes = vec![opcode as u8, number];
    put_chunk(&mut bytes, text);
    bytes
}

/// An instance that uses tags, metadata and a check.
pub fn instance(number: u8) -> ServiceInstance {
    ServiceInstance::new(format!("web{}", number % 4), 8000 + u16::from(number))
        .with_id(format!("task-{number}"))
        .with_tag(format!("urlprefix-/{number}"))
        .with_meta("version", number.to_string())
        .with_health(Health::Passing, "")
}
