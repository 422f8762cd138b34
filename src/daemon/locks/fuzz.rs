//! The fuzzing entry point: decodes lock messages and applies their commands, without Raft.

use std::collections::BTreeMap;

use openraft::EntryPayload;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::format::{Entry, SnapshotMeta};
use super::message::{Envelope, RaftRequest, Reply, Request};
use super::table::{Command, Outcome, Table};
use super::timing::Timing;

/// Reads one request or reply per line, and returns the number of malformed lines.
///
/// # Panics
/// A message does not round-trip, a lock has two holders, or a fencing token does not increase.
#[doc(hidden)]
pub fn check_lock_messages(lines: &[u8]) -> usize {
    let mut model = Model::default();
    let mut malformed = 0;
    for line in lines.split(|&byte| byte == b'\n') {
        match decode::<Envelope>(line) {
            Some(envelope) => model.handle(envelope.request),
            // A reply travels with a flag that tells whether the connection stays open.
            None => malformed += usize::from(decode::<(Reply, bool)>(line).is_none()),
        }
    }
    malformed
}

/// Decodes a message, and checks that it survives a round trip.
fn decode<T: Serialize + DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    let message = serde_json::from_slice(bytes).ok()?;
    let encode = |message: &T| serde_json::to_vec(message).expect("a message must encode");
    let again = serde_json::from_slice(&encode(&message)).expect("an encoded message must decode");
    assert_eq!(encode(&message), encode(&again));
    Some(message)
}

/// A table and the grants that it has reported.
#[derive(Default)]
struct Model {
    table: Table,
    /// The holder and token of each lock.
    held: BTreeMap<String, (String, u64)>,
    /// The largest fencing token that has been granted.
    last_token: u64,
}

impl Model {
    fn handle(&mut self, request: Request) {
        // Every request must get a usable timeout, whatever wait it asks for.
        assert!(!request.timeout(&Timing::WAN).is_zero());
        match request {
            Request::Write(command) => self.apply(command),
            Request::Raft(RaftRequest::Append { entries, .. }) => {
                for entry in entries {
                    if let EntryPayload::Normal(commands) = Entry::from(entry).payload {
                        commands
                            .0
                            .into_iter()
                            .for_each(|command| self.apply(command));
                    }
                }
            }
            // A snapshot need only decode without a panic.
            Request::Raft(RaftRequest::Snapshot { header, chunk, .. }) => {
                drop((SnapshotMeta::from(header), decode::<Table>(&chunk)));
            }
            _ => {}
        }
    }

    /// Applies `command`, and checks its outcome against the earlier grants.
    fn apply(&mut self, command: Command) {
        match (self.table.apply(command.clone()), command) {
            (Outcome::Granted(lock), Command::Acquire(claim)) => {
                let grant = (claim.holder, lock.token);
                match self.held.insert(claim.name, grant.clone()) {
                    // A holder may repeat its claim, and gets the same token.
                    Some(earlier) => assert_eq!(earlier, grant, "a lock has two holders"),
                    None => assert!(lock.token > self.last_token, "a token did not increase"),
                }
                self.last_token = self.last_token.max(lock.token);
            }
            (
                Outcome::Granted(_),
                Command::Renew {
                    name,
                    holder,
                    token,
                },
            ) => {
                assert_eq!(self.held.get(&name), Some(&(holder, token)));
            }
            (
                Outcome::Done,
                Command::Release {
                    name,
                    holder,
                    token,
                },
            ) => {
                assert_eq!(self.held.remove(&name), Some((holder, token)));
            }
            (Outcome::Done, Command::Expire { name, .. }) => drop(self.held.remove(&name)),
            _ => {}
        }
        assert_eq!(self.table.locks().len(), self.held.len());
    }
}
