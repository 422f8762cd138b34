//! The preconditions and results of requests to the driver.
//!
//! A node *describes* itself to its cluster by its metadata: its tags, services and maintenance window. [`Described`]
//! and [`DescribeError`] are therefore the results of changing that metadata, and not of reading it.

use thiserror::Error;

use crate::member::{Generation, MetadataError, ServiceError};
use crate::node::error::Stopped;
use crate::protocol::MetadataOutcome;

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

/// The result of a change of this node's metadata: its tags, services or maintenance window.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Described {
    /// The effect of the change.
    pub outcome: MetadataOutcome,
    /// The version after the change.
    #[doc(hidden)]
    pub version: MetadataVersion,
}

/// The reason a metadata change was rejected.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum DescribeError {
    /// The node has stopped, or has begun to leave. During an announced restart only changes of tags fail like this,
    /// because the next run takes over services and maintenance, but not tags.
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
    /// The precondition holds, but the resulting metadata would be invalid, as with a malformed or oversized tag.
    #[error(transparent)]
    Refused(#[from] MetadataError),
}

/// The reason a change of service instances was rejected.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum RegisterError {
    /// The change was not tried, because the node has stopped or a precondition does not hold.
    #[error(transparent)]
    Rejected(#[from] DescribeError),
    /// The change was tried, but an instance is invalid or unknown, or the result would exceed a limit.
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
