//! Describes a run before it begins. Nothing here touches a simulated node.
//!
//! A [`Script`](script::Script) lists everything that happens in a run. It is drawn from a seed, or
//! written by hand.
//!
//! Each module imports only from those before it:
//!
//! 1. The faults and commands: `fault`, `metadata`, `events`, `key_changes`, `operations`.
//! 2. The script: `script` is the type, `phrase` makes printers and parsers from tables, and
//!    `grammar` holds the tables of the text form.
//! 3. The generators, which each add their steps to a script: `workloads`, `random_faults`,
//!    `crash_loop`, `turnover`, `storage`, `outages`, `sites`. Each has its own random stream, so a
//!    change to one leaves the draws of the others alone.
//! 4. `draw` makes a script from a seed, by calling the generators.

mod crash_loop;
pub(super) mod draw;
pub(super) mod events;
pub(super) mod fault;
mod grammar;
pub(super) mod key_changes;
pub(super) mod metadata;
pub(super) mod operations;
mod outages;
mod phrase;
mod random_faults;
pub(super) mod script;
mod sites;
mod storage;
mod turnover;
mod workloads;
