//! Dissemination, anti-entropy and their cost.

mod anti_entropy;
mod convergence;
mod latency;
mod limits;
mod load;
mod push_rounds;
mod routine_changes;
mod zones;
