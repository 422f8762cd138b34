//! The invariants that the harnesses check after every input to a node:
//!
//! - Malformed input is counted, and changes nothing in the member table.
//! - The node sends only valid messages, and not too many.
//! - Its state stays within its limits.
//! - It cannot be used to amplify traffic towards an address that it does not know.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use rumord::internals::protocol::{
    Command, Config, Effects, Input, MEMBERS_MAX, Node, Notification, Outgoing, PeerRole,
    SavedState, Transmit, WatchAction,
};
use rumord::internals::wire::{
    self, Carrier, Gossip, Message, RecordUpdate, STREAM_FRAME_BYTES_MAX, Update,
};
use rumord::time::Instant;

use super::cluster::tag;
use super::commands::Call;

/// Messages that one input may cause in a cluster of a few members.
const TRANSMITS_MAX: usize = 256;
/// Further messages that one input may cause for each member.
const TRANSMITS_PER_MEMBER_MAX: usize = 4;
/// Events that one input may cause in such a cluster.
const EVENTS_MAX: usize = 4096;
/// Maximum concurrent suspicions: 64, plus 1,024 for members in maintenance.
const SUSPICIONS_MAX: usize = 64 + 1024;
/// Maximum user events buffered out of order.
const BUFFERED_EVENTS_MAX: usize = 8192 + 64 * 64;
/// The worst local health score.
const LOCAL_HEALTH_MAX: u32 = 8;

/// The kinds of input that some invariant treats specially.
enum InputKind {
    Datagram { from: SocketAddr, bytes: usize },
    Request,
    Deadline,
    Other,
}

/// An input, and the state of the node just before it.
struct Before {
    input: InputKind,
    /// The decoded message, if the input contained a valid one.
    message: Option<Message>,
    /// Whether the input failed to decode.
    is_malformed: bool,
    /// Whether a deadline had come. Any input then sends the broadcasts that are due.
    is_due: bool,
    /// The revision and the fingerprint of the member table.
    revision: u64,
    fingerprint: u64,
    /// The number of inputs that the node had rejected.
    rejected: u64,
    /// The addresses of the members in the table.
    members: BTreeSet<SocketAddr>,
    /// For a ping-req, the addresses that the checker knew before it. Otherwise empty.
    known: BTreeSet<SocketAddr>,
}

/// Checks the invariants of one node.
#[derive(Clone, Default)]
pub struct Checker {
    /// Addresses learned from the operator, the saved state or valid messages. The node may contact these.
    known: BTreeSet<SocketAddr>,
    /// UDP traffic to and from each unknown address.
    balance: BTreeMap<SocketAddr, Balance>,
}

