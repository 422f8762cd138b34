//! A bounded model checker for small clusters.
//!
//! The nodes are the daemon's own protocol state machines (cores), and exchange encoded messages.
//! From each state the search tries every step that the [`Budget`] allows: deliver, drop or
//! duplicate any message; fire the next deadline; crash, restart, leave, forget a member or change
//! a tag. It runs to a fixed depth from several initial states ([`initial_states`]), such as one
//! with a suspicion in flight.
//!
//! The [`invariants`] are checked after every step. Liveness is checked by
//! [healing](cluster::Cluster::heal) states: once all messages are delivered, the live nodes must
//! converge on a correct table within a time limit.
//!
//! In-flight messages form an unordered set, so independent steps commute. A state is pruned if it
//! was already visited with at least as many steps and faults left. The search does not cover clock
//! skew, or faults between deadlines at which nothing is sent.
//!
//! [`merge`] exhaustively checks the merge function over a small set of claims.

pub mod cluster;
mod delivery;
pub mod explore;
pub mod healing;
pub mod in_flight;
pub mod initial_states;
pub mod invariants;
pub mod merge;
mod refutation;
mod snapshot;
pub mod steps;
mod transitions;
mod violation;

pub use explore::{Search, SearchStats, search};
pub use initial_states::{INITIAL_STATES, InitialState};
pub use invariants::{INVARIANTS, Violation};
pub use steps::{Budget, Step};
