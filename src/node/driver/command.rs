//! Commands that a handle sends to the driver, and their results.

use std::time::Duration;

use thiserror::Error;
use tokio::sync::oneshot;

use crate::member::{EventRef, Generation, KeyringChange, KeyringError, MetadataError, NodeName};
use crate::node::discovery::joins::JoinResult;
use crate::node::error::Stopped;
use crate::protocol::{
    DeliveryState, Forgetting, KeyringReport, MetadataChange, MetadataOutcome, PathsReport,
};
use crate::wire::SealingMode;

/// Which of a node's self-descriptions: it has another version after every change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MetadataVersion {
    /// The life it belongs to.
    pub generation: Generation,
    /// Counts the changes in this life.
    pub version: u32,
}

/// Which self-description a change is meant for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Expected {
    /// Whatever it is now.
    Any,
    /// One of these.
    OneOf(Vec<MetadataVersion>),
    /// One that has the service to be changed.
    Present,
    /// One that has not.
    Absent,
}

/// How a change of the self-description ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Described {
    /// What it did.
    pub outcome: MetadataOutcome,
    /// The self-description it left.
    pub version: MetadataVersion,
}

/// Why a node's self-description was not changed.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum DescribeError {
    /// The node has stopped.
    #[error(transparent)]
    Stopped(#[from] Stopped),
    /// It is another by now than the one that the change was meant for.
    #[error("tags, services or maintenance have changed meanwhile; read them again and retry")]
    Stale,
    /// The service that is to be changed is not offered.
    #[error("this node does not offer the service")]
    Missing,
    /// The service that is to be added is offered.
    #[error("this node offers the service already")]
    Exists,
    /// The change breaks a rule.
    #[error(transparent)]
    Refused(#[from] MetadataError),
}

/// How many members acknowledged a leave.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LeaveReport {
    /// Members that know.
    pub acknowledged: usize,
    /// Other members that were alive.
    pub expected: usize,
}

/// What a handle asks of the driver.
pub(in crate::node) enum Command {
    Join {
        addresses: Vec<String>,
        reply: oneshot::Sender<Vec<JoinResult>>,
    },
    Forget {
        name: NodeName,
        reply: oneshot::Sender<Forgetting>,
    },
    Leave {
        reply: oneshot::Sender<LeaveReport>,
    },
    Describe {
        change: MetadataChange,
        expected: Expected,
        reply: oneshot::Sender<Result<Described, DescribeError>>,
    },
    Delivery {
        event: EventRef,
        reply: oneshot::Sender<Option<DeliveryState>>,
    },
    PollKeyrings {
        reply: oneshot::Sender<KeyringReport>,
    },
    Examine {
        reply: oneshot::Sender<PathsReport>,
    },
    ChangeKeyring {
        change: KeyringChange,
        reply: oneshot::Sender<Result<bool, KeyringError>>,
    },
    SetSealing {
        mode: SealingMode,
    },
    Stop,
    AwaitAgreement {
        length: Duration,
        pause: Duration,
    },
    SetJoin {
        addresses: Vec<String>,
    },
    Turn {
        reply: oneshot::Sender<()>,
    },
}
