//! Runs path diagnoses for waiting callers.

use tokio::sync::oneshot;

use super::Driver;
use crate::protocol::{Input, PathsReport};

impl Driver {
    /// Starts a diagnosis. The result arrives as an event.
    pub(super) fn examine(&mut self, reply: oneshot::Sender<PathsReport>) {
        self.path_waiters.push(reply);
        self.handle(self.clock.now(), Input::Examine);
    }

    /// Sends a finished diagnosis to all waiting callers.
    pub(super) fn report_paths(&mut self, report: &PathsReport) {
        for reply in self.path_waiters.drain(..) {
            // The caller may have stopped waiting.
            let _ = reply.send(report.clone());
        }
    }
}
