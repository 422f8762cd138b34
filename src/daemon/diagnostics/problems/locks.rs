//! Problems of the lock group: the three or five agents, called voters, that grant locks. A cluster without voters has
//! no such problems.

use crate::api::{Problem, ProblemKind as Kind};
use crate::daemon::locks::{GroupState, Overview, Role};

// These messages have the form `cause; remedy`, which `Problem::from_message` splits.
const FAILED: &str =
    "has stopped voting after an error; see its log, repair its disk and restart it";
const UNREACHABLE: &str = "does not answer; check its host and network, or run \
                           `rumord voters replace` if it or its data is gone";

/// The problems of `group`. `is_excused` tells whether a voter's absence is planned, as during its restart. `is_new`
/// says that this agent has only just started, and so may have missed the announcement of such a restart.
pub(crate) fn find(
    group: &Overview,
    is_new: bool,
    is_excused: impl Fn(&str) -> bool,
) -> Vec<Problem> {
    let followers = group
        .voters
        .iter()
        .filter(|voter| voter.role == Role::Follower)
        .count();
    // If a majority are followers and there is still no quorum, they are electing a leader. That is to be expected
    // after a planned restart.
    let is_expected_election = 2 * followers > group.voters.len()
        && (is_new || group.voters.iter().any(|voter| is_excused(&voter.name)));

    let state = match group.state {
        GroupState::Ready => None,
        GroupState::NoGroup if group.voters.is_empty() => None,
        GroupState::NoQuorum if is_expected_election => None,
        GroupState::NoQuorum => Some((Kind::LocksUnavailable, "have no quorum")),
        GroupState::Conflict => Some((Kind::LockGroupConflict, "belong to different groups")),
        GroupState::NoGroup => Some((Kind::LockGroupChanging, "have not formed a group")),
        GroupState::Recovering => Some((Kind::LockGroupChanging, "are recovering")),
    };
    let message = group.problem.as_deref().unwrap_or_default();
    let mut all = Vec::from_iter(state.map(|(kind, state)| {
        Problem::from_message(kind, format!("The lock voters {state}"), message)
    }));

    if group.changing {
        all.push(Problem::new(
            Kind::LockGroupChanging,
            "The lock voters are changing",
            "a change of the voters is unfinished",
            "repeat `rumord voters replace` or `set`",
        ));
    }

    for voter in &group.voters {
        let (kind, state, message) = match (voter.role, voter.problem.as_deref()) {
            (Role::Failed, problem) => (Kind::VoterFailed, "has failed", problem.unwrap_or(FAILED)),
            (_, Some(problem)) => (Kind::VoterImpaired, "has a problem", problem),
            (Role::Unreachable, _) if !is_excused(&voter.name) => {
                (Kind::VoterUnreachable, "is unreachable", UNREACHABLE)
            }
            _ => continue,
        };
        let title = format!("Lock voter {} {state}", voter.name);
        all.push(Problem::from_message(kind, title, message).about(&voter.name));
    }
    all
}
