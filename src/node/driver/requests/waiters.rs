//! The callers that wait for a result of the core.

use tokio::sync::oneshot::Sender;

use super::results::LeaveReport;
use crate::protocol::{Event, KeyringReport, PathsReport};

/// All callers of an operation get its next result. Any of them may have stopped waiting.
#[derive(Default)]
pub(crate) struct Waiters {
    leave: Vec<Sender<LeaveReport>>,
    keyrings: Vec<Sender<KeyringReport>>,
    paths: Vec<Sender<PathsReport>>,
    coordinates: Vec<Sender<()>>,
    /// The callers that wait until all members have caught up with a snapshot, each with that snapshot's index as its
    /// *mark*.
    checkpoints: Vec<(u64, Sender<()>)>,
    /// The replies that wait for the next *flush*, in which the driver publishes a snapshot and sends the core's
    /// output.
    flush: Vec<Box<dyn FnOnce() + Send>>,
}

impl Waiters {
    pub(super) fn await_leave(&mut self, reply: Sender<LeaveReport>) {
        self.leave.push(reply);
    }

    pub(super) fn await_keyrings(&mut self, reply: Sender<KeyringReport>) {
        self.keyrings.push(reply);
    }

    pub(super) fn await_paths(&mut self, reply: Sender<PathsReport>) {
        self.paths.push(reply);
    }

    pub(super) fn await_coordinates(&mut self, reply: Sender<()>) {
        self.coordinates.push(reply);
    }

    pub(super) fn await_checkpoint(&mut self, mark: u64, reply: Sender<()>) {
        // A checkpoint may never be reached, so the callers that have given up are dropped here.
        self.checkpoints.retain(|(_, reply)| !reply.is_closed());
        self.checkpoints.push((mark, reply));
    }

    fn on_checkpoint_reached(&mut self, mark: u64) {
        let reached = self
            .checkpoints
            .extract_if(.., |(awaited, _)| *awaited <= mark);
        for (_, reply) in reached {
            let _ = reply.send(());
        }
    }

    /// Holds back a `result` until the driver's next flush, so that the caller finds its change in the snapshot.
    pub(super) fn await_flush<T: Send + 'static>(&mut self, reply: Sender<T>, result: T) {
        self.flush.push(Box::new(move || drop(reply.send(result))));
    }

    pub(crate) fn on_event(&mut self, event: &Event) {
        match event {
            &Event::LeaveCompleted {
                acknowledged,
                expected,
            } => {
                let report = LeaveReport {
                    acknowledged,
                    expected,
                };
                answer(&mut self.leave, &report);
            }
            &Event::CheckpointReached(mark) => self.on_checkpoint_reached(mark),
            Event::KeyringPolled(report) => answer(&mut self.keyrings, report),
            Event::Examined(report) => answer(&mut self.paths, report),
            _ => {}
        }
    }

    pub(crate) fn on_coordinates_refreshed(&mut self) {
        answer(&mut self.coordinates, &());
    }

    pub(crate) fn on_flushed(&mut self) {
        self.flush.drain(..).for_each(|reply| reply());
    }
}

fn answer<T: Clone>(waiting: &mut Vec<Sender<T>>, result: &T) {
    for reply in waiting.drain(..) {
        let _ = reply.send(result.clone());
    }
}
