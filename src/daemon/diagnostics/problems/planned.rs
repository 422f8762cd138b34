//! Decides whether a member's absence is planned.
//!
//! Symptoms of a planned absence are ignored as follows:
//!
//! | The member | Is suspect or dead | Has failing checks | Does not vote | Flaps or crashes |
//! |---|---|---|---|---|
//! | Is in maintenance | Ignored | Ignored | Ignored | Ignored |
//! | Is ephemeral | Ignored | Ignored while it is down, and in its first minute | Reported | Reported only by the member |
//! | Left or announced a restart in the last minute | Reported | Ignored | Ignored | Reported |
//! | Announced a restart in the last ten minutes, and is not back | Only `restart-overdue` | Ignored | Reported | Reported |
//!
//! An *ephemeral* member has declared that it comes and goes, so the cluster forgets it soon after it has ended.

use std::time::Duration;

use crate::api::Member;
use crate::member::Status;
use crate::node::MemberView;
use crate::telemetry::incidents::{Incidents, RESTART_TIME};

/// The time for which a member is expected back from an announced restart. It may have been scaled down instead, so the
/// wait must end.
const AWAITED_FOR: Duration = Duration::from_secs(600);

/// The ways in which an absence shows.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Symptom {
    /// The member is suspect or dead, or does not answer a probe.
    Silence,
    FailingChecks,
    #[cfg(feature = "locks")]
    MissingVote,
    /// The member pauses or crashes repeatedly.
    Interruptions,
}

/// The circumstances that can explain a member's absence.
#[derive(Clone, Copy, Default)]
pub(crate) struct Plans {
    in_maintenance: bool,
    is_ephemeral: bool,
    is_local: bool,
    /// Whether it is not alive, or has only just become so.
    is_down_or_new: bool,
    /// Whether it has just left or announced a restart.
    is_restarting: bool,
    /// Whether it has announced a restart and not returned. The problem `restart-overdue` reports that, in place of its
    /// symptoms.
    pub(super) is_awaited: bool,
}

impl Plans {
    /// Whether `symptom` is to be expected, and so no problem.
    pub(crate) fn explain(self, symptom: Symptom) -> bool {
        if self.in_maintenance {
            return true;
        }

        match symptom {
            Symptom::Silence => self.is_ephemeral || self.is_awaited,
            Symptom::FailingChecks => {
                (self.is_ephemeral && self.is_down_or_new) || self.is_restarting || self.is_awaited
            }
            #[cfg(feature = "locks")]
            Symptom::MissingVote => self.is_restarting,
            // To its peers, an ephemeral member that was replaced looks like one that crashed. Only the member itself
            // can tell the difference.
            Symptom::Interruptions => self.is_ephemeral && !self.is_local,
        }
    }

    /// The circumstances that the agent knows.
    pub(crate) fn of(member: &MemberView, incidents: &Incidents) -> Self {
        let is_new = member
            .since
            .elapsed()
            .is_ok_and(|elapsed| elapsed < RESTART_TIME);
        Plans {
            in_maintenance: member.maintenance_until.is_some(),
            is_ephemeral: member.is_ephemeral(),
            is_local: member.local,
            is_down_or_new: member.status != Status::Alive || is_new,
            is_restarting: incidents.is_restarting(&member.name),
            is_awaited: incidents
                .awaited_for(&member.name)
                .is_some_and(|waited| waited < AWAITED_FOR),
        }
    }

    /// The circumstances that a member's row in the API shows, which are only its maintenance and whether it is
    /// ephemeral.
    pub(crate) fn listed(member: &Member<'_>) -> Self {
        Plans {
            in_maintenance: member.maintenance.is_some(),
            is_ephemeral: member.ephemeral_s.is_some(),
            ..Plans::default()
        }
    }
}
