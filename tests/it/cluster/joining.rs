//! The ways into a cluster.

mod clocks;
mod conflicts;
mod join;
mod join_command;
mod returning;
mod seeds;
mod separation;
