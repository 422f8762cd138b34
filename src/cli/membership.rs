//! The commands that show and change the cluster's members.

pub(super) mod forget;
pub(super) mod join;
pub(super) mod leave;
pub(super) mod members;
pub(super) mod ring;
pub(super) mod tags;
pub(super) mod wait;
