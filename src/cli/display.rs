//! Tables, colours, names and progress on a terminal.

pub(super) mod colours;
pub(super) mod names;
pub(super) mod progress;
pub(super) mod table;
