//! The liveness check: once faults stop, the cluster must converge on a correct table. Running it
//! until then is called healing.
//!
//! A node is live if it runs, is not leaving and has not lost its name to another process.
//!
//! The functions that run a cluster without branching also build the initial states.

use std::time::Duration;

use rumord::internals::protocol::Node;
use rumord::member::Status;
use rumord::time::Instant;

use super::cluster::{Cluster, NodeSlot};
use super::in_flight::InFlightMessage;
use super::violation::Violation;

/// The time limit for converging on a correct table.
pub const HEALED_WITHIN: Duration = Duration::from_secs(600);
/// The time for which a healed cluster must stay converged.
const STABLE_FOR: Duration = Duration::from_secs(1);
/// The time after which a leaving process exits.
const LEAVER_EXITS_AFTER: Duration = Duration::from_secs(6);
/// The latency of every message.
const LATENCY: Duration = Duration::from_millis(1);

impl Cluster {
    /// Runs without faults until the cluster converges, and returns the time taken.
    ///
    /// # Errors
    /// An invariant was violated, or the cluster did not converge in time.
    pub fn heal(&mut self) -> Result<Duration, Violation> {
        let started_at = self.now;
        let mut converged_at = None;
        loop {
            let elapsed = self.now.since(started_at);
            if elapsed >= LEAVER_EXITS_AFTER {
                self.stop_leaving_nodes()?;
            }

            converged_at = match self.trouble() {
                None => converged_at.or(Some(self.now)),
                Some(reason) if elapsed > HEALED_WITHIN => {
                    let detail = format!("after {elapsed:?}: {reason}");
                    return Err(Violation::new("healing-ends-in-the-truth", detail));
                }
                Some(_) => None,
            };
            if let Some(at) = converged_at
                && self.now.since(at) >= STABLE_FOR
            {
                return Ok(at.since(started_at));
            }

            let no_loss = |_: &Cluster, _: &InFlightMessage| false;
            self.pass(no_loss)?;
        }
    }

    fn stop_leaving_nodes(&mut self) -> Result<(), Violation> {
        let is_leaving = |slot: &NodeSlot| {
            slot.node
                .as_deref()
                .is_some_and(|node| node.state().leaving)
        };
        let leaving: Vec<usize> = (0..self.seats.len())
            .filter(|&index| is_leaving(&self.seats[index]))
            .collect();
        leaving.into_iter().try_for_each(|index| self.crash(index))
    }

    /// Delivers all messages in flight, but drops those that match `is_lost`. If there are none,
    /// fires the next deadline.
    ///
    /// # Errors
    /// An invariant does not hold.
    pub fn pass(
        &mut self,
        is_lost: impl Fn(&Cluster, &InFlightMessage) -> bool,
    ) -> Result<(), Violation> {
        if self.flights.is_empty() {
            self.wake()?;
            return Ok(());
        }

        let arrival = self.now + LATENCY;
        let messages = self.flights.take_all();
        // Deadlines that fall within the latency fire before the messages arrive.
        while self.next_at() <= arrival {
            self.wake()?;
        }
        self.now = arrival;

        for message in messages {
            if is_lost(self, &message) {
                self.lose(&message)?;
            } else {
                self.deliver(&message)?;
            }
        }
        Ok(())
    }

    /// Repeats [`pass`](Self::pass) until `holds` is true or `timeout` has passed. Returns whether
    /// it became true.
    ///
    /// # Errors
    /// An invariant does not hold.
    pub fn pass_until(
        &mut self,
        timeout: Duration,
        is_lost: impl Fn(&Cluster, &InFlightMessage) -> bool,
        holds: impl Fn(&Cluster) -> bool,
    ) -> Result<bool, Violation> {
        let end = self.now + timeout;
        while !holds(self) {
            if self.now > end {
                return Ok(false);
            }
            self.pass(&is_lost)?;
        }
        Ok(true)
    }

    /// The reason the cluster has not converged, if any. Live nodes must be ready, hold equal
    /// tables and list exactly the live instances as alive. A node with no peer to join may wait.
    #[must_use]
    pub fn trouble(&self) -> Option<String> {
        let live: Vec<(usize, &Node)> = self.live().collect();
        let fingerprints = live.iter().map(|(_, node)| node.fingerprint());
        if fingerprints.clone().min() != fingerprints.max() {
            return Some("two live nodes hold different tables".into());
        }

        for &(observer, node) in &live {
            match (node.state().ready, live.len()) {
                (true, _) => {}
                // The only live node has nobody to join. It serves no table until it is ready.
                (false, 1) => continue,
                (false, _) => return Some(format!("{} is not ready", self.seats[observer].name)),
            }

            for index in 0..self.seats.len() {
                let subject = live.iter().find(|(other, _)| *other == index);
                if let Some(error) =
                    self.describe_wrong_entry(node, index, subject.map(|(_, node)| *node))
                {
                    return Some(format!("{} shows {error}", self.seats[observer].name));
                }
            }
        }
        None
    }

    /// Describes any error in `observer`'s entry for the node at `index`. `subject` is that node,
    /// if it is live.
    fn describe_wrong_entry(
        &self,
        observer: &Node,
        index: usize,
        subject: Option<&Node>,
    ) -> Option<String> {
        let name = &self.seats[index].name;
        let status = observer.status_of(name);
        let is_correct = match subject {
            Some(subject) => {
                let generation = observer
                    .record_of(name)
                    .map(|record| record.claim.generation);
                status == Some(Status::Alive) && generation == Some(subject.state().generation)
            }
            None => !status.is_some_and(Status::is_active),
        };
        (!is_correct).then(|| format!("{name} as {status:?}, live: {}", subject.is_some()))
    }

    /// The elapsed virtual time, for display.
    #[must_use]
    pub fn clock(&self) -> Duration {
        self.now.since(Instant::ORIGIN)
    }
}
