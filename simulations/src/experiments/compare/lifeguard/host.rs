//! A simulated member and its scheduled events.

use super::message::Update;
use super::node::{Node, Timer};
use crate::experiments::compare::host::Gate;
use crate::experiments::compare::implementation::Member;
use crate::net::network::Packet;

/// A scheduled event. Ignored if the member has restarted since.
#[derive(Debug)]
pub enum Scheduled {
    /// A datagram reaches an address.
    Datagram(Packet),
    /// A timer has run out.
    Timer(Member, u32, Timer),
    /// A stalled member resumes.
    Resume(Member, u32),
    /// A table arrives over a stream, with the member to reply to, if any.
    Table(Member, u32, Vec<Update>, Option<Member>),
    /// A member without peers retries its join.
    Join(Member, u32, Member),
}

/// A member and its backlog.
pub struct Host {
    /// The protocol.
    pub node: Node,
    /// Counts its starts.
    pub run: u32,
    /// Buffers IO and timers during stalls.
    pub gate: Gate<Timer>,
}
