//! The table of held locks, which Raft replicates: a pure function of the committed commands, without a clock.
//!
//! The leader times the leases, and proposes `Expire` when one has run out.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::lease;

/// Maximum locks held at once.
pub(crate) const LOCKS_MAX: usize = 1024;

/// The part of a held lock that anybody may read.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, utoipa::ToSchema)]
pub(crate) struct Lock {
    pub(crate) name: String,
    /// The fencing token, which is larger than that of every earlier grant.
    pub(crate) token: u64,
    /// Increases with every renewal.
    pub(crate) revision: u64,
    pub(crate) ttl_ms: u64,
    /// The holder's text, such as its address.
    pub(crate) value: String,
    /// The agent through which the lock was acquired.
    pub(crate) member: String,
}

impl Lock {
    /// The holder's view of this lock, granted or renewed by a request that was `sent` at that time.
    pub(crate) fn grant(&self, sent: Duration) -> lease::Grant {
        let ttl = Duration::from_millis(self.ttl_ms);
        lease::Grant {
            token: self.token,
            lease: lease::Lease { sent, ttl },
        }
    }
}

/// A request for a lock.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Claim {
    pub(crate) name: String,
    /// A random id that the client chooses, and needs again to renew or release the lock.
    pub(crate) holder: String,
    pub(crate) ttl_ms: u64,
    pub(crate) value: String,
    pub(crate) member: String,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum Command {
    /// Allows grants, with tokens above `base`. Only the first `Open` has an effect. A Raft group that replaces a lost
    /// one delays it until the old group's leases have ended.
    Open {
        base: u64,
    },
    Acquire(Claim),
    Renew {
        name: String,
        holder: String,
        token: u64,
    },
    Release {
        name: String,
        holder: String,
        token: u64,
    },
    /// Frees a lock unless it has been renewed since `revision`.
    Expire {
        name: String,
        revision: u64,
    },
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum Outcome {
    Granted(Lock),
    /// Somebody else holds the lock.
    Held(Lock),
    Done,
    /// The lease that the command refers to no longer exists.
    Lost,
    /// [`LOCKS_MAX`] locks are held.
    Full,
    /// The table has not been opened, or its tokens are exhausted.
    Closed,
}

/// A held lock with its holder's id. The id is kept out of `Lock`, because whoever knows it can release the lock.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Grant {
    holder: String,
    lock: Lock,
}

#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub(super) struct Table {
    /// The source of tokens and revisions: the base of `Open` plus the number of commands since, or `None` before it.
    /// The log index cannot serve for that, because one entry holds several commands.
    sequence: Option<u64>,
    grants: BTreeMap<String, Grant>,
}

impl Table {
    pub(super) fn is_open(&self) -> bool {
        self.sequence.is_some()
    }

    pub(super) fn get(&self, name: &str) -> Option<&Lock> {
        self.grants.get(name).map(|grant| &grant.lock)
    }

    pub(super) fn holder(&self, name: &str) -> Option<&str> {
        self.grants.get(name).map(|grant| grant.holder.as_str())
    }

    pub(super) fn locks(&self) -> impl ExactSizeIterator<Item = &Lock> {
        self.grants.values().map(|grant| &grant.lock)
    }

    pub(super) fn apply(&mut self, command: Command) -> Outcome {
        let sequence = match (self.sequence, &command) {
            (Some(u64::MAX), _) => return Outcome::Closed,
            (Some(last), _) => last + 1,
            (None, Command::Open { base }) => *base,
            (None, _) => return Outcome::Closed,
        };
        self.sequence = Some(sequence);
        match command {
            Command::Open { .. } => Outcome::Done,
            Command::Acquire(claim) => self.acquire(claim, sequence),
            Command::Renew {
                name,
                holder,
                token,
            } => match self.grants.get_mut(&name) {
                Some(grant) if grant.belongs_to(&holder, token) => grant.renew(sequence),
                _ => Outcome::Lost,
            },
            Command::Release {
                name,
                holder,
                token,
            } => self.remove_if(&name, |grant| grant.belongs_to(&holder, token)),
            Command::Expire { name, revision } => {
                self.remove_if(&name, |grant| grant.lock.revision == revision)
            }
        }
    }

    fn acquire(&mut self, claim: Claim, sequence: u64) -> Outcome {
        let is_full = self.grants.len() >= LOCKS_MAX;
        match self.grants.get_mut(&claim.name) {
            // A claim is repeated if its reply was lost, and must then get the same token.
            Some(grant) if grant.holder == claim.holder => grant.renew(sequence),
            Some(grant) => Outcome::Held(grant.lock.clone()),
            None if is_full => Outcome::Full,
            None => {
                let lock = Lock {
                    name: claim.name.clone(),
                    token: sequence,
                    revision: sequence,
                    ttl_ms: claim.ttl_ms,
                    value: claim.value,
                    member: claim.member,
                };
                let grant = Grant {
                    holder: claim.holder,
                    lock: lock.clone(),
                };
                self.grants.insert(claim.name, grant);
                Outcome::Granted(lock)
            }
        }
    }

    fn remove_if(&mut self, name: &str, condition: impl Fn(&Grant) -> bool) -> Outcome {
        if !self.grants.get(name).is_some_and(condition) {
            return Outcome::Lost;
        }
        self.grants.remove(name);
        Outcome::Done
    }
}

impl Grant {
    fn belongs_to(&self, holder: &str, token: u64) -> bool {
        self.holder == holder && self.lock.token == token
    }

    fn renew(&mut self, revision: u64) -> Outcome {
        self.lock.revision = revision;
        Outcome::Granted(self.lock.clone())
    }
}
