//! Fixtures shared by the test groups.

mod agents;
mod dir;
mod event_log;
mod keys;
mod nodes;

pub use agents::{all_alive, three, unstartable};
pub use dir::Dir;
pub use event_log::{await_kinds, events, head, kinds, user_events};
pub use keys::{key_file, keygen};
pub use nodes::{BOUND, node, node_on, wait_for};
