//! Publishes the core's network coordinates.

use tokio::sync::oneshot;

use super::Driver;
use crate::protocol::Command;

impl Driver {
    pub(super) fn refresh_coordinates(&mut self, reply: oneshot::Sender<()>) {
        self.coordinate_waiters.push(reply);
        self.execute(Command::RefreshCoordinates);
    }

    pub(super) fn on_coordinates_refreshed(&mut self) {
        self.publish_coordinates();
        for reply in self.coordinate_waiters.drain(..) {
            // The caller may have stopped waiting.
            let _ = reply.send(());
        }
    }

    /// Shares the coordinates with the handles. The core copies them at its next change.
    pub(super) fn publish_coordinates(&self) {
        self.coordinates
            .send_replace(self.core.coordinates().clone());
    }
}
