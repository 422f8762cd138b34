//! `GET /v1/members`: the member table.
//!
//! A member is *in doubt* if this node has lost it together with most of the cluster, so that it may still be running.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

use serde::{Deserialize, Serialize};

use super::{Member, shared_with_followers};

shared_with_followers! {
    /// The member table, with any filter applied.
    #[derive(Serialize, Deserialize, Clone, Debug)]
    pub(crate) struct Table<'a> {
        pub(crate) cluster: Cow<'a, str>,
        /// This node's name.
        pub(crate) local: Cow<'a, str>,
        /// Increases with every change to a name, address, status, generation, incarnation, tag,
        /// service or maintenance window, and to `in_doubt`, `unreachable_addresses` and `unreachable_ports`.
        pub(crate) index: u64,
        /// A hash of the table. Nodes with the same table have the same fingerprint.
        #[schema(pattern = "^[0-9a-f]{16}$")]
        pub(crate) fingerprint: String,
        /// Counts for the whole table, ignoring the filter.
        #[serde(default)]
        #[schema(required)]
        pub(crate) counts: Counts,
        /// Present and true while running members may be missing, because this node is not ready or
        /// is reconnecting.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub(crate) incomplete: bool,
        /// The members that this node has lost together with most of its cluster and that may still be
        /// running, ignoring the filter.
        /// Lookups offer their instances if a service has no others. Present only if there are any.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        pub(crate) in_doubt: Vec<String>,
        /// For each member in doubt, the IP addresses of its instances that accept no connection. Lookups leave
        /// those instances out. Present only if there are any.
        #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
        #[schema(value_type = BTreeMap<String, Vec<String>>)]
        pub(crate) unreachable_addresses: BTreeMap<String, BTreeSet<IpAddr>>,
        /// For each member in doubt, the instances that accept no connection although another port at their IP
        /// address does, as `IP:PORT`. Lookups leave them out too. Present only if there are any.
        #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
        #[schema(value_type = BTreeMap<String, Vec<String>>)]
        pub(crate) unreachable_ports: BTreeMap<String, BTreeSet<SocketAddr>>,
        pub(crate) members: Vec<Member<'a>>,
    }

    /// The number of members with each status.
    #[derive(Serialize, Deserialize, Clone, Copy, Debug, Default)]
    pub(crate) struct Counts {
        #[serde(default)]
        #[schema(required)]
        pub(crate) alive: usize,
        #[serde(default)]
        #[schema(required)]
        pub(crate) suspect: usize,
        #[serde(default)]
        #[schema(required)]
        pub(crate) dead: usize,
        #[serde(default)]
        #[schema(required)]
        pub(crate) left: usize,
    }
}
