//! Errors from starting a node or using a stopped one.

use std::io;
use std::net::SocketAddr;

use thiserror::Error;

use crate::member::{KEYS_MAX, MetadataError, NameError};
use crate::protocol::ConfigError;

/// The node has stopped. Its last snapshot remains readable.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[error("the node has stopped")]
pub struct Stopped;

/// Why a node has stopped.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum StopCause {
    /// It has left, or announced a restart.
    #[error("the node has left or announced a restart")]
    Departed,
    /// The program has stopped it.
    #[error("the node was stopped")]
    Requested,
    /// Its task has panicked with this message, for example in an observer or a store.
    #[error("the node's task panicked: {0}")]
    Panicked(String),
    /// Its runtime has shut down.
    #[error("the node's runtime has shut down")]
    RuntimeEnded,
}

/// An address is malformed or cannot be resolved. The message has the cause and a remedy.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[error("{0}")]
pub struct AddressError(pub(super) String);

/// The party that can fix an error.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// The settings are invalid. Retrying will not help.
    Caller,
    /// A host resource is in use, missing or forbidden. A retry may succeed.
    Host,
}

/// The reason a node did not start. No task or socket remains.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum StartError {
    /// A name is invalid.
    #[error("the {whose} name {name:?} is invalid ({source}); choose another name")]
    Name {
        /// The kind of name: `member`, `service`, or `host's` for the default member name.
        whose: &'static str,
        /// The name as given.
        name: String,
        /// The cause.
        source: NameError,
    },
    /// There are too many keys for a keyring.
    #[error("{given} keys exceed the limit of {KEYS_MAX}; remove some")]
    Keys {
        /// Number of keys given.
        given: usize,
    },
    /// The node would gossip beyond loopback without a key.
    #[error(
        "gossip on {0} needs a key, because any host could join without one; give the builder a \
         `key`, or set `insecure` inside a tunnel or a lab"
    )]
    NoKey(SocketAddr),
    /// A join address is an SRV name, but the `srv` feature is disabled.
    #[error("{0:?} is an SRV name; enable rumord's feature `srv`, or join by host name")]
    Service(String),
    /// There is no tokio runtime to run on.
    #[error("no tokio runtime is running; start the node inside one")]
    NoRuntime,
    /// The gossip address is in use or does not belong to this host.
    #[error("cannot listen on {address} ({source}); free the port or choose another with --bind")]
    Bind {
        /// The requested address.
        address: SocketAddr,
        /// The system's error.
        source: io::Error,
    },
    /// No address that others could reach was found.
    #[error("this host has no usable address to advertise; set one with --advertise")]
    NoAddress,
    /// The system's interfaces could not be read.
    #[error("cannot list the network interfaces ({0}); set an address with --advertise")]
    Interfaces(io::Error),
    /// The protocol parameters contradict each other.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The node's address, tags or services are invalid.
    #[error(transparent)]
    Metadata(#[from] MetadataError),
    /// The system's random number generator failed.
    #[error("the system's random number generator failed ({0})")]
    Random(String),
    /// The suspend-aware clock cannot be read.
    #[error("cannot read the monotonic clock ({0})")]
    Clock(io::Error),
    /// An interface, network or host name does not resolve to an address.
    #[error("cannot resolve the {setting} address: {source}")]
    Address {
        /// `bind` or `advertise`.
        setting: &'static str,
        /// The cause.
        source: AddressError,
    },
    /// The service instances are invalid or exceed a limit.
    #[error("{0}")]
    Instances(String),
    /// The node's [dedicated thread](crate::node::Builder::dedicated_thread) cannot be created.
    #[error("cannot start the protocol thread ({0}); check the process's resource limits")]
    Thread(io::Error),
}

impl StartError {
    /// The party that can fix this error.
    #[must_use]
    #[doc(hidden)]
    pub fn fault(&self) -> Fault {
        match self {
            // The default member name is the host's, which can change without a change of the settings.
            StartError::Name {
                whose: "host's", ..
            }
            | StartError::Bind { .. }
            | StartError::Address { .. }
            | StartError::NoAddress
            | StartError::Interfaces(_)
            | StartError::Random(_)
            | StartError::Thread(_)
            | StartError::Clock(_) => Fault::Host,
            StartError::Name { .. }
            | StartError::Keys { .. }
            | StartError::NoKey(_)
            | StartError::Service(_)
            | StartError::NoRuntime
            | StartError::Instances(_)
            | StartError::Config(_)
            | StartError::Metadata(_) => Fault::Caller,
        }
    }
}
