//! Tells causes from their consequences.
//!
//! One rule applies to all checks. A check *follows* if everything that it [depends on](Role::on) is
//! [affected](Role::affecting) by a failed check whose [`Fault`] can cause its own. The text shows the other
//! failures first, and leaves out those that follow. The JSON lists every check.
//!
//! A dead member therefore explains its own silence as a voter, but not that of another member. A check
//! without a role neither follows nor explains anything. The table has no cycle, so a report with failures
//! always shows one.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use super::report::{Check, Outcome};

/// The faults that are related to others. Causes come before their consequences.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Fault {
    /// An address rules out all contact, because it is shared or on loopback.
    UnusableAddress,
    /// This node can send, but advertises an address that cannot lead to it.
    WrongAddress,
    /// The cluster refuses this node's name or generation, or has forgotten the node.
    Refused,
    Key,
    Reload,
    /// A join address has not admitted this node.
    Join,
    /// No UDP passes on a path. This also looks like packet loss to the agent.
    Datagrams,
    FailedSends,
    PacketLoss,
    /// A member responds, but cannot reach this node's advertised address.
    Unreached,
    /// The agent has inferred the same from missing probes.
    Unprobed,
    /// Large datagrams are lost on a path.
    Mtu,
    /// TCP fails on a path.
    Streams,
    Evicted,
    NotJoined,
    Isolated,
    Dead,
    /// A member responds neither over UDP nor over TCP.
    NoPath,
    Suspect,
    Flapping,
    NextStart,
    /// Reports or events do not pass between this node and a member.
    Silence,
    SilentVoter,
    /// A check lacks a member to compare this node with.
    Alone,
    /// A service or the locks are unavailable. Clients notice that, so the text keeps it as a note.
    Outage,
}

impl Fault {
    fn causes(self) -> &'static [Fault] {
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

/// Something that a check depends on, or that a failure affects.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Subject {
    /// This node's own condition, as opposed to its row in the member table.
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

/// The relation of a check to the others.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Role {
    pub(super) fault: Fault,
    depends_on: Vec<Subject>,
    affects: Vec<Subject>,
}

impl Role {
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

    pub(super) fn on(mut self, subjects: impl IntoIterator<Item = Subject>) -> Self {
        self.depends_on.extend(subjects);
        self
    }

    pub(super) fn affecting(mut self, subjects: impl IntoIterator<Item = Subject>) -> Self {
        self.affects.extend(subjects);
        self
    }
}

/// Sets `follows_from` in the checks that follow.
pub(super) fn trace(checks: &mut [Check]) {
    // The `cause` field of a failure for each fault and each subject that it affects.
    let mut affected = BTreeMap::new();
    for check in checks.iter().filter(|check| check.outcome == Outcome::Fail) {
        if let (Some(role), Some(cause)) = (&check.role, check.cause) {
            for subject in &role.affects {
                affected.insert((role.fault, subject.clone()), cause);
            }
        }
    }

    for check in checks {
        let Some(role) = &check.role else {
            continue;
        };
        let explain = |subject: &Subject| {
            let mut faults = role.fault.causes().iter();
            faults.find_map(|&fault| affected.get(&(fault, subject.clone())).copied())
        };
        let causes: Option<Vec<_>> = role.depends_on.iter().map(explain).collect();
        check.follows_from = causes.and_then(|causes| causes.first().copied());

        debug_assert!(role.fault.causes().iter().all(|&cause| cause < role.fault));
    }
}
