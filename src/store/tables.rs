//! The SQL of each table, and the clocks by which rows age.

pub(super) mod alert_row;
pub(super) mod call_heads;
pub(super) mod call_queues;
pub(super) mod call_rows;
pub(super) mod checksums;
pub(super) mod clock;
pub(super) mod columns;
pub(super) mod event_rows;
pub(super) mod generation_row;
pub(super) mod handover_row;
pub(super) mod key_rows;
pub(super) mod last_run_row;
pub(super) mod notes;
pub(super) mod ordered_rows;
pub(super) mod routine_rows;
pub(super) mod rows;
pub(super) mod span_rows;
pub(super) mod stamps;
pub(super) mod winner_rows;
