//! Failure detection under stress.

mod exits;
mod hostile;
mod overload;
mod stalls;
