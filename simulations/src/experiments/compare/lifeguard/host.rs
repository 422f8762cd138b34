//! A member in the world, and what is due to happen to it.

use super::message::Update;
use super::node::{Node, Timer};
use crate::experiments::compare::contender::Member;
use crate::experiments::compare::host::Gate;
use crate::net::network::Packet;

/// Something that is due; void in another run of the member than the one it names.
#[derive(Debug)]
pub enum Happening {
    /// A datagram reaches an address.
    Datagram(Packet),
    /// A timer has run out.
    Timer(Member, u32, Timer),
    /// A member is itself again.
    Resume(Member, u32),
    /// A table reaches a member, over a stream; who is to get the answer, if it is to be answered.
    Table(Member, u32, Vec<Update>, Option<Member>),
    /// A member that knows nobody asks this one.
    Join(Member, u32, Member),
}

/// A member, and what waits there.
pub struct Host {
    /// The protocol.
    pub node: Node,
    /// Counts its starts.
    pub run: u32,
    /// What goes in and out.
    pub gate: Gate<Timer>,
}
