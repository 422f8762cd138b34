//! Judges the links of members that are running but lose packets.
//!
//! This node measures a [member's loss](member_loss) through a [`panel`] of relays. Heavy loss leads to an
//! [`eviction`], after which that member waits in [`quarantine`]. A node also judges its [`own_link`], and stops
//! refuting verdicts while it is [`unprobed`].

pub(super) mod eviction;
pub(super) mod member_loss;
pub(super) mod own_link;
mod panel;
pub(super) mod quarantine;
pub(super) mod unprobed;
