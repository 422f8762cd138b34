//! The operations that a node's handles ask of the driver, the task that owns the protocol core. Each is atomic,
//! since no other task touches the core.
//!
//! An operation that needs the network takes a `reply`, which is answered when the core reports the result. The
//! handle's methods, in `node::api`, document what each operation means.

pub(crate) mod inbox;
mod metadata;
pub(crate) mod results;
pub(super) mod waiters;

use tokio::sync::oneshot::Sender;

use self::results::{DescribeError, Described, Expected, LeaveReport, RegisterError};
use super::Driver;
use crate::member::{KeyringChange, KeyringError, NodeName, QueryError, ServiceChange};
use crate::node::crypto::encryption::Encryption;
use crate::node::error::{StopCause, Stopped};
use crate::node::events::unlogged::Unlogged;
use crate::node::queries::query::Query;
use crate::node::queries::replies::ReplySender;
use crate::node::seeds::attempt::JoinAttempt;
use crate::node::seeds::joins::JoinResult;
use crate::protocol::{
    Command, Forgetting, Input, KeyringReport, MetadataChange, Node, PathsReport,
};
use crate::wire::SealingMode;

impl Driver {
    pub(in crate::node) fn core(&self) -> &Node {
        self.core.node()
    }

    pub(in crate::node) fn join(&mut self, addresses: Vec<String>, reply: Sender<Vec<JoinResult>>) {
        self.joins.look_up(addresses, reply);
    }

    pub(in crate::node) fn join_attempts(&self) -> Vec<JoinAttempt> {
        self.joins.attempts()
    }

    pub(in crate::node) fn set_join(&mut self, addresses: Vec<String>) {
        self.joins.set_list(addresses);
    }

    pub(in crate::node) fn leave(&mut self, reply: Sender<LeaveReport>) {
        let timeout = self.leave_timeout;
        // The leave waits only for earlier changes of the metadata to spread, so later ones are refused.
        self.is_metadata_final = true;
        // The leave withdraws this node's instances, but its own lookups keep them as a fallback. Local clients hold on
        // to the agent's last answer while it is away, so that must not be empty.
        self.publisher.begin_leave(timeout);
        self.depart(Command::Leave { timeout }, reply);
    }

    pub(in crate::node) fn announce_restart(&mut self, reply: Sender<LeaveReport>) {
        let timeout = self.leave_timeout;
        self.depart(Command::AnnounceRestart { timeout }, reply);
    }

    /// Stops without a leave, once other members have this node's events.
    pub(in crate::node) fn hand_over(&mut self, reply: Sender<LeaveReport>) {
        let timeout = self.leave_timeout;
        self.depart(Command::HandOver { timeout }, reply);
    }

    fn depart(&mut self, command: Command<'_>, reply: Sender<LeaveReport>) {
        self.waiters.await_leave(reply);
        self.expect_last_events();
        self.execute(command);
    }

    /// Stops accepting events, and tells the core how many the store is still writing, so that a departure waits for
    /// them.
    pub(super) fn expect_last_events(&mut self) {
        self.execute(Input::EventsPending(self.events.backlog().close()));
    }

    /// Ends the driver's loop, once it has sent the core's pending output.
    pub(in crate::node) fn stop(&mut self) {
        self.stopped = Some(StopCause::Requested);
    }

    pub(in crate::node) fn forget(&mut self, name: &NodeName) -> Forgetting {
        self.execute(Command::Forget { name });
        self.core().forgetting(name)
    }

    pub(in crate::node) fn force_forget(&mut self, name: &NodeName) -> Forgetting {
        self.execute(Command::ForceForget(name));
        self.core().forgetting(name)
    }

    /// Tests every transport to the active members.
    pub(in crate::node) fn examine(&mut self, reply: Sender<PathsReport>) {
        self.waiters.await_paths(reply);
        self.execute(Command::Examine);
    }

    pub(in crate::node) fn refresh_coordinates(&mut self, reply: Sender<()>) {
        self.waiters.await_coordinates(reply);
        self.execute(Command::RefreshCoordinates);
    }

    /// From now on, log entries name the tags and instances that a member has changed.
    pub(in crate::node) fn log_changed_keys(&mut self) {
        self.events.log_changed_keys();
    }

    /// From now on, sends to `queue` the changes of instances and maintenance that log entries do not describe.
    pub(in crate::node) fn report_unlogged(&mut self, queue: tokio::sync::mpsc::Sender<Unlogged>) {
        self.events.report_unlogged(queue);
    }

