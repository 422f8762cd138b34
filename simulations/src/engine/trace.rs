//! The trace: one line per event, the same bytes for the same seed.
//!
//! ```text
//! 12.003417 n3/p2 hear ping 137 10.0.0.1:7480
//! |         |     |    |
//! |         |     |    the details, see below
//! |         |     what happened
//! |         name and process; `-` for the network
//! seconds since the run began
//! ```
//!
//! | Verb | Details |
//! |---|---|
//! | `start` | address, generation, node id |
//! | `stop` `pause` `outage` `block` `resume` `leave` `join` `move` | nothing, or the addresses |
//! | `starve` `timers` `clock` | for how long; how late they are from now on; the step in seconds |
//! | `lay` `lift` | the network rule that is added or removed |
//! | `send` `hear` | kind of message, bytes, the peer's address |
//! | `lose` | reason, receiver's address |
//! | `connect` `request` `answer` `refused` `timeout` | connection, frames, the peer's address |
//! | `announce-restart` `forget` `revert` | the timeout; the member; the process that was copied |
//! | `describe` `keys` `publish` `report` | what the application changed, published or reported |
//! | `stall-disk` `sync` | for how long; the number of events that became durable, and the last one |
//! | `unwatch` | how a watch connection ended, the peer's address |
//! | `wake` | how late the deadline was handled, in seconds |
//! | `event` | an emitted event |
//! | `violation` | the invariant that does not hold |

use std::fmt::{self, Write};

use rumord::time::Instant;

use crate::engine::process::Process;

/// Whether a run writes a trace. A long one takes much memory.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Tracing {
    /// Record a trace.
    On,
    /// Do not record a trace.
    Off,
}

/// The lines of a run.
#[derive(Debug)]
pub struct Trace {
    tracing: Tracing,
    text: String,
}

impl Trace {
    /// An empty trace.
    #[must_use]
    pub fn new(tracing: Tracing) -> Self {
        Trace {
            tracing,
            text: String::new(),
        }
    }

    /// All lines so far.
    #[must_use]
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Whether tracing is on, so that callers can skip formatting.
    #[must_use]
    pub fn is_on(&self) -> bool {
        self.tracing == Tracing::On
    }

    /// Writes one line about `process`, or about the network.
    pub fn note(
        &mut self,
        at: Instant,
        process: Option<&Process>,
        verb: &str,
        rest: fmt::Arguments<'_>,
    ) {
        if !self.is_on() {
            return;
        }

        let total_micros = at.as_nanos() / 1000;
        let seconds = total_micros / 1_000_000;
        let micros = total_micros % 1_000_000;

        // Writing to a string cannot fail.
        let _ = match process {
            Some(Process { name, id, .. }) => {
                writeln!(self.text, "{seconds}.{micros:06} {name}/{id} {verb} {rest}")
            }
            None => writeln!(self.text, "{seconds}.{micros:06} - {verb} {rest}"),
        };
    }
}
