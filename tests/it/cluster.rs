//! Clusters of agent processes on loopback.

mod clocks;
mod conflicts;
mod crashes;
mod data_files;
mod encryption;
mod events;
mod exits;
mod forget;
mod handlers;
mod hostile;
mod join;
mod logging;
mod membership;
mod metadata;
mod overload;
mod query_handlers;
mod reload;
mod restart;
mod returning;
mod seeds;
mod separation;
mod serf_handlers;
mod services;
mod store;
