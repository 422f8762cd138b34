//! What programs around the nodes see of other members, and tell their own node.

use rumord::protocol::{Input, TrafficTally};

use super::World;
use crate::engine::process::ProcessId;

impl World {
    /// The program around `observer` was answered so often by `subject`, and so often not.
    pub fn report_traffic(
        &mut self,
        observer: ProcessId,
        subject: ProcessId,
        answered: u32,
        failed: u32,
    ) {
        let member = self.processes[subject.0].name.hash();
        self.trace.note(
            self.now,
            Some(&self.processes[observer.0]),
            "report",
            format_args!("{subject}: {answered} answered, {failed} failed"),
        );
        let tally = TrafficTally { answered, failed };
        let input = Input::Traffic { member, tally };
        self.feed(observer, input);
    }
}
