//! Finds and reports the members that have no wire version in common with this node.
//!
//! Such a member would drop this node's messages, so the table never keeps it as alive or suspect. A record of its
//! death or leave is merged like any other, though. A peer may hold that record for days, and refusing it would
//! make the two tables differ for as long.

use std::sync::Arc;
use std::time::Duration;

use crate::member::{Metadata, Record};
use crate::protocol::context::Context;
use crate::protocol::interface::effects::Event;
use crate::protocol::stats::Rejection;

/// The minimum interval between reports. Anti-entropy offers a refused member again and again.
const REPORT_INTERVAL: Duration = Duration::from_secs(60);

impl Context {
    /// The metadata of the process in `record`, from there or from the table, if that process is incompatible.
    pub fn incompatible_metadata(&self, record: &Record) -> Option<Arc<Metadata>> {
        let held = || self.metadata_of(record.name.hash(), record.claim.process());
        let metadata = record.current_metadata().or_else(held)?;
        (!metadata.wire.is_compatible()).then(|| Arc::clone(metadata))
    }

    /// Counts and reports the process in `record` if it is incompatible. Returns whether it is.
    pub fn reject_if_incompatible(&mut self, record: &Record) -> bool {
        let Some(metadata) = self.incompatible_metadata(record) else {
            return false;
        };
        self.reject(Rejection::Version);

        let reported_at = self.incompatible_reported_at;
        if reported_at.is_none_or(|at| self.now.since(at) >= REPORT_INTERVAL) {
            self.incompatible_reported_at = Some(self.now);
            self.emit(Event::IncompatibleMember {
                name: record.name.clone(),
                address: metadata.address,
                wire: metadata.wire,
            });
        }
        true
    }
}
