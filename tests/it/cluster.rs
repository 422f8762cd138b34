//! Clusters of agent processes on loopback.

mod delivery;
mod detection;
mod diagnostics;
mod joining;
mod keys;
mod membership;
mod metadata;
mod reload;
mod removal;
mod restart;
mod services;
mod storage;
mod zones;

/// For tests that stop or kill a member, and need it to be no more than suspect for the rest of the test.
const NO_DEATHS: &str = "--pause-tolerance=5m";
