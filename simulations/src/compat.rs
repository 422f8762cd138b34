//! The former names of public items, which keep released programs compiling.
//!
//! Each submodule is re-exported where its names used to be. A type alias warns its users, but cannot stand for
//! a trait or import an enum's variants, so those are re-exports.

#![expect(missing_docs, reason = "each deprecation names the documented item")]

use rumord::protocol::{EventKind, MemberEvent};
use rumord::time::Instant;

use crate::engine::world::ObservedEvent;
use crate::net::network::{Network, Packet};
use crate::net::rules::Rules;
use crate::{ProcessId, Rule, RuleId, TransportFilter, World};

pub mod root {
    #[deprecated(since = "0.9.0", note = "renamed to `TransportFilter`")]
    pub use crate::net::rules::TransportFilter as Carried;
}

pub mod commands {
    #[deprecated(since = "0.9.0", note = "renamed to `CommandError`")]
    pub use crate::commands::CommandError as Trouble;
}

pub mod compare {
    #[deprecated(since = "0.9.0", note = "renamed to `implementation`")]
    pub use crate::experiments::compare::implementation as contender;
}

pub mod implementation {
    #[deprecated(since = "0.9.0", note = "renamed to `Implementation`")]
    pub use crate::experiments::compare::implementation::Implementation as Contender;
}

pub mod mistakes {
    #[deprecated(since = "0.9.0", note = "renamed to `FalsePositive`")]
    pub type Wrong = crate::experiments::compare::mistakes::FalsePositive;
}

pub mod detect {
    #[deprecated(since = "0.9.0", note = "renamed to `Workload`")]
    pub use crate::experiments::detect::Workload as Course;
    #[deprecated(since = "0.9.0", note = "renamed to `DetectionTrial`")]
    pub type Watchfulness = crate::experiments::detect::DetectionTrial;
    #[deprecated(since = "0.9.0", note = "renamed to `FalsePositive`")]
    pub type Wrong = crate::experiments::detect::FalsePositive;
}

pub mod sync_cost {
    #[deprecated(since = "0.9.0", note = "renamed to `SyncCost`")]
    pub type Spent = crate::experiments::sync_cost::SyncCost;
}

pub mod model_check {
    #[deprecated(since = "0.9.0", note = "renamed to `SearchStats`")]
    pub type Found = crate::model_check::explore::SearchStats;
    #[deprecated(since = "0.9.0", note = "renamed to `INITIAL_STATES`")]
    pub use crate::model_check::INITIAL_STATES as OPENINGS;
    #[deprecated(since = "0.9.0", note = "renamed to `in_flight`")]
    pub use crate::model_check::in_flight as flights;
    #[deprecated(since = "0.9.0", note = "renamed to `initial_states`")]
    pub use crate::model_check::initial_states as openings;
    #[deprecated(since = "0.9.0", note = "renamed to `InitialState`")]
    pub type Opening = crate::model_check::InitialState;
}

pub mod cluster {
    #[deprecated(since = "0.9.0", note = "renamed to `RestartKind`")]
    pub use crate::model_check::cluster::RestartKind as Again;
    #[deprecated(since = "0.9.0", note = "renamed to `NodeSlot`")]
    pub type Seat = crate::model_check::cluster::NodeSlot;
}

pub mod explore {
    #[deprecated(since = "0.9.0", note = "renamed to `Counterexample`")]
    pub type Broken = crate::model_check::explore::Counterexample;
    #[deprecated(since = "0.9.0", note = "renamed to `SearchStats`")]
    pub type Found = crate::model_check::explore::SearchStats;
}

pub mod invariants {
    #[deprecated(since = "0.9.0", note = "renamed to `OwnerVersions`")]
    pub type Owners = crate::model_check::invariants::OwnerVersions;
    #[deprecated(since = "0.9.0", note = "renamed to `NodeSnapshot`")]
    pub type Seen = crate::model_check::invariants::NodeSnapshot;
}

pub mod merge {
    #[deprecated(since = "0.9.0", note = "renamed to `MergeStats`")]
    pub type Merged = crate::model_check::merge::MergeStats;
}

pub mod in_flight {
    #[deprecated(since = "0.9.0", note = "renamed to `InFlightMessage`")]
    pub type Flight = crate::model_check::in_flight::InFlightMessage;
    #[deprecated(since = "0.9.0", note = "renamed to `InFlight`")]
    pub type Flights = crate::model_check::in_flight::InFlight;
}

