//! The faults that checks can show, and the faults that each can cause.
//!
//! [`causes`](super::causes) uses them to hide the failures that are only consequences of others.

use std::net::SocketAddr;

/// Something that a check depends on, or that a failure affects.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Subject {
    /// This node's own condition, such as being isolated. A check that names it as a member, such as the outage of one
    /// of its services, uses `Member` instead.
    ThisNode,
    Member(String),
    /// A join address.
    Seed(SocketAddr),
}

impl Subject {
    pub(super) fn member(name: &str) -> Self {
        Subject::Member(name.to_owned())
    }
}

/// The faults that can cause others or follow from them. A cause must be declared before its consequences, which rules
/// out cycles and gives the report its order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Fault {
    /// An address rules out all contact, because it is shared or on loopback.
    UnusableAddress,
    /// This node can send, but advertises an address that cannot lead to it.
    WrongAddress,
    /// The cluster refuses this node's name or generation, or has forgotten the node.
    Refused,
    /// A peer uses another gossip key.
    Key,
    /// The last reload of the configuration has failed.
    Reload,
    /// A join address has not admitted this node.
    Join,
    /// No UDP passes on a path. This also looks like packet loss to the agent.
    Datagrams,
    /// This host's kernel refuses to send UDP packets.
    FailedSends,
    PacketLoss,
    /// A member responds, but cannot reach this node's advertised address.
    Unreached,
    /// The agent gets no probes, from which it infers that members cannot reach its advertised address.
    Unprobed,
    /// Large datagrams are lost on a path.
    Mtu,
    /// TCP fails on a path.
    Streams,
    /// The cluster has declared this node dead for heavy packet loss.
    Evicted,
    /// This node has not become a working member yet.
    NotJoined,
    /// This node cannot reach any peer.
    Isolated,
    /// A member is listed as dead.
    Dead,
    /// A member responds neither over UDP nor over TCP.
    NoPath,
    /// A member is listed as suspect.
    Suspect,
    /// A member keeps failing and returning.
    Flapping,
    /// The agent would not start again with its present files.
    NextStart,
    /// Reports or events do not pass between this node and a member.
    Silence,
    /// One of the agents that grant locks does not answer.
    SilentVoter,
    /// A check lacks a member to compare this node with.
    Alone,
    /// A service or the locks are unavailable. Clients notice that, so the text keeps it as a note.
    Outage,
}

impl Fault {
    /// The faults that can cause this one.
    pub(super) fn causes(self) -> &'static [Fault] {
        use Fault::*;
        match self {
            UnusableAddress | WrongAddress | Refused | Key | Reload => &[],
            Join => &[UnusableAddress, Refused, Key],
            Datagrams => &[UnusableAddress, Key],
            FailedSends => &[UnusableAddress],
            PacketLoss => &[UnusableAddress, Key, Datagrams, FailedSends],
            Unreached => &[UnusableAddress, WrongAddress, Refused, Key, PacketLoss],
            Unprobed => &[UnusableAddress, WrongAddress],
            Mtu | Streams => &[UnusableAddress, Key, PacketLoss],
            Evicted => &[UnusableAddress, FailedSends, PacketLoss],
            NotJoined => &[UnusableAddress, Refused, Key, Join],
            Isolated => &[UnusableAddress, Refused, Key, FailedSends],
            Dead => &[UnusableAddress, Refused, Key, Evicted, NotJoined, Isolated],
            NoPath => &[UnusableAddress, Refused, Key, Isolated, Dead],
            Suspect => &[
                UnusableAddress,
                Refused,
                Key,
                Datagrams,
                PacketLoss,
                Isolated,
                NoPath,
            ],
            Flapping => &[UnusableAddress, Datagrams, PacketLoss],
            NextStart => &[Reload],
            Silence => &[
                UnusableAddress,
                Refused,
                Key,
                Datagrams,
                Unreached,
                Mtu,
                Streams,
                NotJoined,
                Isolated,
                Dead,
                NoPath,
            ],
            SilentVoter => &[Refused, Key, Streams, NotJoined, Isolated, Dead, NoPath],
            Alone => &[UnusableAddress, Refused, Unreached, NotJoined, Isolated],
            Outage => &[Refused, Evicted, NotJoined, Isolated, Dead, NoPath],
        }
    }
}

/// The relation of a check to the others.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Role {
    pub(super) fault: Fault,
    /// The check is a mere consequence if each of these is affected by a failure that is among `fault.causes()`. With
    /// an empty list, it never is.
    pub(super) depends_on: Vec<Subject>,
    /// If the check fails, it can explain the checks that depend on these.
    pub(super) affects: Vec<Subject>,
}

impl Role {
    /// A fault that neither depends on anything nor affects anything yet.
    pub(super) fn new(fault: Fault) -> Self {
        Role {
            fault,
            depends_on: Vec::new(),
            affects: Vec::new(),
        }
    }

    /// A fault that depends on `subject` and affects it.
    pub(super) fn of(fault: Fault, subject: Subject) -> Self {
        Role::new(fault).on([subject.clone()]).affecting([subject])
    }

    /// Adds subjects that the check depends on.
    pub(super) fn on(mut self, subjects: impl IntoIterator<Item = Subject>) -> Self {
        self.depends_on.extend(subjects);
        self
    }

    pub(super) fn affecting(mut self, subjects: impl IntoIterator<Item = Subject>) -> Self {
        self.affects.extend(subjects);
        self
    }
}
