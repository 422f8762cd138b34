//! The commands that find out what is wrong or slow.

pub(super) mod bench;
pub(super) mod doctor;
pub(super) mod explain;
pub(super) mod info;
pub(super) mod reachability;
pub(super) mod rtt;
