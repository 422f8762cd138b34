//! Application reports about other members.

use rumord::protocol::{Input, TrafficTally};

use super::World;
use crate::engine::process::ProcessId;

impl World {
    /// Reports successful and failed application requests from `observer` to `subject`.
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
