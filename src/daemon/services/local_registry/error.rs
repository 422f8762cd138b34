//! Errors of the registry.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use thiserror::Error;

use crate::daemon::credentials::scope::MissingScope;
use crate::member::ServiceError;
use crate::node::RegisterError;

/// The reason why the registry refused a change.
#[derive(Debug, Error)]
pub(crate) enum RegistryError {
    #[error(
        "this node has no service instance {0:?}; `rumord service list` shows the IDs and their members"
    )]
    UnknownService(String),
    #[error("this node has no check {0:?}; GET /v1/self/checks lists the check IDs")]
    UnknownCheck(String),
    #[error("check {0:?} has no TTL; only TTL checks accept reports")]
    NotTtl(String),
    #[error("check ID {0:?} is already in use; choose another")]
    DuplicateCheck(String),
    #[error("check ID {0:?} is reserved for the agent's own checks; choose another")]
    ReservedCheck(String),
    #[error("{0:?} belongs to the holder of a lock; end that `rumord lock`, or use another ID")]
    Leased(String),
    #[error(
        "this node already has a service instance {0:?}; give the lock's instance another --id"
    )]
    InstanceInUse(String),
    #[error(
        "this member is in maintenance or has a critical node check, so it could not offer the service"
    )]
    OutOfTraffic,
    #[error("cannot write {} ({source}); check the disk space and permissions", path.display())]
    Save { path: PathBuf, source: io::Error },
    /// The disk is full, and the space that was reserved for that case could not take the state either.
    #[error("cannot write {} (the disk is full); free some space", path.display())]
    NoRoom { path: PathBuf },
    /// A change that takes instances out of traffic has found no room on the disk. The first field names it: "drain" or
    /// "maintenance window".
    #[error("the {0} is in effect, but a restart would end it: {1}, and repeat the request")]
    UnsavedDrain(&'static str, Arc<RegistryError>),
    #[error("the disk of the data directory is not responding; check it and register again")]
    DiskTimeout,
    #[error("too many changes of services and checks are waiting; retry later")]
    Busy,
    /// The failure of a write that several edits shared.
    #[error(transparent)]
    Unsaved(Arc<RegistryError>),
    #[error(transparent)]
    Forbidden(#[from] MissingScope),
    #[error(transparent)]
    Node(#[from] RegisterError),
}

impl From<ServiceError> for RegistryError {
    fn from(error: ServiceError) -> Self {
        RegistryError::Node(error.into())
    }
}
