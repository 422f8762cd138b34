//! A cluster member inside a tokio program. Needs the feature `runtime`.
//!
//! Start with [`Node`] and the [tutorial](crate).

// Each module imports only those before it: error, clock, net, crypto, seeds, snapshot, events,
// queries, options, last_run, driver, api.
mod api;
mod clock;
mod crypto;
mod driver;
mod error;
mod events;
mod last_run;
mod net;
mod options;
mod queries;
mod seeds;
mod snapshot;

pub use crate::member::{QueryError, QueryOutcome, QueryReply, TagChange};
pub use crate::protocol::Coordinates;
pub use crate::wire::SealingMode;
pub use api::builder::Builder;
pub use api::builder::network::TestNetwork;
pub use api::embedding::Members;
pub use api::handle::{Node, PublishError};
#[cfg(feature = "tower")]
pub use api::services::endpoints::{Endpoint, Endpoints};
pub(crate) use api::services::followed::Feed;
pub use api::services::followed::FollowedService;
pub use api::streams::ring_changes::{RingChange, RingChanges};
pub use api::streams::subscription::{Notice, Subscription};
pub use api::streams::tag_changes::TagChanges;
pub use crypto::key_text::KeyTextError;
pub(crate) use driver::logging::{is_about_own_condition, is_metadata_update, log_member};
pub use driver::requests::results::{DescribeError, Described, LeaveReport, RegisterError};
pub use error::{AddressError, StartError, Stopped};
pub use events::health::HealthEvent;
pub use events::log::{KeyConflict, LogEntry, Logged, RejectedEvent};
pub use events::store::{AcceptError, Accepted, Draft};
pub(crate) use events::unlogged::Unlogged;
pub(crate) use events::update::{Change, InstanceChange};
pub use net::address::AddressSpec;
#[cfg(feature = "srv")]
pub(crate) use net::dns;
pub(crate) use net::resolver::{Resolver, Stale};
pub(crate) use net::stream::channels::connection::Channel;
pub use options::Observer;
pub(crate) use options::{GossipAddresses, NodeConfig};
pub use queries::query::Query;
pub use queries::replies::QueryReplies;
pub use queries::responder::{IncomingQuery, Responder};
pub(crate) use seeds::attempt::refusal;
pub use seeds::joins::JoinResult;
pub use seeds::resolve::ResolveError;
pub(crate) use snapshot::doubts::{DOUBT_TIMEOUT, Doubts};
pub use snapshot::instances::DiscoveredInstance;
pub(crate) use snapshot::instances::{KnownInstance, Provider, serving};
pub(crate) use snapshot::interests::{Interest, InterestGuard, Interests, ServiceKey};
pub(crate) use snapshot::loopback::{LOOPBACK_REMEDY, has_remote_seed};
pub(crate) use snapshot::outages::Loss;
pub(crate) use snapshot::row_history::RowCursor;
pub use snapshot::selection::Selection;
pub(crate) use snapshot::service_cache::ServiceCache;
pub(crate) use snapshot::tracker::{Coverage, Observation};
pub use snapshot::{MemberView, NodeView, Readiness, Snapshot};

pub(crate) use internals::*;

/// The items that the rest of the crate uses, and [`crate::internals`] exports.
pub(crate) mod internals {
    pub use super::api::keys::{KeysError, names as name_list};
    pub use super::crypto::encryption::SealingView;
    pub use super::crypto::key_text;
    pub use super::crypto::rejected_sources::{Strangeness, Stranger};
    pub use super::driver::publisher::sampling::SampleGuard;
    pub use super::driver::requests::results::{Expected, MetadataVersion};
    pub use super::error::{Fault, StopCause};
    pub use super::events::backlog::{BACKLOG_BYTES_MAX, BACKLOG_EVENTS_MAX, Backlog, Place};
    pub use super::events::first_second::FirstSecond;
    pub use super::events::log::{
        EVENT_AGE_MAX, EVENT_BYTES_MAX, EVENTS_MAX, EventLog, IDS_PER_GENERATION, Lookup, Page,
        Reservation, Reset,
    };
    pub use super::events::marks::{MARK_GENERATIONS_MAX, Marks};
    pub use super::events::memory_store::MemoryStore;
    pub use super::events::store::{Arrival, Durable, Kept, Offer, Restored, Store};
    pub use super::events::update::MemberUpdate;
    pub use super::net::address::DEFAULT_GOSSIP_PORT;
    pub use super::net::address::interfaces::is_of_this_host;
    pub use super::net::stream::accept_errors::Refusals;
    pub use super::net::udp::send_failures::SendFailures;
    pub use super::seeds::attempt::JoinAttempt;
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
