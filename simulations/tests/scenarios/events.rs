//! User events.

mod catch_up;
mod delivery;
mod first_start;
mod handover;
mod reverts;
mod scenarios;
