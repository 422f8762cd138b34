//! The result of one of the checks that `doctor` makes.

use serde::Serialize;

use super::fault::{Fault, Role};
use crate::api::ProblemKind;

/// One check.
#[derive(Serialize, Clone, PartialEq, Eq, Debug)]
pub(super) struct Check {
    /// The check's name.
    pub(super) check: &'static str,
    /// The member concerned, if not this node.
    pub(super) peer: Option<String>,
    pub(super) outcome: Outcome,
    /// A machine-readable cause of the failure.
    pub(super) cause: Option<&'static str>,
    pub(super) detail: String,
    pub(super) remedy: Option<String>,
    /// The `cause` of a failure that explains this result.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) follows_from: Option<&'static str>,
    /// Which failures can explain this check, and which checks it can explain.
    #[serde(skip)]
    pub(super) role: Option<Role>,
    /// The wording of the one line that replaces this check and others like it.
    #[serde(skip)]
    pub(super) group: Option<Group>,
    /// The address concerned, if it is not known to be a member's. The line of a group lists it in place of `peer`.
    #[serde(skip)]
    pub(super) address: Option<String>,
}

impl Check {
    pub(super) fn ok(check: &'static str, detail: impl Into<String>) -> Self {
        Check {
            check,
            peer: None,
            outcome: Outcome::Ok,
            cause: None,
            detail: detail.into(),
            remedy: None,
            follows_from: None,
            role: None,
            group: None,
            address: None,
        }
    }

    /// An informational result. An empty `remedy` is omitted.
    pub(super) fn note(
        check: &'static str,
        detail: impl Into<String>,
        remedy: impl Into<String>,
    ) -> Self {
        Check {
            outcome: Outcome::Note,
            remedy: Some(remedy.into()).filter(|remedy| !remedy.is_empty()),
            ..Check::ok(check, detail)
        }
    }

    pub(super) fn fail(
        check: &'static str,
        cause: &'static str,
        detail: impl Into<String>,
        remedy: impl Into<String>,
    ) -> Self {
        Check {
            outcome: Outcome::Fail,
            cause: Some(cause),
            remedy: Some(remedy.into()),
            ..Check::ok(check, detail)
        }
    }

    /// Lets the text merge this check with others that pass the same `detail` and `remedy`, if there are at least
    /// [`SIMILAR_MIN`] of them.
    pub(super) fn grouped(self, detail: impl Into<String>, remedy: impl Into<String>) -> Self {
        self.in_group(SIMILAR_MIN, detail.into(), remedy.into())
    }

    /// Like [`grouped`](Self::grouped), but merges even two checks, because they are symptoms of a single fault.
    pub(super) fn shared(self, detail: impl Into<String>, remedy: impl Into<String>) -> Self {
        self.in_group(2, detail.into(), remedy.into())
    }

    fn in_group(self, size_min: usize, detail: String, remedy: String) -> Self {
        let group = Group {
            size_min,
            detail,
            remedy,
        };
        Check {
            group: Some(group),
            ..self
        }
    }

    pub(super) fn with_role(self, role: Role) -> Self {
        Check {
            role: Some(role),
            ..self
        }
    }

    pub(super) fn fault(&self) -> Option<Fault> {
        self.role.as_ref().map(|role| role.fault)
    }

    /// The form in which the text shows this check. A check that follows from another failure is hidden, except for two
    /// kinds that become notes.
    pub(super) fn shown(&self) -> Option<Check> {
        match (self.follows_from, self.fault()) {
            (None, _) => Some(self.clone()),
            // Clients notice that a service or the locks are down, so the operator should see it whatever its cause.
            (Some(_), Some(Fault::Outage)) => Some(Check {
                peer: self.peer.clone(),
                ..Check::note(self.check, format!("as a result: {}", self.detail), "")
            }),
            // Packet loss fails the tests of large datagrams and of TCP at random. A small MTU or a firewall could be
            // present as well, so the result stays visible.
            (Some(cause), Some(Fault::Mtu | Fault::Streams))
                if cause == ProblemKind::PacketLoss.as_str() =>
            {
                let mut note = self.clone();
                note.outcome = Outcome::Note;
                note.detail.insert_str(0, PERHAPS_LOSS);
                if let Some(group) = &mut note.group {
                    group.detail.insert_str(0, PERHAPS_LOSS);
                }
                Some(note)
            }
            (Some(_), _) => None,
        }
    }

    /// Attributes the result to the member `peer`.
    pub(super) fn about(self, peer: &str) -> Self {
        Check {
            peer: Some(peer.to_owned()),
            ..self
        }
    }
}

/// The result of a check.
#[derive(Serialize, Clone, Copy, PartialEq, Eq, Debug)]
#[serde(rename_all = "lowercase")]
pub(super) enum Outcome {
    Ok,
    /// Informational; does not affect the exit code.
    Note,
    Fail,
}

/// The wording for several members with the same result.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Group {
    /// The smallest number of checks that are merged into one line.
    pub(super) size_min: usize,
    pub(super) detail: String,
    pub(super) remedy: String,
}

pub(super) const PERHAPS_LOSS: &str = "perhaps because of packet loss, ";

/// The smallest number of similar checks that the text merges. Fewer keep their own lines, which have more detail.
pub(super) const SIMILAR_MIN: usize = 3;
