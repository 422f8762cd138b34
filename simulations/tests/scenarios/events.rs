//! User events.

mod catch_up;
mod delivery;
mod scenarios;
