//! The liveness check: convergence after faults stop.

use std::time::Duration;

use rumord::member::Status;
use rumord::protocol::Node;
use rumord::time::Instant;

use super::cluster::{Cluster, NodeSlot};
use super::in_flight::InFlightMessage;
use super::violation::Violation;

/// The time limit for converging on a correct table.
pub const HEALED_WITHIN: Duration = Duration::from_secs(600);
/// The time for which a healed cluster must stay converged.
const STAYS_FOR: Duration = Duration::from_secs(1);
/// The time after which a leaving process exits.
const LEFT_AFTER: Duration = Duration::from_secs(6);
/// The latency of every message.
const DELAY: Duration = Duration::from_millis(1);

impl Cluster {
    /// Runs without faults until the cluster converges, and returns the time taken.
    ///
    /// # Errors
    /// An invariant was violated, or the cluster did not converge in time.
    pub fn heal(&mut self) -> Result<Duration, Violation> {
        let begun = self.now;
        let mut well_since = None;
        loop {
            if self.now.since(begun) >= LEFT_AFTER {
                self.end_the_left()?;
            }
            well_since = match self.trouble() {
                None => well_since.or(Some(self.now)),
                Some(trouble) if self.now.since(begun) > HEALED_WITHIN => {
                    let detail = format!("after {:?}: {trouble}", self.now.since(begun));
                    return Err(Violation::new("healing-ends-in-the-truth", detail));
                }
                Some(_) => None,
            };
            match well_since {
                Some(since) if self.now.since(since) >= STAYS_FOR => return Ok(since.since(begun)),
                _ => self.pass(|_, _| false)?,
            }
        }
    }

    fn end_the_left(&mut self) -> Result<(), Violation> {
        let leaves = |seat: &NodeSlot| seat.node.as_deref().is_some_and(|it| it.state().leaving);
        let seats = 0..self.seats.len();
        let left: Vec<usize> = seats.filter(|&seat| leaves(&self.seats[seat])).collect();
        left.into_iter().try_for_each(|seat| self.crash(seat))
    }

    /// Delivers the messages in flight, except those that match `cut`, or fires the next deadline.
    ///
    /// # Errors
    /// An invariant does not hold.
    pub fn pass(
        &mut self,
        cut: impl Fn(&Cluster, &InFlightMessage) -> bool,
    ) -> Result<(), Violation> {
        if self.flights.is_empty() {
            self.wake()?;
            return Ok(());
        }
        let arrives = self.now + DELAY;
        let under_way = self.flights.take_all();
        while self.next_at() <= arrives {
            self.wake()?;
        }
        self.now = arrives;
        for flight in under_way {
            if cut(self, &flight) {
                self.lose(&flight)?;
            } else {
                self.deliver(&flight)?;
            }
        }
        Ok(())
    }

    /// Repeats [`pass`](Self::pass) until `holds` or for `bound`. Returns whether it holds.
    ///
    /// # Errors
    /// An invariant does not hold.
    pub fn pass_until(
        &mut self,
        bound: Duration,
        cut: impl Fn(&Cluster, &InFlightMessage) -> bool,
        holds: impl Fn(&Cluster) -> bool,
    ) -> Result<bool, Violation> {
        let end = self.now + bound;
        while !holds(self) {
            if self.now > end {
                return Ok(false);
            }
            self.pass(&cut)?;
        }
        Ok(true)
    }

    /// The reason the cluster has not converged, if any. Live nodes must be ready, hold equal
    /// tables and list exactly the live instances as alive. A node with no peer to join may wait.
    #[must_use]
    pub fn trouble(&self) -> Option<String> {
        let live: Vec<(usize, &Node)> = self.live().collect();
        let tables = live.iter().map(|(_, node)| node.fingerprint());
        if tables.clone().min() != tables.max() {
            return Some("two live nodes hold different tables".into());
        }
        for &(observer, node) in &live {
            match (node.state().ready, live.len()) {
                (true, _) => {}
                // It never joined, so it does not serve its table.
                (false, 1) => continue,
                (false, _) => return Some(format!("{} is not ready", self.seats[observer].name)),
            }
            for seat in 0..self.seats.len() {
                let subject = live.iter().find(|(other, _)| *other == seat);
                if let Some(wrong) = self.wrong(node, seat, subject.map(|(_, node)| *node)) {
                    return Some(format!("{} shows {wrong}", self.seats[observer].name));
                }
            }
        }
        None
    }

    /// Describes any error in `observer`'s entry for `seat`. `subject` is that node, if live.
    fn wrong(&self, observer: &Node, seat: usize, subject: Option<&Node>) -> Option<String> {
        let name = &self.seats[seat].name;
        let shown = observer.status_of(name);
        let right = match subject {
            Some(subject) => {
                let generation = observer.record_of(name).map(|it| it.standing.generation);
                shown == Some(Status::Alive) && generation == Some(subject.state().generation)
            }
            None => !shown.is_some_and(Status::is_active),
        };
        (!right).then(|| format!("{name} as {shown:?}, live: {}", subject.is_some()))
    }

    /// The elapsed virtual time, for display.
    #[must_use]
    pub fn clock(&self) -> Duration {
        self.now.since(Instant::ORIGIN)
    }
}