    /// Replies once every alive member has all that the snapshot with this `index` had. An index beyond the latest is
    /// taken for the latest.
    pub(in crate::node) fn await_checkpoint(
        &mut self,
        index: u64,
        max_wait: std::time::Duration,
        reply: Sender<()>,
    ) {
        let mark = index.min(self.publisher.slot().load().index);
        self.waiters.await_checkpoint(mark, reply);
        self.execute(Command::AwaitCheckpoint {
            mark,
            length: max_wait,
        });
    }

    /// From now on, refreshes drifting values such as phi only while somebody reads them.
    pub(in crate::node) fn sample_on_demand(&mut self) {
        self.publisher.sample_on_demand();
    }

    /// Declares that the process exits right after the node's departure, so the last snapshot still answers lookups.
    pub(in crate::node) fn last_until_exit(&mut self) {
        self.publisher.last_until_exit();
    }

    pub(in crate::node) fn start_query(
        &mut self,
        query: &Query,
        members: &[NodeName],
        replies: ReplySender,
    ) -> Result<(), QueryError> {
        let now = self.clock.now();
        let id = self.call(|core, effects| {
            core.start_query(
                now,
                &query.name,
                &query.payload,
                members,
                query.timeout,
                effects,
            )
        })?;
        self.queries.open(id, replies);
        Ok(())
    }

    /// Drops `reply` if encryption is off.
    pub(in crate::node) fn poll_keyrings(&mut self, reply: Sender<KeyringReport>) {
        if self.transport.encryption().has_keys() {
            self.waiters.await_keyrings(reply);
            self.execute(Command::PollKeyrings);
        }
    }

    pub(in crate::node) fn encryption(&self) -> &Encryption {
        self.transport.encryption()
    }

    /// Returns whether the keyring changed, or `None` if there is none.
    pub(in crate::node) fn change_keyring(
        &mut self,
        change: &KeyringChange,
    ) -> Option<Result<bool, KeyringError>> {
        let now = self.clock.now();
        self.call(|core, effects| core.change_keyring(now, change, effects))
    }

    /// Adopts `ring`, which was reloaded from the key file. Does nothing once the keys have been changed through the
    /// cluster, because that replicated keyring supersedes the file.
    pub(in crate::node) fn replace_file_keyring(
        &mut self,
        ring: &std::sync::Arc<crate::member::Keyring>,
    ) {
        if self.core().keyring().is_some_and(|held| held.is_of_file()) {
            self.execute(Command::ReplaceKeyring(ring));
            self.transport.set_ring(ring);

            let primary = ring.primary_id();
            tracing::info!(keys = ring.keys().count(), %primary, "reloaded the gossip encryption keys");
        }
    }

    /// Sets whether gossip is sent encrypted, and whether plaintext is accepted.
    pub(in crate::node) fn set_sealing(&mut self, mode: SealingMode) {
        self.transport.set_mode(mode);
    }

    /// Changes this node's tags or other metadata, if the precondition `expected` holds.
    pub(in crate::node) fn describe(
        &mut self,
        change: &MetadataChange,
        expected: &Expected,
    ) -> Result<Described, DescribeError> {
        // During an announced restart, changes of services and maintenance are still accepted, because the next run
        // takes them over. A change of tags would be lost, so it is refused.
        let loses_tags = change.is_for_tags() && self.core().state().leaving;
        if self.is_metadata_final || loses_tags {
            return Err(Stopped.into());
        }
        let instance_id = None;
        metadata::check(self.core(), instance_id, expected)?;

        let now = self.clock.now();
        let outcome = self.call(|core, effects| core.change_metadata(now, change, effects))?;
        Ok(Described {
            outcome,
            version: metadata::version(self.core()),
        })
    }

    /// Like [`describe`](Self::describe), for service instances.
    pub(in crate::node) fn change_services(
        &mut self,
        changes: &[ServiceChange],
        expected: &Expected,
    ) -> Result<Described, RegisterError> {
        if self.is_metadata_final {
            return Err(Stopped.into());
        }

        // `Expected::Present` and `Expected::Absent` refer to the instance of the first change.
        let id = changes.first().and_then(ServiceChange::id);
        metadata::check(self.core(), id, expected)?;

        let now = self.clock.now();
        let outcome = self.call(|core, effects| core.change_services(now, changes, effects))?;
        Ok(Described {
            outcome,
            version: metadata::version(self.core()),
        })
    }
}
