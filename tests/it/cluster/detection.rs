//! Failure detection under stress.

mod exits;
mod hostile;
mod stalls;
