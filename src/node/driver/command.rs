//! Commands that a handle sends to the driver, and their results.

use std::time::Duration;

use thiserror::Error;
use tokio::sync::oneshot;

use super::queries::Caller;
use crate::member::{
    EventRange, EventRef, Generation, KeyringChange, KeyringError, MetadataError, NodeName,
    ServiceChange, ServiceError,
};
use crate::node::discovery::joins::JoinResult;
use crate::node::error::Stopped;
use crate::node::queries::query::Query;
use crate::protocol::{
    Decision, DeliveryState, Forgetting, KeyringReport, MetadataChange, MetadataOutcome,
    PathsReport,
};
use crate::wire::SealingMode;

/// Identifies one version of a node's metadata.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MetadataVersion {
    /// The node's generation.
    pub generation: Generation,
    /// Number of changes within the generation.
    pub version: u32,
}

/// A precondition for a metadata change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Expected {
    /// No precondition.
    Any,
    /// The current version is one of these.
    OneOf(Vec<MetadataVersion>),
    /// The service being changed is registered.
    Present,
    /// The service being changed is not registered.
    Absent,
}

/// The result of a metadata change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Described {
    /// The effect of the change.
    pub outcome: MetadataOutcome,
    /// The version after the change.
    pub version: MetadataVersion,
}

/// The reason a metadata change was rejected.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum DescribeError {
    /// The node has stopped.
    #[error(transparent)]
    Stopped(#[from] Stopped),
    /// The current version is not the expected one.
    #[error("tags, services or maintenance changed concurrently; read them again and retry")]
    Stale,
    /// The service is not registered.
    #[error("the service is not registered on this node")]
    Missing,
    /// The service is already registered.
    #[error("the service is already registered on this node")]
    Exists,
    /// The resulting metadata would be invalid.
    #[error(transparent)]
    Refused(#[from] MetadataError),
}

/// The reason a change of service instances was rejected.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum RegisterError {
    /// The node has stopped, or a precondition does not hold.
    #[error(transparent)]
    Rejected(#[from] DescribeError),
    /// The change is invalid or exceeds a limit.
    #[error(transparent)]
    Invalid(#[from] ServiceError),
}

impl From<Stopped> for RegisterError {
    fn from(stopped: Stopped) -> Self {
        RegisterError::Rejected(stopped.into())
    }
}

/// The result of a graceful leave.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LeaveReport {
    /// Members that acknowledged the leave.
    pub acknowledged: usize,
    /// Other members that were alive.
    pub expected: usize,
}

/// A request from a handle to the driver.
pub(in crate::node) enum Command {
    Join {
        addresses: Vec<String>,
        reply: oneshot::Sender<Vec<JoinResult>>,
    },
    Forget {
        name: NodeName,
        force: bool,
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
    #[cfg(feature = "locks")]
    SetAttribute(
        crate::member::Attribute,
        String,
        oneshot::Sender<Result<(), DescribeError>>,
    ),
    ChangeServices {
        changes: Vec<ServiceChange>,
        expected: Expected,
        reply: oneshot::Sender<Result<Described, RegisterError>>,
    },
    Delivery {
        event: EventRef,
        reply: oneshot::Sender<Option<DeliveryState>>,
    },
    Decision {
        name: NodeName,
        reply: oneshot::Sender<Option<Decision>>,
    },
    ReportedGaps {
        reply: oneshot::Sender<Vec<(NodeName, EventRange)>>,
    },
    Query {
        query: Query,
        members: Vec<NodeName>,
        caller: Caller,
    },
    RefreshCoordinates {
        reply: oneshot::Sender<()>,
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
    SampleOnDemand,
    Turn {
        reply: oneshot::Sender<()>,
    },
}
