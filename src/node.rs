//! Runs the protocol core on tokio, with sockets, timers and published snapshots.
//!
//! One task, the driver, owns the core and its sockets. Readers load an immutable [`Snapshot`]
//! without blocking, and requests reach the driver through a channel. On each wake-up the driver
//! handles received messages before it fires timers.
//!
//! Internally, each module imports only those before it: `error`, `net`, `crypto`, `discovery`,
//! `snapshot`, `events`, `queries`, `options`, `driver`, `api`.

mod api;
mod crypto;
mod discovery;
mod driver;
mod error;
mod events;
mod net;
mod options;
mod queries;
mod snapshot;

use std::io;

pub use crate::member::TagChange;
pub use crate::member::{QueryError, QueryOutcome, QueryReply};
pub use crate::protocol::Coordinates;
pub use api::builder::Builder;
pub use api::compat::{Options, start};
pub use api::embedding::Members;
#[cfg(feature = "tower")]
pub use api::endpoints::{Endpoint, Endpoints};
pub use api::handle::{Node, PublishError};
pub use api::keys::KeysError;
pub use api::peer::Peer;
pub use api::subscription::{Notice, Subscription};
pub use api::tag_changes::TagChanges;
pub use crypto::encryption::SealingView;
pub use crypto::key_text;
pub use crypto::rejected_sources::{Strangeness, Stranger};
pub use discovery::joins::JoinResult;
pub use discovery::resolve::ResolveError;
#[cfg(feature = "store")]
pub(crate) use driver::clock::uptime;
pub use driver::publisher::sampling::SampleGuard;
pub use driver::results::{
    DescribeError, Described, Expected, LeaveReport, MetadataVersion, RegisterError,
};
pub use error::{AddressError, Fault, StartError, Stopped};
pub use events::backlog::{BACKLOG_BYTES_MAX, BACKLOG_EVENTS_MAX, Backlog, Place};
#[cfg(feature = "daemon")]
pub(crate) use events::cursor::base as index_base;
pub use events::first_second::FirstSecond;
pub use events::health::HealthEvent;
pub use events::log::{
    EVENT_AGE_MAX, EVENT_BYTES_MAX, EVENTS_MAX, EventLog, IDS_PER_GENERATION, KeyConflict,
    LogEntry, Logged, Lookup, Page, Reservation, Reset,
};
pub use events::marks::{MARK_GENERATIONS_MAX, Marks};
pub use events::memory_store::MemoryStore;
pub use events::store::{
    AcceptError, Accepted, Arrival, Draft, Durable, Kept, Offer, Restored, Store, StoredAges,
};
pub use events::update::MemberUpdate;
pub use net::accept_errors::Refusals;
pub use net::address::{AddressSpec, DEFAULT_GOSSIP_PORT};
#[cfg(feature = "locks")]
pub(crate) use net::channels::connection::Channel;
pub use net::interfaces::is_of_this_host;
#[cfg(feature = "daemon")]
pub(crate) use net::packet_info;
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
pub use snapshot::instances::DiscoveredInstance;
#[cfg(feature = "follower")]
pub(crate) use snapshot::instances::{Provider, serving};
pub use snapshot::quality::{Mistake, Quality};
#[cfg(feature = "status")]
pub(crate) use snapshot::row_history::RowCursor;
pub use snapshot::selection::Selection;
#[cfg(feature = "serde")]
pub(crate) use snapshot::service_cache::ServiceCache;
pub use snapshot::{
    Explained, MemberView, NodeView, Readiness, Remembered, Snapshot, StoreCondition, UnreachedView,
};

/// Reads one length-prefixed TCP frame. Exposed for fuzzing.
///
/// # Errors
/// The frame is truncated or too large.
#[doc(hidden)]
pub async fn read_stream_frame(sent: &mut &[u8]) -> io::Result<Option<Vec<u8>>> {
    net::stream::read_frame(sent).await
}
