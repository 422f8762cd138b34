//! Describes a run before it begins. Nothing here touches a simulated node.
//!
//! A [`Script`](script::Script) lists everything that happens in a run. Only scripts are executed,
//! and they can also be written by hand.
//!
//! A [`Plan`](definition::Plan) is the first stage of drawing a script from a seed. It holds the
//! cluster, and keeps the faults in a list of their own, so that a failing run can be repeated with
//! fewer of them. Expanding it into a script draws the rest, such as commands, sites and outages.
//!
//! Each module imports only from those before it:
//!
//! 1. The faults and workloads: `fault`, `metadata`, `events`, `key_changes`, `reports`,
//!    `operations`.
//! 2. The script: `script` is the type, `phrase` makes printers and parsers from tables, and
//!    `grammar` holds the tables of the text form.
//! 3. The generators of faults: `random_faults`, `crash_loop`, `storage`, `outages`, `sites`.
//! 4. The plan: `definition` is the type, `turnover` adds members that leave or join late, `draw`
//!    makes a plan from a seed, and `expand` makes a script from a plan.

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
