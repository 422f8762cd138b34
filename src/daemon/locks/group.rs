//! The identities of voters and groups.
//!
//! A *voter* is an agent that takes part in granting locks, and a *group* is the Raft group that the voters form. If a
//! group loses its majority for good, the operator forms a new one that *replaces* it.

use std::collections::BTreeMap;
use std::fmt;
use std::hash::Hasher;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use siphasher::sip::SipHasher24;

/// A random number that is created with a voter's database and lost with it.
pub(super) type VoterId = u64;

/// Identifies a Raft group of voters. It is a hash of the ids of its first voters, so repeating `voters init`
/// yields the same group.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub(crate) struct GroupId(u64);

impl fmt::Display for GroupId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{:016x}", self.0)
    }
}

impl FromStr for GroupId {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match u64::from_str_radix(text, 16) {
            Ok(id) if text.len() == 16 => Ok(GroupId(id)),
            _ => Err("invalid group id: expected the 16 hex digits that `rumord voters` shows"),
        }
    }
}

/// The arguments of `voters init`. A voter binds to one such specification for life.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct GroupSpec {
    /// The first voters, with their member names.
    pub(super) founders: BTreeMap<VoterId, String>,
    /// A group that has lost its majority, and whose leases this one waits out.
    pub(super) replaces: Option<GroupId>,
    /// A lower bound for the fencing tokens.
    pub(super) token_floor: u64,
    /// Other lost groups that agents still remembered when this one replaced `replaces`.
    #[serde(default)]
    pub(super) earlier: Vec<GroupId>,
}

impl GroupSpec {
    /// The groups that this one supersedes. An agent that has used one of them may switch to this one, and refuses it
    /// if it has used any other.
    pub(super) fn predecessors(&self) -> Vec<GroupId> {
        self.replaces.iter().chain(&self.earlier).copied().collect()
    }

    /// Whether both come from the same `voters init` command. `earlier` is ignored, because it is not an argument and
    /// can change between two runs.
    pub(super) fn has_same_arguments(&self, other: &GroupSpec) -> bool {
        (&self.founders, self.replaces, self.token_floor)
            == (&other.founders, other.replaces, other.token_floor)
    }

    pub(super) fn id(&self) -> GroupId {
        let mut hasher = SipHasher24::new();
        for id in self.founders.keys() {
            hasher.write(&id.to_be_bytes());
        }
        GroupId(hasher.finish())
    }
}

/// The voter and group ids in a voter's gossiped metadata, as `VOTER[/GROUP[/REPLACED]...]`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Advertisement {
    pub(super) voter: VoterId,
    /// `None` until the voter is a member of a group.
    pub(super) group: Option<GroupId>,
    /// The predecessors of `group`.
    pub(super) replaces: Vec<GroupId>,
}

impl Advertisement {
    pub(super) fn parse(text: &str) -> Option<Self> {
        let mut parts = text.split('/');
        Some(Advertisement {
            voter: u64::from_str_radix(parts.next()?, 16).ok()?,
            group: parts.next().map(str::parse).transpose().ok()?,
            replaces: parts.map_while(|part| part.parse().ok()).collect(),
        })
    }
}

impl fmt::Display for Advertisement {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{:016x}", self.voter)?;
        let mut groups = self.group.iter().chain(&self.replaces);
        groups.try_for_each(|group| write!(formatter, "/{group}"))
    }
}
