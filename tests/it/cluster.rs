//! Clusters of agent processes on loopback.

mod clocks;
mod conflicts;
mod crashes;
mod data_files;
mod encryption;
mod ephemeral;
mod events;
mod exits;
mod forget;
mod handlers;
mod hostile;
mod join;
mod join_command;
mod logging;
mod membership;
mod metadata;
mod overload;
mod query_handlers;
mod reload;
mod restart;
mod retention;
mod serf_handlers;
mod services;
mod store;
