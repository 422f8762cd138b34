//! Runs a script on a simulated cluster, and calls the checks as it goes.
//!
//! The modules add methods to one type, `Run`. Each uses only those before it:
//!
//! 1. The state of a run: `run`.
//! 2. Actions that take no simulated time: `inject` for faults, `fleet` for an operator's actions,
//!    `application` for commands, and `steps`, which picks among them.
//! 3. The loop that advances time and checks safety: `agenda`.
//! 4. What follows the faults: `heal` waits for agreement, `requests` checks the applications,
//!    `trials` injects single faults, and `snapshot` reverts a publisher.
//! 5. A whole run: `phases`.

mod agenda;
mod application;
mod fleet;
mod heal;
mod inject;
pub(super) mod phases;
mod requests;
pub(super) mod run;
mod snapshot;
mod steps;
mod trials;
