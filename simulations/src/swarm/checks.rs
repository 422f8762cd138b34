//! The properties that a run must have, and the models that they are checked against.
//!
//! A check inspects the simulated world and never advances its time. The models of applications
//! also issue the commands whose results they check.
//!
//! Each module imports only from those before it:
//!
//! 1. What checks report and consult: `failure`, `history`.
//! 2. Membership: `liveness`, `verdicts`, `answers`.
//! 3. User events: `delivery`, `claims`, `idempotency`.
//! 4. Applications: `catalog`, `checkpoints`, `queries`, `subscribers`.
//!
//! A check takes an excuse from the script or the fault history, never from the state of the node
//! under test.

pub(super) mod answers;
pub(super) mod catalog;
pub(super) mod checkpoints;
pub(super) mod claims;
pub(super) mod delivery;
pub(super) mod failure;
pub(super) mod history;
pub(super) mod idempotency;
pub(super) mod liveness;
pub(super) mod queries;
pub(super) mod subscribers;
pub(super) mod verdicts;
