//! The parts of the catalog whose changes are tracked separately.

use crate::member::NameHash;
use crate::node::{Interest, ServiceKey};

/// The part of the catalog that a query reads. A topic may cover more than the query shows.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) enum Topic {
    /// The whole catalog.
    All,
    /// The hosts, without their health or instances.
    Hosts,
    /// The hosts and their instances, without their health.
    Definitions,
    /// One host with its instances and checks.
    Host(NameHash),
    /// The instances of one service, with their hosts and checks.
    Service(ServiceKey),
}

impl Topic {
    /// The topic of the service `name`.
    pub(crate) fn service(name: &str) -> Self {
        Topic::Service(ServiceKey::of(name))
    }

    /// The changes of the table that can affect the topic.
    pub(crate) fn interest(self) -> Interest {
        match self {
            Topic::Service(key) => Interest::Service(key),
            Topic::All | Topic::Hosts | Topic::Definitions | Topic::Host(_) => Interest::Everything,
        }
    }
}
