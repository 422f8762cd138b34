//! The names under which all agents know a problem.

use serde::{Deserialize, Serialize};

use crate::api::{Problem, ProblemKind as Kind};

/// `KIND` or `KIND/SUBJECT`, such as `member-dead/n3` or `service-down/web`. The subject of an agent's own problem
/// begins with that agent's name.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub(super) struct Key(pub(super) String);

impl Key {
    /// Returns `None` for a kind that only a newer agent knows.
    pub(super) fn kind(&self) -> Option<Kind> {
        Kind::named(self.0.split('/').next()?)
    }

    pub(super) fn subject(&self) -> &str {
        self.0.split_once('/').map_or("", |(_, subject)| subject)
    }

    pub(super) fn is_own(&self) -> bool {
        self.kind().is_some_and(|kind| !kind.is_of_cluster())
    }
}

/// Whether only this agent can know of `problem`.
pub(super) fn is_own(problem: &Problem) -> bool {
    problem.kind().is_some_and(|kind| !kind.is_of_cluster())
}

/// Gives `problem` its keys. Agents group failed members differently, so each member gets a key of its own.
pub(super) fn split(problem: Problem, local: &str) -> Vec<(Key, Problem)> {
    let prefix = match problem.kind() {
        Some(Kind::Partition) => Kind::MemberDead.as_str().into(),
        _ if is_own(&problem) => format!("{}/{local}", problem.kind),
        _ => problem.kind.clone(),
    };
    let key = |subject: &str| Key(format!("{prefix}/{subject}"));

    if let Some(service) = &problem.service {
        return vec![(key(&service.to_ascii_lowercase()), problem)];
    }
    if problem.members.is_empty() {
        return vec![(Key(prefix), problem)];
    }
    if problem.kind() == Some(Kind::PathBroken) {
        return vec![(key(&problem.members.join("/")), problem)];
    }

    let mut shared = problem;
    let members = std::mem::take(&mut shared.members);
    let of_member = |member: &String| (key(member), shared.clone().about(member));
    members.iter().map(of_member).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(kind: Kind, members: &[&str], service: Option<&str>) -> Vec<String> {
        let problem = Problem {
            service: service.map(String::from),
            ..members
                .iter()
                .fold(Problem::new(kind, "", "", ""), Problem::about)
        };
        split(problem, "n1")
            .into_iter()
            .map(|(key, _)| key.0)
            .collect()
    }

    #[test]
    fn a_key_does_not_depend_on_the_agent_that_lists_a_problem_of_the_cluster() {
        assert_eq!(keys(Kind::MemberDead, &["n2"], None), ["member-dead/n2"]);
        assert_eq!(
            keys(Kind::Partition, &["n2", "n3"], None),
            ["member-dead/n2", "member-dead/n3"]
        );
        assert_eq!(
            keys(Kind::ServiceDown, &["n2"], Some("Web")),
            ["service-down/web"]
        );
        assert_eq!(
            keys(Kind::PathBroken, &["n2", "n3"], None),
            ["path-broken/n2/n3"]
        );
        assert_eq!(
            keys(Kind::LocksUnavailable, &[], None),
            ["locks-unavailable"]
        );
    }

    #[test]
    fn the_key_of_an_own_problem_names_the_agent() {
        assert_eq!(keys(Kind::StoreFailing, &[], None), ["store-failing/n1"]);
        assert_eq!(
            keys(Kind::EventsStalled, &["n2"], None),
            ["events-stalled/n1/n2"]
        );
    }
}
