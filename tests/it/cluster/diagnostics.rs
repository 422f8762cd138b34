//! What operators learn about an incident.

mod alerts;
mod history;
pub(super) mod logging;
mod problems;
