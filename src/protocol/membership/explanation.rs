//! Explains verdicts to operators. Nothing here influences a status.
//!
//! [`recording`] writes the evidence to the [`ledger`], from which [`explain`] builds its reports. [`origins`] tracks
//! which node reached each verdict, and [`shown_phi`] computes the phi that readers see.

mod explain;
pub(super) mod ledger;
pub(super) mod origins;
mod recording;
mod shown_phi;
