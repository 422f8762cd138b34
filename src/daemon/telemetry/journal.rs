//! Logs protocol events: membership changes, joins and clock problems.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread;
use std::time::Duration;

use tracing::level_filters::LevelFilter;

use crate::daemon::json::refusal;
use crate::member::{NodeName, Status};
use crate::protocol::{Event, EventKind, JoinOutcome, MemberEvent};

/// Events that may wait to be logged; more are dropped and counted.
const EVENTS_MAX: usize = 8192;
/// Maximum join addresses whose last failure is tracked. The map is cleared when it is full.
const ADDRESSES_MAX: usize = 1024;

/// Hands events to the thread that logs them.
pub(super) struct Journal {
    /// Boxed, because the channel allocates all of its slots at once.
    events: SyncSender<Box<Event>>,
    dropped: Arc<AtomicU64>,
}

impl Journal {
    /// Starts the thread.
    ///
    /// # Errors
    /// Fails if the thread cannot be created.
    pub(super) fn start() -> io::Result<Self> {
        let (events, queue) = sync_channel(EVENTS_MAX);
        let dropped = Arc::new(AtomicU64::new(0));
        let count = dropped.clone();
        thread::Builder::new()
            .name("journal".into())
            .spawn(move || write(&queue, &count))?;
        Ok(Journal { events, dropped })
    }

    /// Queues `event` for logging without blocking.
    pub(super) fn note(&self, event: &Event) {
        if is_logged(event) && self.events.try_send(Box::new(event.clone())).is_err() {
            self.dropped.fetch_add(1, Ordering::Relaxed);
        }
    }
}

/// Filters out the frequent events that would wake the thread for nothing.
fn is_logged(event: &Event) -> bool {
    match event {
        Event::Member(change) if is_metadata_update(change) => {
            LevelFilter::current() >= LevelFilter::DEBUG
        }
        Event::User(_) | Event::MetadataSet(_) | Event::ProbeAnswered(_) | Event::Late(_) => false,
        _ => true,
    }
}

fn is_metadata_update(event: &MemberEvent) -> bool {
    event.kind == EventKind::MemberUpdated && event.from == Some(event.to)
}

fn write(queue: &Receiver<Box<Event>>, dropped: &AtomicU64) {
    let mut joins = JoinFailures::default();
    for event in queue {
        match &*event {
            Event::Member(change) => log_member(change),
            Event::Join { address, outcome } => {
                if joins.should_log(*address, outcome) {
                    log_join(*address, outcome);
                }
            }
            Event::GenerationRaised(generation) => {
                tracing::info!(%generation, "raised the generation above one that the cluster remembers");
            }
            Event::StartedOver { slept } => {
                tracing::warn!(
                    ?slept,
                    "resumed after a long suspension; cleared the member table and rejoining"
                );
            }
            Event::LeaveCompleted {
                acknowledged,
                expected,
            } => {
                tracing::info!(acknowledged, expected, "notified the members");
            }
            Event::Mistake {
                member,
                status,
                lasted,
            } => log_mistake(member, *status, *lasted),
            Event::ClockSkew { seconds, wrong } => log_skew(*seconds, *wrong),
            Event::User(_)
            | Event::UserMissed { .. }
            | Event::KeyringChanged(_)
            | Event::KeyringPolled(_)
            | Event::Examined(_)
            | Event::KeyringSet(_)
            | Event::MetadataSet(_)
            | Event::ProbeAnswered(_)
            | Event::Late(_) => {}
        }
        let lost = dropped.swap(0, Ordering::Relaxed);
        if lost > 0 {
            tracing::warn!(
                lost,
                "dropped events from the log output because its queue was full"
            );
        }
    }
}

fn log_skew(seconds: i32, wrong: bool) {
    if wrong {
        tracing::warn!(
            ahead_seconds = seconds,
            "the system clock differs from the cluster's; failure detection is unaffected, but \
             correct it before the next restart"
        );
    } else {
        tracing::info!(
            ahead_seconds = seconds,
            "the system clock matches the cluster's again"
        );
    }
}

fn log_mistake(member: &NodeName, status: Status, lasted: Duration) {
    let member = member.as_str();
    if status == Status::Dead {
        tracing::warn!(
            member,
            ?lasted,
            "{member} was wrongly declared dead; see `rumord explain {member}`"
        );
    } else {
        tracing::debug!(member, ?lasted, "{member} was wrongly suspected");
    }
}

