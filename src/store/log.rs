//! The methods by which other threads read the stored event log and the notes of the agent's history.

mod catch_up;
pub(super) mod pages;
