//! The simulator's commands and its determinism.

mod charts;
mod commands;
mod compare;
mod converge;
mod determinism;
mod digests;
mod docs;
mod manifest;
mod options;
mod report;
mod scenario_files;
mod services;
mod sizes;
mod stalls;
mod sweep;
mod tune;
mod workspace;

/// Scenarios that take minutes unless they are built with `--release`.
const LARGE: [&str; 12] = [
    "restart-of-all",
    "cold-start",
    "steady-joins",
    "missed-update",
    "steady-changes",
    "lossy-nodes",
    "lossy-nodes-in",
    "lossy-nodes-out",
    "loss-jump",
    "long-pauses",
    "quarter-crash",
    "halves",
];
