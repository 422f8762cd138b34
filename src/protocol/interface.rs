//! The types that a driver passes to the core, and gets from it.

pub(super) mod command;
pub(super) mod effects;
pub(super) mod input;
pub(super) mod saved;
pub(super) mod startup;
