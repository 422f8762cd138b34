//! User events.

mod delivery;
mod scenarios;
