//! The extensible input and output types of [`Node::handle_command`](super::Node::handle_command).
//!
//! [`Input`], [`Outbox`] and [`Event`](super::Event) are exhaustive, so they cannot grow without
//! breaking callers. New operations are added to [`Command`] and new results to [`Notification`].

use std::net::SocketAddr;
use std::sync::Arc;

use super::outbox::{ExchangeId, StreamId, WatchAction, WatchEnd};
use super::{Input, MetadataOutcome, Outbox};
use crate::member::{EventRange, MetadataError, NodeName, UserEvent};

/// An operation on a node.
#[derive(Debug)]
#[non_exhaustive]
pub enum Command<'a> {
    /// Handles an [`Input`].
    Input(Input<'a>),
    /// Changes the advertised address within the current generation and announces it to the
    /// cluster. The node must already receive at the new address. The result is reported as
    /// [`Notification::AddressSet`].
    SetAddress(SocketAddr),
    /// Like [`Input::Forget`], but without probing the member first, so it also works on an
    /// isolated node. A member that is still running falls silent until it restarts or rejoins.
    ForceForget(&'a NodeName),
    /// Turns on exit detection. The caller must then execute every [`Notification::Watch`], and
    /// therefore pass all inputs as commands.
    EnableWatches,
    /// Reports the end of a connection that [`WatchAction::Connect`] requested.
    WatchEnded {
        /// The connection.
        exchange: ExchangeId,
        /// The way in which it ended.
        end: WatchEnd,
    },
    /// Declares that the caller stores events. The node then requests events that have left its
    /// cache with [`Notification::ReadEvents`], and pauses delivery while many events await
    /// [`Input::Stored`]. From now on, [`Input::Request`] must be passed as a command.
    AttachEventStore {
        /// The gaps that earlier runs reported.
        gaps: &'a [EventRange],
    },
    /// Answers a [`Notification::ReadEvents`].
    EventsRead {
        /// The stream named in the notification.
        stream: StreamId,
        /// The retained events of each range in sequence order, or `None` if the read failed. Each
        /// range may be cut off after its first retained event.
        events: Option<&'a [Arc<UserEvent>]>,
    },
}

impl<'a> From<Input<'a>> for Command<'a> {
    fn from(input: Input<'a>) -> Self {
        Command::Input(input)
    }
}

/// A result that has no [`Event`](super::Event) variant.
#[derive(Clone, PartialEq, Debug)]
#[non_exhaustive]
pub enum Notification {
    /// The result of [`Command::SetAddress`]. After an error the address is unchanged.
    AddressSet(Result<MetadataOutcome, MetadataError>),
    /// A socket operation for exit detection. Occurs only after [`Command::EnableWatches`].
    Watch(WatchAction),
    /// A peer needs events from the store. Must be answered with [`Command::EventsRead`].
    ReadEvents {
        /// The stream on which the peer is waiting.
        stream: StreamId,
        /// The events to read.
        ranges: Vec<EventRange>,
    },
}

/// The output of one or more commands. The caller drains the buffer and reuses it.
#[derive(Clone, Default, Debug)]
#[non_exhaustive]
pub struct Effects {
    /// Bytes to send and events to report.
    pub outbox: Outbox,
    /// Further results, in order.
    pub notifications: Vec<Notification>,
}

impl Effects {
    /// Creates an empty buffer.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Empties the buffer and keeps its allocations.
    pub fn clear(&mut self) {
        self.outbox.clear();
        self.notifications.clear();
    }
}
