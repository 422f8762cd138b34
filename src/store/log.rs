//! Reads the event log and the history's notes, outside the writer thread.

mod catch_up;
pub(super) mod pages;
