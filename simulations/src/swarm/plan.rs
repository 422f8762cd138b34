//! Describes a run before it begins. Nothing here touches a simulated node.
//!
//! A seed yields a [`Plan`](definition::Plan), which expands to a [`Script`](script::Script). Only
//! scripts are executed, and they can also be written by hand.
//!
//! Each module imports only from those before it:
//!
//! 1. The faults and workloads: `fault`, `metadata`, `events`, `key_changes`, `reports`,
//!    `operations`.
//! 2. The script and its text form: `script`, `phrase`, `grammar`.
//! 3. The generators: `random_faults`, `crash_loop`, `storage`, `outages`, `sites`.
//! 4. The plan: `definition`, `turnover`, `draw`, `expand`.

mod crash_loop;
pub(super) mod definition;
mod draw;
pub(super) mod events;
mod expand;
pub(super) mod fault;
mod grammar;
pub(super) mod key_changes;
pub(super) mod metadata;
pub(super) mod operations;
mod outages;
mod phrase;
mod random_faults;
pub(super) mod reports;
pub(super) mod script;
mod sites;
mod storage;
mod turnover;
