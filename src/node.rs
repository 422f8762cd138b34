//! A cluster member inside a tokio program. Needs the feature `runtime`.
//!
//! Start with [`Node`] and the [tutorial](crate).

// Each module imports only those before it: error, clock, net, crypto, discovery, snapshot, events,
// queries, options, driver, api.
mod api;
mod clock;
mod crypto;
mod discovery;
mod driver;
mod error;
mod events;
mod last_run;
mod net;
mod options;
mod queries;
mod snapshot;

pub use crate::member::TagChange;
pub use crate::member::{QueryError, QueryOutcome, QueryReply};
pub use crate::protocol::Coordinates;
pub use crate::wire::SealingMode;
pub use api::builder::Builder;
pub use api::embedding::Members;
#[cfg(feature = "tower")]
pub use api::endpoints::{Endpoint, Endpoints};
#[cfg(feature = "follower")]
pub(crate) use api::followed::Feed;
pub use api::followed::FollowedService;
pub use api::handle::{Node, PublishError};
pub use api::network::TestNetwork;
pub use api::ring_changes::{RingChange, RingChanges};
pub use api::subscription::{Notice, Subscription};
pub use api::tag_changes::TagChanges;
pub use crypto::key_text::KeyTextError;
#[cfg(feature = "daemon")]
pub(crate) use discovery::attempt::refusal;
pub use discovery::joins::JoinResult;
pub use discovery::resolve::ResolveError;
#[cfg(feature = "metrics")]
pub(crate) use driver::logging::{is_about_own_condition, is_metadata_update, log_member};
pub use driver::results::{DescribeError, Described, LeaveReport, RegisterError};
pub use error::{AddressError, StartError, Stopped};
pub use events::health::HealthEvent;
pub use events::log::{KeyConflict, LogEntry, Logged, RejectedEvent};
pub use events::store::{AcceptError, Accepted, Draft};
#[cfg(feature = "daemon")]
pub(crate) use events::unlogged::Unlogged;
#[cfg(feature = "serde")]
pub(crate) use events::update::{Change, InstanceChange};
pub use net::address::AddressSpec;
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
#[cfg(feature = "status")]
pub(crate) use snapshot::{
    doubts::Doubts,
    interests::{Interest, InterestGuard, Interests, ServiceKey},
    loopback::{LOOPBACK_REMEDY, has_remote_seed},
    outages::Loss,
    row_history::RowCursor,
};
#[cfg(feature = "follower")]
pub(crate) use snapshot::{
    instances::{KnownInstance, Provider, serving},
    tracker::{Coverage, Observation},
};

#[cfg(feature = "serde")]
pub(crate) use internals::*;

/// The items that the rest of the crate uses, and [`crate::internals`] exports.
pub(crate) mod internals {
    pub use super::api::keys::{KeysError, names as name_list};
    pub use super::crypto::encryption::SealingView;
    pub use super::crypto::key_text;
    pub use super::crypto::rejected_sources::{Strangeness, Stranger};
    pub use super::discovery::attempt::JoinAttempt;
    pub use super::driver::publisher::sampling::SampleGuard;
    pub use super::driver::results::{Expected, MetadataVersion};
    pub use super::error::{Fault, StopCause};
    pub use super::events::backlog::{BACKLOG_BYTES_MAX, BACKLOG_EVENTS_MAX, Backlog, Place};
    pub use super::events::first_second::FirstSecond;
    pub use super::events::log::EventLog;
    pub use super::events::log::{
        EVENT_AGE_MAX, EVENT_BYTES_MAX, EVENTS_MAX, IDS_PER_GENERATION, Lookup, Page, Reservation,
        Reset,
    };
    pub use super::events::marks::{MARK_GENERATIONS_MAX, Marks};
    pub use super::events::memory_store::MemoryStore;
    pub use super::events::store::{Arrival, Durable, Kept, Offer, Restored, Store};
    pub use super::events::update::MemberUpdate;
    pub use super::net::accept_errors::Refusals;
    pub use super::net::address::DEFAULT_GOSSIP_PORT;
    pub use super::net::interfaces::is_of_this_host;
    pub use super::net::send_failures::SendFailures;
    pub use super::snapshot::quality::{Mistake, Quality};
    pub use super::snapshot::{Explained, Remembered, StoreCondition, UnreachedView};

    /// Reads one length-prefixed TCP frame.
    ///
    /// # Errors
    /// The frame is truncated or too large.
    pub async fn read_stream_frame(sent: &mut &[u8]) -> std::io::Result<Option<Vec<u8>>> {
        super::net::stream::read_frame(sent).await
    }
}
