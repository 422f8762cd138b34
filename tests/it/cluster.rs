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