pub mod initial_states {
    #[deprecated(since = "0.9.0", note = "renamed to `INITIAL_STATES`")]
    pub use crate::model_check::INITIAL_STATES as OPENINGS;
    #[deprecated(since = "0.9.0", note = "renamed to `InitialState`")]
    pub type Opening = crate::model_check::InitialState;
}

pub mod rules {
    #[deprecated(since = "0.9.0", note = "renamed to `TransportFilter`")]
    pub use crate::net::rules::TransportFilter as Carried;
}

pub mod swarm {
    #[deprecated(since = "0.9.0", note = "renamed to `RunOptions`")]
    pub type Manner = crate::swarm::RunOptions;
}

pub mod world {
    #[deprecated(since = "0.9.0", note = "renamed to `INJECTED_BUG_NAMES`")]
    pub use crate::engine::world::INJECTED_BUG_NAMES as TAMPERING_WORDS;
    #[deprecated(since = "0.9.0", note = "renamed to `InjectedBug`")]
    pub use crate::engine::world::InjectedBug as Tampering;
    #[deprecated(since = "0.9.0", note = "renamed to `Recording`")]
    pub use crate::engine::world::Recording as Keeping;
    #[deprecated(since = "0.9.0", note = "renamed to `ObservedEvent`")]
    pub type MemberNews<'a> = crate::engine::world::ObservedEvent<'a>;
}

impl World {
    #[deprecated(since = "0.9.0", note = "renamed to `add_rule`")]
    pub fn lay(&mut self, rule: Rule) -> RuleId {
        self.add_rule(rule)
    }

    #[deprecated(since = "0.9.0", note = "renamed to `remove_rule`")]
    pub fn lift(&mut self, rule: RuleId) {
        self.remove_rule(rule);
    }

    #[deprecated(since = "0.9.0", note = "renamed to `block_inbound`")]
    pub fn deafen(&mut self, id: ProcessId, transports: TransportFilter) -> RuleId {
        self.block_inbound(id, transports)
    }

    #[deprecated(since = "0.9.0", note = "renamed to `block_outbound`")]
    pub fn mute(&mut self, id: ProcessId, transports: TransportFilter) -> RuleId {
        self.block_outbound(id, transports)
    }

    #[deprecated(since = "0.9.0", note = "renamed to `everyone_marks_dead`")]
    #[must_use]
    pub fn everyone_buries(&self, subject: ProcessId) -> bool {
        self.everyone_marks_dead(subject)
    }

    #[deprecated(since = "0.9.0", note = "renamed to `everyone_sees_process`")]
    #[must_use]
    pub fn everyone_sees_life(&self, subject: ProcessId) -> bool {
        self.everyone_sees_process(subject)
    }

    #[deprecated(since = "0.9.0", note = "renamed to `member_events`")]
    pub fn news(&self) -> impl Iterator<Item = ObservedEvent<'_>> {
        self.member_events()
    }

    #[deprecated(since = "0.9.0", note = "renamed to `member_events_of`")]
    pub fn news_of(
        &self,
        subject: ProcessId,
        kind: EventKind,
        since: Instant,
    ) -> impl Iterator<Item = ObservedEvent<'_>> {
        self.member_events_of(subject, kind, since)
    }

    #[deprecated(since = "0.9.0", note = "renamed to `take_member_events`")]
    pub fn take_news(&mut self) -> Vec<(Instant, ProcessId, MemberEvent)> {
        self.take_member_events()
    }
}

impl Network {
    #[deprecated(since = "0.9.0", note = "renamed to `add_rule`")]
    pub fn lay(&mut self, rule: Rule) -> RuleId {
        self.add_rule(rule)
    }

    #[deprecated(since = "0.9.0", note = "renamed to `remove_rule`")]
    pub fn lift(&mut self, id: RuleId) -> Vec<Packet> {
        self.remove_rule(id)
    }
}

impl Rules {
    #[deprecated(since = "0.9.0", note = "renamed to `add_rule`")]
    pub fn lay(&mut self, rule: Rule) -> RuleId {
        self.add_rule(rule)
    }

    #[deprecated(since = "0.9.0", note = "renamed to `remove_rule`")]
    pub fn lift(&mut self, id: RuleId) {
        self.remove_rule(id);
    }
}