fn log_member(event: &MemberEvent) {
    // tracing needs a constant level at each call site.
    macro_rules! line {
        ($level:ident) => {{
            let evidence = event.evidence.as_ref();
            tracing::$level!(
                kind = event.kind.as_str(),
                member = %event.member,
                address = event.address.map(tracing::field::display),
                other_address = event.rival.map(tracing::field::display),
                generation = event.generation.0,
                incarnation = event.incarnation.0,
                from = event.from.map(tracing::field::display),
                to = %event.to,
                rule = evidence.map(|evidence| &*evidence.rule),
                decided_by = evidence.and_then(|it| Some(it.decided_by()?.as_str())),
                phi = evidence.map(|evidence| evidence.phi),
                witnesses = evidence.map(|evidence| evidence.witnesses),
                silence = evidence.map(|evidence| tracing::field::debug(evidence.silence)),
                "{} {}", event.member, phrase(event)
            )
        }};
    }
    match event.kind {
        EventKind::Isolated if regained_contact(event) => line!(info),
        EventKind::MemberSuspect
        | EventKind::MemberDead
        | EventKind::MemberForgotten
        | EventKind::Conflict
        | EventKind::Isolated => line!(warn),
        _ if is_metadata_update(event) => line!(debug),
        _ => line!(info),
    }
}

fn regained_contact(event: &MemberEvent) -> bool {
    event
        .evidence
        .as_ref()
        .is_some_and(|evidence| evidence.rule == "contact-regained")
}

fn phrase(event: &MemberEvent) -> &'static str {
    match event.kind {
        EventKind::MemberUp => "is alive",
        EventKind::MemberSuspect if event.evidence.as_ref().is_some_and(|it| it.is_exit()) => {
            "is suspected: its process exited"
        }
        EventKind::MemberSuspect => "is suspected",
        EventKind::MemberDead => "is dead",
        EventKind::MemberLeft => "has left",
        EventKind::MemberForgotten => "was forgotten",
        EventKind::MemberRestarted => "has restarted",
        EventKind::MemberUpdated
            if (event.from, event.to) == (Some(Status::Suspect), Status::Alive) =>
        {
            "is no longer suspected"
        }
        EventKind::MemberUpdated => "was updated",
        EventKind::Conflict => {
            "is the name of two processes; rename or stop one (see /readyz?verbose)"
        }
        EventKind::Isolated if regained_contact(event) => "regained contact with the cluster",
        EventKind::Isolated => "lost contact with all other members",
    }
}

fn log_join(address: SocketAddr, outcome: &JoinOutcome) {
    match outcome {
        JoinOutcome::Joined { members } => tracing::info!(%address, members, "joined"),
        JoinOutcome::Itself => {
            tracing::info!(%address, "skipped this node's own address in the join list")
        }
        JoinOutcome::Refused(reason) => tracing::warn!(
            %address, reason = reason.as_str(), "join refused: {}", refusal(*reason)
        ),
        JoinOutcome::Unreachable => tracing::warn!(
            %address, "join address did not respond; check the address, the firewall and that an agent \
                 is running there"
        ),
    }
}

/// The last failure of each join address, so that repeats are not logged.
#[derive(Default)]
struct JoinFailures(BTreeMap<SocketAddr, &'static str>);

impl JoinFailures {
    fn should_log(&mut self, address: SocketAddr, outcome: &JoinOutcome) -> bool {
        let failure = match outcome {
            JoinOutcome::Joined { .. } => {
                self.0.remove(&address);
                return true;
            }
            JoinOutcome::Itself => "itself",
            JoinOutcome::Refused(reason) => reason.as_str(),
            JoinOutcome::Unreachable => "unreachable",
        };
        if self.0.len() >= ADDRESSES_MAX && !self.0.contains_key(&address) {
            self.0.clear();
        }
        self.0.insert(address, failure) != Some(failure)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::RefusalReason;

    #[test]
    fn repeated_join_failure_is_logged_once() {
        let mut joins = JoinFailures::default();
        let address = "127.0.0.1:7480".parse().expect("valid");
        let mut should_log = |outcome| joins.should_log(address, &outcome);
        assert!(should_log(JoinOutcome::Unreachable));
        assert!(!should_log(JoinOutcome::Unreachable));
        assert!(should_log(JoinOutcome::Refused(RefusalReason::Cluster)));
        assert!(!should_log(JoinOutcome::Refused(RefusalReason::Cluster)));
        assert!(should_log(JoinOutcome::Unreachable));
        assert!(should_log(JoinOutcome::Joined { members: 2 }));
        assert!(should_log(JoinOutcome::Unreachable));
    }
}
