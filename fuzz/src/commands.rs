//! Turns fuzzer input into commands for the protocol core, for the targets that run scripts.
//!
//! Every command is encoded alike: an opcode, a one-byte *number* and a chunk of *text*. Each opcode
//! gives those two operands its own meaning.

use std::net::SocketAddr;
use std::time::Duration;

use rumord::internals::member::{Attribute, Health, ServiceChange, ServiceInstance};
use rumord::internals::protocol::{
    Command, Effects, ExchangeId, Input, MetadataChange, Node, WatchEnd,
};
use rumord::time::Instant;

use super::cluster::{address, event, name};
use super::cursor::{Cursor, put_chunk};

/// A call of any method that changes a core.
pub enum Call<'a> {
    /// [`Node::handle_command`].
    Command(Command<'a>),
    /// [`Node::change_metadata`].
    ChangeMetadata(MetadataChange),
    /// [`Node::change_services`].
    ChangeServices(&'a [ServiceChange]),
    /// [`Node::set_address`].
    SetAddress(SocketAddr),
    /// [`Node::start_query`], with a payload for all members and a timeout.
    Query(&'a [u8], Duration),
}

impl Call<'_> {
    /// Makes the call. The node may refuse it, since its arguments are arbitrary.
    pub fn apply(self, node: &mut Node, now: Instant, effects: &mut Effects) {
        match self {
            Call::Command(command) => node.handle_command(now, command, effects),
            Call::ChangeMetadata(change) => _ = node.change_metadata(now, &change, effects),
            Call::ChangeServices(changes) => _ = node.change_services(now, changes, effects),
            Call::SetAddress(address) => _ = node.set_address(now, address, effects),
            Call::Query(payload, timeout) => {
                let members = [1, 2, 3, 4, 5].map(name);
                _ = node.start_query(now, "echo", payload, &members, timeout, effects);
            }
        }
    }
}

impl<'a, T: Into<Command<'a>>> From<T> for Call<'a> {
    fn from(command: T) -> Self {
        Call::Command(command.into())
    }
}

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
    /// Keeps only the seed at the address of the member with the number.
    RetainSeeds,
    /// Refuses the stream with the number.
    RefuseExchange,
    /// Publishes the text under the sequence number `number % 3 + 1`, which may have been used before.
    Publish,
    /// Makes the node expect that number of events.
    ExpectEvents,
    /// Waits for a checkpoint, at which every alive member has all that the node has now. The number is
    /// both the mark that identifies the wait and its length in seconds.
    AwaitCheckpoint,
    /// Sets `2 * number` tags with the text as their value. They may not fit into one record.
    SetTags,
    /// Rejects node 1's event with that sequence number.
    RejectEvents,
    /// Sets the tag `text` to `text[number..]`, or removes it if there is no such slice.
    SetTag,
    /// Starts a handover. The number is the timeout in seconds.
    HandOver,
}

/// All commands, in the order of their bytes.
pub const OPCODES: [Opcode; 19] = [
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
    Opcode::RetainSeeds,
    Opcode::RefuseExchange,
    Opcode::Publish,
    Opcode::ExpectEvents,
    Opcode::AwaitCheckpoint,
    Opcode::SetTags,
    Opcode::RejectEvents,
    Opcode::SetTag,
    Opcode::HandOver,
];

/// Reads an opcode, a number and a text, and passes the command for `node` to `execute`.
pub fn read(script: &mut Cursor<'_>, node: u16, mut execute: impl FnMut(Call<'_>)) {
    let opcode = OPCODES[usize::from(script.byte()) % OPCODES.len()];
    let number = script.byte();
    let payload = script.chunk();
    let text = String::from_utf8_lossy(payload).into_owned();
    let instance = instance(number);
    let seconds = Duration::from_secs(number.into());

    match opcode {
        Opcode::Register => {
            let change = ServiceChange::Put(instance.with_tag(text));
            execute(Call::ChangeServices(&[change]));
        }
        Opcode::SetHealth => execute(Call::ChangeServices(&[ServiceChange::SetHealth {
            id: instance.id,
            status: [Health::Passing, Health::Warning, Health::Critical][payload.len() % 3],
            output: text,
        }])),
        Opcode::Deregister => execute(Call::ChangeServices(&[ServiceChange::Remove(instance.id)])),
        Opcode::SetAttribute => execute(Call::ChangeMetadata(MetadataChange::Attribute(
            Attribute::Voter,
            text,
        ))),
        Opcode::Query => execute(Call::Query(payload, seconds)),
        Opcode::RefreshCoordinates => execute(Command::RefreshCoordinates.into()),
        Opcode::SetAddress => {
            let moved = SocketAddr::new(address(node).ip(), number.into());
            execute(Call::SetAddress(moved));
        }
        Opcode::EndWatch => execute(
            Input::WatchEnded {
                exchange: ExchangeId(number.into()),
                end: [WatchEnd::Refused, WatchEnd::Failed, WatchEnd::Closed][payload.len() % 3],
            }
            .into(),
        ),
        Opcode::ForceForget => execute(Command::ForceForget(&name(number.into())).into()),
        Opcode::RetainSeeds => execute(Input::SeedsResolved(&[address(number.into())]).into()),
        Opcode::RefuseExchange => execute(
            Input::ExchangeRefused {
                exchange: ExchangeId(number.into()),
            }
            .into(),
        ),
        Opcode::Publish => {
            let events = &[event(node, u64::from(number % 3) + 1, payload.to_vec())];
            execute(Command::Publish { events }.into());
        }
        Opcode::RejectEvents => {
            let event = event(1, number.into(), Vec::new()).event_ref();
            execute(Input::EventsRejected(&[event]).into());
        }
        Opcode::AwaitCheckpoint => execute(
            Command::AwaitCheckpoint {
                mark: number.into(),
                length: seconds,
            }
            .into(),
        ),
        Opcode::SetTags => {
            let tags = (0..2 * u16::from(number)).map(|key| (key.to_string(), text.clone()));
            execute(Call::ChangeMetadata(MetadataChange::Tags(tags.collect())));
        }
        Opcode::SetTag => {
            let value = text.get(number.into()..).map(str::to_owned);
            execute(Call::ChangeMetadata(MetadataChange::Tag(text, value)));
        }
        Opcode::ExpectEvents => execute(Input::EventsPending(number.into()).into()),
        Opcode::HandOver => execute(Command::HandOver { timeout: seconds }.into()),
        Opcode::AnnounceRestart => execute(Command::AnnounceRestart { timeout: seconds }.into()),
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
