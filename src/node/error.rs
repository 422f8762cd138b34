//! Errors from starting a node or using a stopped one.

use std::io;
use std::net::SocketAddr;

use thiserror::Error;

use crate::member::{KEYS_MAX, MetadataError, NameError};
use crate::protocol::ConfigError;

/// The node has stopped; the handle only shows its last snapshot.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[error("the node has stopped")]
pub struct Stopped;

/// An address is malformed or cannot be resolved. The message has the cause and a remedy.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[error("{0}")]
pub struct AddressError(pub(super) String);

/// Who can do something about an error.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// The caller asked for something that cannot be: to ask again is of no use.
    Caller,
    /// The host, or its operator: something may be taken, missing or forbidden now and not later.
    Host,
}

/// Why a node did not start. Nothing is left behind.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum StartError {
    /// A name breaks the rules.
    #[error("the {whose} name {name:?} cannot be used ({source}); give another name")]
    Name {
        /// Whose name: `member`, `service`, or `host's`, which a member has unless it is named.
        whose: &'static str,
        /// What was given.
        name: String,
        /// Which rule it breaks.
        source: NameError,
    },
    /// More keys than a ring holds.
    #[error("{given} keys were given, at most {KEYS_MAX} fit; leave some out")]
    Keys {
        /// How many.
        given: usize,
    },
    /// A join address is the name of a service, and this program cannot look those up.
    #[error(
        "{0:?} is the name of a service; build with the feature `srv` of rumord, or join hosts"
    )]
    Service(String),
    /// There is no tokio runtime to run on.
    #[error("there is no tokio runtime here; start the node within one")]
    NoRuntime,
    /// The gossip address is taken or not of this host.
    #[error("cannot listen on {address} ({source}); free the port or choose another with --bind")]
    Bind {
        /// The address asked for.
        address: SocketAddr,
        /// What the system said.
        source: io::Error,
    },
    /// No address that others could reach was found.
    #[error("no address of this host can be told to others; name one with --advertise")]
    NoAddress,
    /// The system's interfaces could not be read.
    #[error("cannot list the network interfaces ({0}); name an address with --advertise")]
    Interfaces(io::Error),
    /// The protocol parameters contradict each other.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The own address, tags or services break a rule.
    #[error(transparent)]
    Metadata(#[from] MetadataError),
    /// The system gave no random numbers.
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
}

impl StartError {
    /// Who can do something about it.
    #[must_use]
    pub fn fault(&self) -> Fault {
        match self {
            StartError::Name {
                whose: "host's", ..
            }
            | StartError::Bind { .. }
            | StartError::Address { .. }
            | StartError::NoAddress
            | StartError::Interfaces(_)
            | StartError::Random(_)
            | StartError::Clock(_) => Fault::Host,
            StartError::Name { .. }
            | StartError::Keys { .. }
            | StartError::Service(_)
            | StartError::NoRuntime
            | StartError::Config(_)
            | StartError::Metadata(_) => Fault::Caller,
        }
    }
}
