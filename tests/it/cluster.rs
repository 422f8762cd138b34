//! Clusters of agent processes on loopback.

mod alerts;
mod clocks;
mod conflicts;
mod crashes;
mod data_files;
mod departure;
mod encryption;
mod ephemeral;
mod events;
mod exits;
mod forget;
mod handlers;
mod history;
mod hostile;
mod join;
mod join_command;
mod logging;
mod membership;
mod metadata;
mod overload;
#[cfg(target_os = "linux")]
mod power_cuts;
mod problems;
mod query_handlers;
mod reload;
mod restart;
mod retention;
mod returning;
mod seeds;
mod separation;
mod serf_handlers;
mod services;
mod slow_disk;
mod stalls;
mod store;
mod wrong_key;
