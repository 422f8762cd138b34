//! Asking members by every way, for those that wait for how they answer.

use tokio::sync::oneshot;

use super::Driver;
use crate::protocol::{Input, PathsReport};

impl Driver {
    /// Asks the members by every way; the answer comes with an event.
    pub(super) fn examine(&mut self, reply: oneshot::Sender<PathsReport>) {
        self.examining.push(reply);
        self.core
            .handle(self.clock.now(), Input::Examine, &mut self.outbox);
    }

    /// They have answered, or not.
    pub(super) fn report_paths(&mut self, report: &PathsReport) {
        for reply in self.examining.drain(..) {
            // An error means that the caller has gone.
            let _ = reply.send(report.clone());
        }
    }
}
