//! The ways out of a cluster.

mod departure;
mod ephemeral;
mod forget;
