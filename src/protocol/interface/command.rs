//! The commands and metadata changes that an application passes to the core.

use std::sync::Arc;
use std::time::Duration;

use super::effects::QueryToken;
use super::input::Input;
use crate::member::{Attribute, Keyring, MaintenanceWindow, NodeName, Tags, UserEvent};

/// A request that involves other members, or an [`Input`]. A result arrives later, as an
/// [`Event`](crate::protocol::Event). Operations that have their result at once are methods of [`Node`](crate::protocol::Node).
#[derive(Debug)]
#[non_exhaustive]
pub enum Command<'a> {
    /// Handles an [`Input`].
    Input(Input<'a>),

    /// Leaves the cluster gracefully, once another member has stored the local events. A node that has
    /// to wait for that removes its service instances first. The caller stops the node after
    /// [`Event::LeaveCompleted`](crate::protocol::Event::LeaveCompleted).
    Leave {
        /// The maximum time to wait for acknowledgements. If storing the events takes all of that time, the
        /// announcement gets up to 300 ms more.
        timeout: Duration,
    },
    /// Like [`Leave`](Command::Leave), for a process that will be started again at once. Members keep its
    /// status and services for a *grace period* of twice their pause tolerance, at most a minute, and then resume
    /// failure detection.
    AnnounceRestart {
        /// The maximum wait for acks. The announcement is limited to a quarter of the grace period.
        timeout: Duration,
    },
    /// Waits like [`Leave`](Command::Leave) for the local events to be stored, but announces nothing, so that members
    /// list the node as dead once it stops.
    HandOver {
        /// The maximum wait for the members to store the events.
        timeout: Duration,
    },
    /// Removes a member that has stopped.
    Forget {
        /// The member's name.
        name: &'a NodeName,
    },
    /// Like [`Forget`](Command::Forget), but without first probing whether the member still runs, so it also works on
    /// an isolated node. A member that is still running returns with a new generation.
    ForceForget(&'a NodeName),

    /// Publishes local user events, which must be durable and in sequence order.
    Publish {
        /// The events.
        events: &'a [Arc<UserEvent>],
    },
    /// Answers a [`Notification::QueryReceived`](crate::protocol::Notification::QueryReceived). Only the first
    /// answer counts.
    AnswerQuery {
        /// The token from the notification.
        token: QueryToken,
        /// The handler's result.
        answer: QueryAnswer,
    },

    /// Asks the members to exchange convergence state more often, because a caller is waiting for it.
    AwaitAgreement {
        /// The duration of the request.
        length: Duration,
        /// The interval between a node's messages, clamped to between 50 ms and 1 s. 200 ms is
        /// usually enough.
        pause: Duration,
    },
    /// Finds out whether every alive member has all that this node has now, or something newer, and
    /// then reports [`Event::CheckpointReached`](crate::protocol::Event::CheckpointReached). This works only while
    /// the table keeps changing; use [`AwaitAgreement`](Command::AwaitAgreement) along with it.
    AwaitCheckpoint {
        /// A number by which the caller identifies the present state of the table, such as its revision. It must grow
        /// as the table changes. Passing an earlier mark again continues the wait for that earlier state.
        mark: u64,
        /// The maximum wait.
        length: Duration,
    },

    /// Replaces the keys of the key file with these, on this node only. Its keyring must not be replicated yet.
    #[doc(hidden)]
    ReplaceKeyring(&'a Arc<Keyring>),
    /// Sends the keyring to every alive member and asks which keys it holds. The result is reported
    /// as [`Event::KeyringPolled`](crate::protocol::Event::KeyringPolled). Ignored without a keyring.
    #[doc(hidden)]
    PollKeyrings,
    /// Tests every transport to the active members. The result is reported as
    /// [`Event::Examined`](crate::protocol::Event::Examined) within five seconds.
    #[doc(hidden)]
    Examine,
    /// Fetches missing and outdated [coordinates](crate::protocol::Node::coordinates), then reports
    /// [`Event::CoordinatesRefreshed`](crate::protocol::Event::CoordinatesRefreshed).
    RefreshCoordinates,
}

impl<'a> From<Input<'a>> for Command<'a> {
    fn from(input: Input<'a>) -> Self {
        Command::Input(input)
    }
}

/// A change of the local metadata. It lasts until it is replaced or the node stops.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum MetadataChange {
    /// Replaces all tags.
    Tags(Tags),
    /// Sets one tag, or removes it.
    Tag(String, Option<String>),
    /// Sets an attribute, or removes it if the value is empty.
    #[doc(hidden)]
    Attribute(Attribute, String),
    /// Starts a maintenance window, or replaces the current one.
    BeginMaintenance(MaintenanceWindow),
    /// Ends the maintenance window early.
    EndMaintenance,
}

impl MetadataChange {
    pub(crate) fn is_for_tags(&self) -> bool {
        matches!(self, MetadataChange::Tags(_) | MetadataChange::Tag(..))
    }
}

/// A handler's result.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum QueryAnswer {
    /// A response of at most [`QUERY_BYTES_MAX`](crate::member::QUERY_BYTES_MAX).
    Response(Vec<u8>),
    /// The reason why the handler failed.
    Failed(String),
    /// No handler accepts the query.
    NoHandler,
}
