//! Member metadata: address, tags, services and maintenance windows.
//!
//! Only its owner changes metadata, and raises its version each time ([`local`]). Metadata too large for a datagram is
//! gossiped as an *announcement*, which has only its digest. Receivers build it from the attached patch ([`patching`]),
//! or else fetch it once over TCP ([`fetch`]). If that fails, they ask for [`fragments`] over UDP.
//!
//! A status never waits for a fetch, because the announcement carries it. Until the fetch
//! completes, the table and its fingerprint show the previous metadata, so anti-entropy repairs a
//! failed fetch. The metadata itself and pending announcements are part of the shared member table.
//!
//! A peer also fetches the metadata if it has missed a version, or if the owner changes its address or begins a
//! maintenance window. Patches have their own budget, of the same size as `push_rate`, so they cannot delay
//! verdicts. Those that exceed it wait in a queue.

mod correction;
mod excerpts;
mod fetch;
mod fragments;
mod local;
mod patching;
mod serve;
#[cfg(test)]
mod tests;

pub use correction::{correct_announcement, correct_record};
pub use excerpts::{Parts, announce_excerpt};
pub use fetch::{
    accept_announcement, announcements_for_joiner, finish_announcement, is_as_announced,
    on_fetch_ended, reset, start_fetches, sweep_fetches,
};
pub use fragments::Fragments;
pub use local::{
    change_local, change_services, replace_local, update_attribute, withdraw_services,
};
pub use patching::{Patcher, attachments};
pub use serve::MetadataServer;

// For the test of the table in `limits`.
#[cfg(test)]
pub use patching::FAULTY_PATCHES_PER_SECOND;
