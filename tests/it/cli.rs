//! The commands and settings of the `rumord` binary.

mod config_files;
mod config_import;
mod config_import_restrictions;
mod dev;
pub(crate) mod doctor;
mod explain;
mod input;
mod member_patterns;
mod output;
mod query;
mod ring;
mod rtt;
mod service_wait;
mod service_watch;
mod services;
mod tag_filters;
mod top;
mod usage;
mod watch;
