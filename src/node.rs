//! A cluster member inside a tokio program. Needs the feature `runtime`.
//!
//! Start with [`Node`] and the [tutorial](crate). Few programs need [`storage`] or [`diagnostics`].

// Each module imports only those before it: error, clock, net, crypto, discovery, snapshot, events,
// queries, options, driver, api.
mod api;
mod clock;
mod crypto;
pub mod diagnostics;
mod discovery;
mod driver;
mod error;
mod events;
mod last_run;
mod net;
mod options;
mod queries;
mod snapshot;
pub mod storage;

use std::io;

pub use crate::member::TagChange;
pub use crate::member::{QueryError, QueryOutcome, QueryReply};
pub use crate::protocol::Coordinates;
pub use api::builder::Builder;
pub use api::embedding::Members;
#[cfg(feature = "tower")]
pub use api::endpoints::{Endpoint, Endpoints};
#[cfg(feature = "follower")]
pub(crate) use api::followed::Feed;
pub use api::followed::FollowedService;
pub use api::handle::{Node, PublishError};
pub use api::keys::KeysError;
pub use api::network::TestNetwork;
pub use api::peer::Peer;
pub use api::ring_changes::{RingChange, RingChanges};
pub use api::subscription::{Notice, Subscription};
pub use api::tag_changes::TagChanges;
pub use crypto::key_text;
pub use discovery::attempt::JoinAttempt;
#[cfg(feature = "daemon")]
pub(crate) use discovery::attempt::refusal;
pub use discovery::joins::JoinResult;
pub use discovery::resolve::ResolveError;
#[cfg(feature = "metrics")]
pub(crate) use driver::logging::{is_about_own_condition, is_metadata_update, log_member};
pub use driver::results::{
    DescribeError, Described, Expected, LeaveReport, MetadataVersion, RegisterError,
};
pub use error::{AddressError, Fault, StartError, StopCause, Stopped};
pub use events::health::HealthEvent;
pub use events::log::{EventLog, KeyConflict, LogEntry, Logged, RejectedEvent};
pub use events::store::{AcceptError, Accepted, Draft};
#[cfg(feature = "daemon")]
pub(crate) use events::unlogged::Unlogged;
pub use events::update::MemberUpdate;
#[cfg(feature = "serde")]
pub(crate) use events::update::{Change, InstanceChange};
pub use net::address::{AddressSpec, DEFAULT_GOSSIP_PORT};
#[cfg(feature = "locks")]
pub(crate) use net::channels::connection::Channel;
#[cfg(feature = "daemon")]
pub(crate) use net::network::Network;
#[cfg(any(feature = "daemon", feature = "follower"))]
pub(crate) use net::resolver::{Resolver, Stale};
#[cfg(feature = "daemon")]
pub(crate) use options::GossipAddresses;
#[cfg(feature = "metrics")]
pub(crate) use options::NodeConfig;
pub use options::Observer;
pub use queries::query::Query;
pub use queries::replies::QueryReplies;
pub use queries::responder::{IncomingQuery, Responder};
#[cfg(feature = "daemon")]
pub(crate) use snapshot::doubts::DOUBT_TIMEOUT;
pub use snapshot::instances::DiscoveredInstance;
pub use snapshot::selection::Selection;
#[cfg(feature = "serde")]
pub(crate) use snapshot::service_cache::ServiceCache;
pub use snapshot::{MemberView, NodeView, Readiness, Snapshot};
#[cfg(any(feature = "status", feature = "follower"))]
pub(crate) use snapshot::{
    doubts::Doubt,
    tier::{MemberState, Tier},
};
#[cfg(feature = "status")]
pub(crate) use snapshot::{
    doubts::Doubts,
    faulty_links::{Contender, avoid_faulty_links},
    interests::{Interest, InterestGuard, Interests, ServiceKey},
    loopback::{LOOPBACK_REMEDY, has_remote_seed},
    outages::Loss,
    row_history::RowCursor,
};
#[cfg(feature = "follower")]
pub(crate) use snapshot::{
    instances::{Candidate, Provider, serving},
    tracker::{Coverage, Observation},
};
#[doc(no_inline)]
pub use {diagnostics::*, storage::*};

/// Reads one length-prefixed TCP frame. Exposed for fuzzing.
///
/// # Errors
/// The frame is truncated or too large.
#[doc(hidden)]
pub async fn read_stream_frame(sent: &mut &[u8]) -> io::Result<Option<Vec<u8>>> {
    net::stream::read_frame(sent).await
}
