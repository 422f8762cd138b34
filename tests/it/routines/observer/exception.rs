//! The exceptions that a routine may name. Each cites the place where the manual states it.

use std::time::Duration;

use super::report::Kind;

const PROBE_PERIOD: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, PartialEq)]
pub enum Exception {
    /// The member cannot reach its cluster yet. It answers with errors and owns no keys, and others
    /// do not offer its instances. See "When the agent's view is incomplete" in docs/reference/isolation.md.
    IncompleteView(&'static str),
    /// The member restarts together with its peers, and may be back later than they are. Their answers
    /// lack its instances meanwhile, and an error replaces an empty result. See "Rejoining" in
    /// docs/reference/restarts.md.
    JointRestart(&'static str),
    /// All peers of the member exit at once. It waits for half the pause tolerance plus a probe period
    /// before it suspects them. See docs/reference/isolation.md.
    NoWitness(&'static str),
    /// A host that moves with its data directory may pass retained events to its new cluster. See
    /// "Moving a host to another cluster" in docs/recipes/hosts.md.
    EventsOfMovedHost,
    /// The member is off during its maintenance window, and keeps its keys. See "Who owns a key" in
    /// docs/guide/discovery.md.
    OffInMaintenance(&'static str),
}

impl Exception {
    /// How much later than usual `viewer` may notice a crash.
    pub(super) fn detection_delay(self, viewer: &str, pause_tolerance: Duration) -> Duration {
        match self {
            Self::NoWitness(member) if member == viewer => pause_tolerance / 2 + PROBE_PERIOD,
            _ => Duration::ZERO,
        }
    }

    /// Whether the cluster can settle while nobody serves the keys of `owner`.
    pub(super) fn reserves_keys_of(self, owner: &str) -> bool {
        matches!(self, Self::OffInMaintenance(member) if member == owner)
    }

    /// Whether this excuses a lapse that clients of `viewer` see, and that concerns `subject`.
    pub(super) fn covers(self, kind: Kind, viewer: &str, subject: &str) -> bool {
        match (self, kind) {
            (Self::IncompleteView(member), Kind::Errors) => member == viewer,
            (Self::IncompleteView(member), Kind::NoOwner | Kind::NotYetOffered) => {
                member == viewer || member == subject
            }
            (Self::JointRestart(member), Kind::Omitted | Kind::Errors) => {
                member == subject && member != viewer
            }
            (Self::EventsOfMovedHost, Kind::OldEvent) => true,
            _ => false,
        }
    }
}
