//! The operations that handles request. Each is atomic, since the driver owns the core.

use tokio::sync::oneshot::Sender;

use super::queries::Caller;
use super::results::{DescribeError, Described, Expected, LeaveReport, RegisterError};
use super::{Driver, metadata};
use crate::member::{KeyringChange, KeyringError, NodeName, Service, ServiceChange};
use crate::node::crypto::encryption::Encryption;
use crate::node::discovery::attempt::JoinAttempt;
use crate::node::discovery::joins::JoinResult;
use crate::node::error::StopCause;
use crate::node::error::Stopped;
#[cfg(feature = "daemon")]
use crate::node::events::unlogged::Unlogged;
use crate::node::queries::query::Query;
use crate::protocol::{
    Command, Event, Forgetting, Input, KeyringReport, MetadataChange, MetadataOutcome, Node,
    Notification, PathsReport,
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
        self.waiters.await_leave(reply);
        self.is_metadata_final = true;
        self.expect_last_events();
        // Local clients keep their last answer, so the node must not empty a lookup by its own leave.
        self.publisher
            .authority()
            .begin_leave(&self.publisher.slot().load(), self.leave_timeout);

        let timeout = self.leave_timeout;
        self.execute(Input::Leave { timeout });
    }

    pub(in crate::node) fn announce_restart(&mut self, reply: Sender<LeaveReport>) {
        self.waiters.await_leave(reply);
        self.expect_last_events();

        let timeout = self.leave_timeout;
        self.execute(Command::AnnounceRestart { timeout });
    }

    #[cfg(feature = "daemon")]
    pub(in crate::node) fn hand_over(&mut self, reply: Sender<LeaveReport>) {
        self.waiters.await_leave(reply);
        self.expect_last_events();

        let timeout = self.leave_timeout;
        self.execute(Command::HandOver { timeout });
    }

    /// Stops accepting events, and tells the core how many are still in the store.
    pub(super) fn expect_last_events(&mut self) {
        self.execute(Command::ExpectEvents(self.events.backlog().close()));
    }

    /// Ends the loop after the next flush.
    pub(in crate::node) fn stop(&mut self) {
        self.stopped = Some(StopCause::Requested);
    }

    pub(in crate::node) fn forget(&mut self, name: &NodeName, force: bool) -> Forgetting {
        self.execute(if force {
            Command::ForceForget(name)
        } else {
            Input::Forget { name }.into()
        });
        self.core().forgetting(name)
    }

    pub(in crate::node) fn examine(&mut self, reply: Sender<PathsReport>) {
        self.waiters.await_paths(reply);
        self.execute(Input::Examine);
    }

    pub(in crate::node) fn refresh_coordinates(&mut self, reply: Sender<()>) {
        self.waiters.await_coordinates(reply);
        self.execute(Command::RefreshCoordinates);
    }

    pub(in crate::node) fn log_changed_keys(&mut self) {
        self.events.log_changed_keys();
    }

    #[cfg(feature = "daemon")]
    pub(in crate::node) fn report_unlogged(&mut self, queue: tokio::sync::mpsc::Sender<Unlogged>) {
        self.events.report_unlogged(queue);
    }

    /// `index` is that of an earlier snapshot. A higher one stands for the latest.
    pub(in crate::node) fn await_checkpoint(
        &mut self,
        index: u64,
        length: std::time::Duration,
        reply: Sender<()>,
    ) {
        let mark = index.min(self.publisher.slot().load().index);
        self.waiters.await_checkpoint(mark, reply);
        self.execute(Command::AwaitCheckpoint { mark, length });
    }

    pub(in crate::node) fn sample_on_demand(&mut self) {
        self.publisher.sample_on_demand();
    }

    pub(in crate::node) fn start_query(
        &mut self,
        query: &Query,
        members: &[NodeName],
        caller: Caller,
    ) {
        self.queries.begin(caller);
        self.execute(Command::Query {
            name: &query.name,
            payload: &query.payload,
            members,
            timeout: query.timeout,
        });
    }

    pub(in crate::node) fn poll_keyrings(&mut self, reply: Sender<KeyringReport>) {
        if self.transport.encryption().has_keys() {
            self.waiters.await_keyrings(reply);
            self.execute(Input::PollKeyrings);
        }
    }

    pub(in crate::node) fn encryption(&self) -> &Encryption {
        self.transport.encryption()
    }

    /// Returns whether the keyring changed.
    pub(in crate::node) fn change_keyring(
        &mut self,
        change: &KeyringChange,
    ) -> Result<bool, KeyringError> {
        self.execute(Input::ChangeKeyring { change });
        let reported = self.core.latest(|event| match event {
            Event::KeyringSet(outcome) => Some(*outcome),
            _ => None,
        });
        // A core with a keyring always reports a result.
        reported.unwrap_or(Ok(false))
    }

    #[cfg(feature = "daemon")]
    pub(in crate::node) fn replace_unshared_keyring(
        &mut self,
        ring: crate::member::Keyring,
    ) -> bool {
        let is_alone = !self.publisher.slot().load().has_met_members();
        if is_alone {
            let ring = &ring.into();
            self.execute(Input::Keyring { ring });
            self.transport.set_ring(ring);
        }
        is_alone
    }

    pub(in crate::node) fn set_sealing(&mut self, mode: SealingMode) {
        self.transport.set_mode(mode);
    }

    /// Applies `change` if `expected` holds.
    pub(in crate::node) fn describe(
        &mut self,
        change: &MetadataChange,
        expected: &Expected,
    ) -> Result<Described, DescribeError> {
        let loses_tags = matches!(change, MetadataChange::Tags(_)) && self.are_tags_final();
        if self.is_metadata_final || loses_tags {
            return Err(Stopped.into());
        }

        let id = match change {
            MetadataChange::PutService(Service { name, .. })
            | MetadataChange::RemoveService(name) => Some(name.as_str()),
            _ => None,
        };
        metadata::check(self.core(), id, expected)?;

        self.set_metadata(Input::Describe { change }.into())
    }

    /// Sets or removes one tag.
    pub(in crate::node) fn set_tag(
        &mut self,
        key: &str,
        value: Option<&str>,
    ) -> Result<Described, DescribeError> {
        if self.are_tags_final() {
            return Err(Stopped.into());
        }
        self.set_metadata(Command::SetTag(key, value))
    }

    /// An announced restart carries services and maintenance over to the next run, but not tags.
    fn are_tags_final(&self) -> bool {
        self.is_metadata_final || self.core().state().leaving
    }

    /// Runs a command that reports its result as [`Event::MetadataSet`].
    pub(in crate::node) fn set_metadata(
        &mut self,
        command: Command<'_>,
    ) -> Result<Described, DescribeError> {
        self.execute(command);
        let reported = self.core.latest(|event| match event {
            Event::MetadataSet(outcome) => Some(outcome.clone()),
            _ => None,
        });
        Ok(Described {
            // The core always reports a result.
            outcome: reported.unwrap_or(Ok(MetadataOutcome::Unchanged))?,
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

        let id = changes.first().and_then(ServiceChange::id);
        metadata::check(self.core(), id, expected)?;

        let notifications = self
            .core
            .call(self.clock.now(), Command::ChangeServices(changes));
        let mut outcome = Ok(MetadataOutcome::Unchanged);
        let mut others = Vec::new();
        for notification in notifications {
            match notification {
                Notification::ServicesChanged(result) => outcome = result,
                other => others.push(other),
            }
        }
        self.route(others);

        Ok(Described {
            outcome: outcome?,
            version: metadata::version(self.core()),
        })
    }
}
