//! Decides the status of each member, from this node's probes and from gossip.
//!
//! The [`detector`] opens a [`suspicion`] after a missed probe or a closed watch ([`exits`]). [`probe_rounds`]
//! gathers the evidence, through the relays of [`relay_choice`] or from [`tcp_witnesses`]. A verdict waits for the
//! [`allowance`] and the pause tolerance, which [`flaps`] extend. The application's [`traffic`] can bring a probe
//! forward, and announced [`restarts`] get a grace period.
//!
//! [`updates`] applies both local and received verdicts. A node in [`isolation`] keeps its own to itself, and those
//! from across a [`partition`] are [`deferred`].

pub(super) mod allowance;
pub(super) mod deferred;
pub(super) mod detector;
pub(super) mod exits;
pub(super) mod flaps;
pub(super) mod isolation;
pub(super) mod partition;
pub(super) mod probe_rounds;
mod relay_choice;
pub(super) mod restarts;
pub(super) mod suspicion;
pub(super) mod tcp_witnesses;
mod traffic;
pub(super) mod updates;
