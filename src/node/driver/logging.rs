//! Logs the conditions that keep a node from working, once per change.
//!
//! Only the agent logs the changes of other members. It uses [`log_member`] too, so that all lines have one format.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use crate::member::Status;
use crate::node::seeds::attempt::JOURNAL;
use crate::node::snapshot::loopback::{LOOPBACK_REMEDY, has_remote_seed};
use crate::node::snapshot::{MemberView, Readiness, Snapshot};
use crate::protocol::{EventKind, MemberEvent};

/// The conditions that have been logged and still hold.
#[derive(Default)]
pub(super) struct ConditionLog {
    /// The latest report of the name conflict. The core repeats it.
    conflict: Option<MemberEvent>,
    /// Whether another process has held this node's name since the node was last ready.
    has_lost_name: bool,
    has_warned_of_loopback: bool,
    has_faulty_link: bool,
}

impl ConditionLog {
    pub(super) fn on_event(&mut self, event: &MemberEvent) {
        if event.kind == EventKind::Conflict {
            // The rival is the other process that claims this node's name. Only a new one is worth another line.
            let previous = self.conflict.replace(event.clone());
            if previous.is_some_and(|previous| previous.rival == event.rival) {
                return;
            }
        }

        if is_about_own_condition(event) {
            log_member(event);
        }
    }

    /// Examines a new `snapshot`. `changed` has the addresses of the members that have come, gone or moved.
    pub(super) fn review(&mut self, snapshot: &Snapshot, changed: &BTreeSet<SocketAddr>) {
        if snapshot.node.rival.is_none() {
            self.conflict = None;
        }

        self.has_lost_name |= snapshot.node.readiness == Readiness::Conflict;
        if snapshot.node.readiness == Readiness::Ready && std::mem::take(&mut self.has_lost_name) {
            tracing::warn!(
                member = %snapshot.local,
                "this node has taken over its name from a process that no longer answers; rename \
                 this node if that process will return"
            );
        }

        self.review_link(snapshot);

        if changed.iter().any(|address| !address.ip().is_loopback()) {
            // Only the members have changed. The driver checks the join addresses when it has resolved them.
            self.review_loopback(snapshot, &[]);
        }
    }

    /// Warns once if the node advertises a loopback address, but its members or `seeds` are on other hosts. The seeds
    /// are the resolved join addresses.
    pub(super) fn review_loopback(&mut self, snapshot: &Snapshot, seeds: &[SocketAddr]) {
        if !self.has_warned_of_loopback
            && let Some(address) = snapshot.own_address().filter(|own| own.ip().is_loopback())
            && (snapshot.spans_hosts() || has_remote_seed(seeds))
        {
            self.has_warned_of_loopback = true;
            tracing::warn!(
                %address,
                "this node advertises a loopback address, so members on other hosts cannot reach it \
                 or its services; {LOOPBACK_REMEDY}"
            );
        }
    }

    fn review_link(&mut self, snapshot: &Snapshot) {
        let own = snapshot.member(snapshot.local.as_str());
        let fault = own.and_then(MemberView::link_fault);
        let was_faulty = std::mem::replace(&mut self.has_faulty_link, fault.is_some());

        match fault {
            Some(fault) if !was_faulty => tracing::warn!(
                fault,
                "this host's link is faulty, so lookups prefer other instances; check its network card, \
                 cable and switch port"
            ),
            None if was_faulty => tracing::info!("this host's link is no longer marked as faulty"),
            _ => {}
        }
    }
}

/// Whether `event` is about this node's own condition. [`ConditionLog`] logs those, so the agent must not.
pub(crate) fn is_about_own_condition(event: &MemberEvent) -> bool {
    matches!(event.kind, EventKind::Conflict | EventKind::Isolated)
}

/// Whether `event` reports new metadata, such as tags, rather than a change of status.
pub(crate) fn is_metadata_update(event: &MemberEvent) -> bool {
    event.kind == EventKind::MemberUpdated && event.from == Some(event.to)
}

pub(crate) fn log_member(event: &MemberEvent) {
    // tracing needs a constant level at each call site.
    macro_rules! line {
        ($level:ident) => {{
            let evidence = event.evidence.as_ref();
            tracing::$level!(
                target: JOURNAL,
                kind = event.kind.as_str(),
                member = %event.member,
                address = event.address.map(tracing::field::display),
                other_address = event.rival.map(tracing::field::display),
                generation = event.generation.0,
                incarnation = event.incarnation.0,
                from = event.from.map(tracing::field::display),
                to = %event.to,
                rule = evidence.map(|evidence| &*evidence.rule),
                decided_by = evidence.and_then(|evidence| Some(evidence.decided_by()?.as_str())),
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
        // In a busy cluster, a higher level would make every member write a line for each change.
        _ if is_metadata_update(event) => line!(debug),
        _ => line!(info),
    }
}

/// An `Isolated` event reports either the start or the end of an isolation. Only its rule tells them apart.
fn regained_contact(event: &MemberEvent) -> bool {
    event
        .evidence
        .as_ref()
        .is_some_and(|evidence| evidence.rule == "contact-regained")
}

fn has_exited(event: &MemberEvent) -> bool {
    event
        .evidence
        .as_ref()
        .is_some_and(|evidence| evidence.is_exit())
}

fn phrase(event: &MemberEvent) -> &'static str {
    match event.kind {
        EventKind::MemberUp => "is alive",
        EventKind::MemberSuspect if has_exited(event) => "is suspected: its process exited",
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
        EventKind::Conflict => "is the name of two processes; rename or stop one",
        EventKind::Isolated if regained_contact(event) => "regained contact with the cluster",
        EventKind::Isolated => "lost contact with all other members",
    }
}
