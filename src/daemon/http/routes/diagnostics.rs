//! The routes that tell whether something is wrong, and what.

pub(crate) mod health;
pub(crate) mod history;
pub(crate) mod paths;
pub(crate) mod problems;
pub(crate) mod reachability;
pub(crate) mod scrape;
