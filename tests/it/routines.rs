//! Routines: what operators do every week, judged by what clients see meanwhile.
//!
//! [`agents`] and [`embedded`] list the routines. Each has a fixture that performs the steps, tells
//! the [`observer`] about them, and samples every running member. Only the observer judges.

mod agents;
mod embedded;
mod observer;
mod virtual_time;
