//! The start and the end of an embedded node.

mod join_attempts;
mod startup;
mod stopping;
