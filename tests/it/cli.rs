//! The commands and settings of the `rumord` binary.

mod config_files;
mod dev;
mod doctor;
mod explain;
mod input;
mod output;
mod query;
mod ring;
mod rtt;
mod top;
mod usage;
mod watch;