/// The kinds and sizes of the datagrams exchanged with one address.
#[derive(Clone, Default, Debug)]
struct Balance {
    received: Vec<(&'static str, usize)>,
    sent: Vec<(&'static str, usize)>,
}

impl Balance {
    /// Whether the node sent at most as many bytes as it received.
    fn is_not_amplified(&self) -> bool {
        let bytes = |all: &[(&str, usize)]| all.iter().map(|(_, bytes)| bytes).sum::<usize>();
        bytes(&self.sent) <= bytes(&self.received)
    }
}

impl Checker {
    /// The checker of a node that starts from `saved`.
    pub fn with_saved(saved: &SavedState) -> Self {
        let view = saved.last_run.view.clone().unwrap_or_default();
        let left_together = view.seen(PeerRole::LeftTogether);
        Checker {
            known: saved
                .members
                .iter()
                .chain(&left_together)
                .map(|peer| peer.address)
                .collect(),
            ..Checker::default()
        }
    }

    /// Makes `call` on `node` at `now`, and asserts every invariant.
    pub fn execute(&mut self, node: &mut Node, now: Instant, call: Call<'_>) -> Effects {
        let input = match call {
            Call::Command(Command::Input(input)) => Some(input),
            _ => None,
        };
        let mut before = Before::of(node, now, input);
        // The addresses in a ping-req must not justify the pings that it causes, so copy the known ones
        // before learning those.
        if let Some(Message::PingReq(_)) = before.message {
            before.known = self.known.clone();
        }
        self.learn_addresses(node, input, &before);

        let mut effects = Effects::new();
        call.apply(node, now, &mut effects);

        for notification in &effects.notifications {
            if let Notification::Watch(action) = notification {
                self.check_watch(action, &addresses(node, now));
            }
        }

        let outbox = &effects.outbox;
        check_outgoing(outbox, before.members.len());
        if before.is_malformed {
            before.check_rejected(node, outbox);
        }
        if let Some(Message::PingReq(_)) = before.message {
            before.check_relayed_pings(outbox);
        }
        check_bounds(node, now);
        if matches!(before.input, InputKind::Deadline) {
            assert!(node.next_deadline() > now, "the deadline did not advance");
        }
        self.check_amplification(&before, node, now, outbox);
        effects
    }

    /// Notes the addresses that `input` allows the node to contact.
    fn learn_addresses(&mut self, node: &Node, input: Option<Input<'_>>, before: &Before) {
        if let Some(message) = &before.message {
            self.known.extend(addresses_in(message));
        }

        if let Some(Input::Join { addresses }) = input {
            self.known.extend(addresses);
        }

        if let Some(Input::Datagram { from, .. }) = input
            && !node.state().ready
        {
            // A node that has not joined may try to join through whoever pings it.
            self.known.insert(from);
        }
    }

    /// Checks that watches go only to members and carry valid frames.
    fn check_watch(&self, action: &WatchAction, members: &BTreeSet<SocketAddr>) {
        let frame = match action {
            WatchAction::Connect { to, frame, .. } | WatchAction::Confirm { to, frame, .. } => {
                assert!(
                    self.may_contact(*to, members),
                    "watched the non-member {to}"
                );
                frame
            }
            WatchAction::Accept { frame, .. } => frame,
            _ => return,
        };
        assert_eq!(wire::decode(tag(), frame, Carrier::Stream).err(), None);
    }

    /// Checks that non-members are never contacted unprompted or sent more bytes than they sent.
    fn check_amplification(
        &mut self,
        before: &Before,
        node: &Node,
        now: Instant,
        outbox: &Outgoing,
    ) {
        let members = addresses(node, now);
        if let InputKind::Datagram { from, bytes } = before.input {
            let kind = before.message.as_ref().map_or("other", kind_name);
            self.balance
                .entry(from)
                .or_default()
                .received
                .push((kind, bytes));
        }

        for transmit in &outbox.transmits {
            match transmit {
                Transmit::Datagram { to, payload } if !self.may_contact(*to, &members) => {
                    let message = wire::decode(tag(), payload, Carrier::Datagram);
                    let kind = message.as_ref().map_or("other", kind_name);
                    let balance = self.balance.entry(*to).or_default();
                    balance.sent.push((kind, payload.len()));
                    assert!(
                        balance.is_not_amplified(),
                        "sent {to} more bytes than it sent: {balance:?}"
                    );
                }
                Transmit::Open { to, .. } => {
                    assert!(
                        self.may_contact(*to, &members),
                        "opened a stream to the non-member {to}"
                    );
                }
                Transmit::Datagram { .. } | Transmit::Answer { .. } => {}
            }
        }
    }

    fn may_contact(&self, address: SocketAddr, members: &BTreeSet<SocketAddr>) -> bool {
        members.contains(&address) || self.known.contains(&address)
    }
}

impl Before {
    fn of(node: &Node, now: Instant, input: Option<Input<'_>>) -> Self {
        let kind = match input {
            Some(Input::Datagram { from, payload }) => InputKind::Datagram {
                from,
                bytes: payload.len(),
            },
            Some(Input::Request { .. }) => InputKind::Request,
            Some(Input::Deadline) => InputKind::Deadline,
            _ => InputKind::Other,
        };

        let received = match input {
            Some(Input::Datagram { payload, .. }) => Some((payload, Carrier::Datagram)),
            Some(Input::Request { frame, .. } | Input::Reply { frame, .. }) => {
                Some((frame, Carrier::Stream))
            }
            _ => None,
        };
        let message =
            received.and_then(|(frame, carrier)| wire::decode(tag(), frame, carrier).ok());
        let is_malformed = received.is_some() && message.is_none();

        Before {
            input: kind,
            is_malformed,
            is_due: node.next_deadline() <= now,
            message,
            revision: node.revision(),
            fingerprint: node.fingerprint(),
            rejected: rejected(node),
            members: addresses(node, now),
            known: BTreeSet::new(),
        }
    }

    /// Checks that malformed input was counted, left the table alone and caused next to no traffic.
    fn check_rejected(&self, node: &Node, outbox: &Outgoing) {
        assert_eq!(
            node.revision(),
            self.revision,
            "malformed input changed the table"
        );
        assert_eq!(node.fingerprint(), self.fingerprint);
        assert!(
            rejected(node) > self.rejected,
            "malformed input was not counted"
        );

        // Broadcasts that were due anyway are not caused by the input.
        let transmits = outbox.transmits.iter();
        let caused =
            Vec::from_iter(transmits.filter(|transmit| !(self.is_due && is_broadcast(transmit))));
        let is_answer = |transmit: &&Transmit| matches!(transmit, Transmit::Answer { .. });
        let is_allowed = match self.input {
            // A malformed request may be answered on its own stream.
            InputKind::Request => caused.len() <= 1 && caused.iter().all(is_answer),
            // A refusal from another cluster makes a join try the next address.
            InputKind::Other => true,
            _ => caused.is_empty(),
        };
        assert!(is_allowed, "{caused:?}");
    }

    /// Checks that a ping-req made the node ping only addresses that it knew already.
    fn check_relayed_pings(&self, outbox: &Outgoing) {
        for to in ping_destinations(outbox) {
            let is_known = self.members.contains(&to) || self.known.contains(&to);
            assert!(
                is_known,
                "a ping-req made the node ping the unknown address {to}"
            );
        }
    }
}

fn is_broadcast(transmit: &Transmit) -> bool {
    let Transmit::Datagram { payload, .. } = transmit else {
        return false;
    };
    let message = wire::decode(tag(), payload, Carrier::Datagram);
    matches!(message, Ok(Message::News(_)))
}

/// The destinations of UDP pings.
fn ping_destinations(outbox: &Outgoing) -> impl Iterator<Item = SocketAddr> {
    outbox
        .transmits
        .iter()
        .filter_map(|transmit| match transmit {
            Transmit::Datagram { to, payload } => {
                let message = wire::decode(tag(), payload, Carrier::Datagram);
                matches!(message, Ok(Message::Ping(_))).then_some(*to)
            }
            _ => None,
        })
}

/// Checks that every outgoing message is valid and fits its transport.
fn check_outgoing(outbox: &Outgoing, members: usize) {
    let transmits_max = TRANSMITS_MAX + TRANSMITS_PER_MEMBER_MAX * members;
    assert!(
        outbox.transmits.len() <= transmits_max,
        "{} transmits",
        outbox.transmits.len()
    );
    assert!(
        outbox.events.len() <= EVENTS_MAX,
        "{} events",
        outbox.events.len()
    );

    let datagram_bytes_max = Config::lan().datagram_bytes_max;
    for transmit in &outbox.transmits {
        let frames = match transmit {
            Transmit::Datagram { payload, .. } => {
                assert!(
                    payload.len() <= datagram_bytes_max,
                    "{} bytes",
                    payload.len()
                );
                let decoded = wire::decode(tag(), payload, Carrier::Datagram);
                assert!(
                    decoded.is_ok(),
                    "sent an invalid datagram: {decoded:?} {payload:02x?}"
                );
                continue;
            }
            Transmit::Open { frames, .. } | Transmit::Answer { frames, .. } => frames,
        };
        for frame in frames {
            assert!(
                frame.len() <= STREAM_FRAME_BYTES_MAX,
                "{} bytes",
                frame.len()
            );
            let decoded = wire::decode(tag(), frame, Carrier::Stream);
            assert!(
                decoded.is_ok(),
                "sent an invalid frame: {:?}",
                decoded.err()
            );
        }
    }
}

/// Checks that all state is within its limits and that the view is consistent.
fn check_bounds(node: &Node, now: Instant) {
    let state = node.state();
    let members = node.members(now).inspect(|member| {
        let is_valid = member.phi.is_finite() && member.phi >= 0.0;
        assert!(
            is_valid,
            "{} has the invalid phi {}",
            member.name, member.phi
        );
    });
    let members = members.count();
    assert!(members <= MEMBERS_MAX);

    assert!(state.cases <= SUSPICIONS_MAX, "{} cases", state.cases);
    assert!(
        state.held_events <= BUFFERED_EVENTS_MAX,
        "{} held",
        state.held_events
    );
    assert!(
        (0.0..=1.0).contains(&state.miss_rate),
        "{}",
        state.miss_rate
    );
    assert!(state.local_health <= LOCAL_HEALTH_MAX);
}

/// The number of inputs that the node has rejected, for any reason.
fn rejected(node: &Node) -> u64 {
    node.stats().rejected.iter().map(|(_, count)| count).sum()
}

fn kind_name(message: &Message) -> &'static str {
    message.kind().as_str()
}

/// The advertised addresses of the members in the node's table.
pub fn addresses(node: &Node, now: Instant) -> BTreeSet<SocketAddr> {
    let address = |member: rumord::internals::protocol::MemberState| Some(member.metadata?.address);
    node.members(now).filter_map(address).collect()
}

/// Every address that a message names.
fn addresses_in(message: &Message) -> Vec<SocketAddr> {
    let records = |records: &[RecordUpdate]| records.iter().filter_map(address_of).collect();
    match message {
        Message::Ping(ping) => addresses_in_gossip(&ping.gossip),
        Message::Ack(ack) => addresses_in_gossip(&ack.gossip),
        Message::PingReq(request) => addresses_in_gossip(&request.gossip),
        Message::News(news) => addresses_in_gossip(&news.gossip),
        Message::WrongTarget(answer) => addresses_in_updates(&answer.updates),
        Message::Difference(difference) => records(&difference.records),
        Message::Delta(delta) => records(&delta.records),
        Message::Join(join) => records(std::slice::from_ref(&join.record)),
        Message::Table(table) => records(&table.records),
        Message::Busy(busy) => busy.others.to_vec(),
        Message::Refused(refused) => records(&refused.holder),
        Message::Values(values) => records(&values.records),
        Message::Returned((_, address)) => vec![*address],
        _ => Vec::new(),
    }
}

fn addresses_in_gossip(gossip: &Gossip) -> Vec<SocketAddr> {
    addresses_in_updates(&gossip.updates)
}

fn addresses_in_updates(updates: &[Update]) -> Vec<SocketAddr> {
    let address = |update: &Update| match update {
        Update::Record(record) => address_of(record),
        Update::Announced(announced) => Some(announced.address),
        Update::Status(_) => None,
    };
    updates.iter().filter_map(address).collect()
}

fn address_of(update: &RecordUpdate) -> Option<SocketAddr> {
    Some(update.record.current_metadata()?.address)
}
