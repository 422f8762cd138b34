//! The parts of the catalog whose changes are tracked separately.

use crate::member::{NameHash, keyed_hash};

/// Domain separator for the keyed hash.
const SERVICE_HASH_DOMAIN: u64 = 0x7376_6373;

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
    Service(u64),
}

impl Topic {
    /// The topic of the service `name`. It ignores case and trailing slashes, as routes do.
    pub(crate) fn service(name: &str) -> Self {
        let name = name.trim_end_matches('/').to_ascii_lowercase();
        Topic::Service(keyed_hash(SERVICE_HASH_DOMAIN, name.as_bytes()))
    }
}
