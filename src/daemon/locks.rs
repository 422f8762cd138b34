//! Named leases with fencing tokens, granted by one Raft group.
//!
//! Every agent has a [`Gateway`], which forwards requests to the leader. An agent started with
//! `--voter` also runs a [`voter`], which replicates the lock [`table`]. Gossip supplies only the
//! voters' addresses: it never frees a lock or changes the group.
//!
//! In a cluster without voters, locks use no resources. Lock requests ignore `Idempotency-Key`,
//! because replaying a stored response would not renew the lease. Tests check linearizability with
//! Porcupine under seeded network, process and disk faults.

pub mod election;
mod error;
mod format;
mod fuzz;
mod gateway;
mod group;
pub(crate) mod lease;
mod message;
mod pin;
mod service;
mod store;
mod table;
mod timing;
mod transport;
mod voter;

pub(crate) use self::error::LockError;
pub use self::fuzz::check_lock_messages;
pub(crate) use self::gateway::Gateway;
pub(crate) use self::gateway::overview::{GroupState, Overview, Role};
pub(crate) use self::group::GroupId;
pub(crate) use self::service::Service;
pub(crate) use self::table::{Claim, Command, LOCKS_MAX, Lock, Outcome};

#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
