//! Members that have failed, and broken paths between the others.

use std::time::Duration;

use super::named;
use super::planned::{Plans, Symptom};
use crate::api::{Finding, FindingKind as Kind, Member, UnreachablePair};
use crate::member::{Site, Status};
use crate::node::Snapshot;

/// Deaths with at most this time between them are taken to have one cause.
const TOGETHER: Duration = Duration::from_secs(30);
const SMALLER_SIDE_REMEDY: &str = "this host is probably on the smaller side of a partition, so check \
                                   its network and run `rumord doctor` on one of the others. \
                                   Remove no member or voter unless you know that its host is gone \
                                   for good";

/// The problems of a whole table of `members`.
#[cfg(feature = "daemon")]
pub(crate) fn find(members: &[Member<'_>]) -> Vec<Finding> {
    let alive = || members.iter().filter(|it| it.status == "alive");
    find_among(members, |site| alive().any(|it| Site::of(&it.tags) == site))
}

/// The problems of `members`, which need not include the alive ones. `is_reachable` tells whether a site
/// has an alive member.
pub(crate) fn find_among(
    members: &[Member<'_>],
    is_reachable: impl Fn(Site<'_>) -> bool,
) -> Vec<Finding> {
    // The verdicts of an isolated node say nothing about their members.
    let is_excused =
        |it: &Member<'_>| Plans::listed(it).explain(Symptom::Silence) || it.isolated_verdict;
    let with_status = |status| {
        members
            .iter()
            .filter(move |it| it.status == status && !is_excused(it))
    };
    let mut deaths = Vec::from_iter(with_status("dead"));
    deaths.sort_by_key(|it| &it.since);
    let groups = deaths.chunk_by(|a, b| time_between(a, b).is_some_and(|it| it <= TOGETHER));
    let dead = groups.map(|group| match group {
        [member] => failure(Kind::MemberDead, member),
        _ => partition(group, lost_zone(group, &is_reachable)),
    });
    dead.chain(with_status("suspect").map(|it| failure(Kind::MemberSuspect, it)))
        .collect()
}

fn time_between(earlier: &Member<'_>, later: &Member<'_>) -> Option<Duration> {
    let time = |it: &Member<'_>| humantime::parse_rfc3339(&it.since).ok();
    time(later)?.duration_since(time(earlier)?).ok()
}

fn display_name<'a>(member: &'a Member<'_>) -> &'a str {
    member.full_name.as_deref().unwrap_or(&member.name)
}

fn failure(kind: Kind, member: &Member<'_>) -> Finding {
    let Member {
        name,
        status,
        since,
        ..
    } = member;
    let mut remedy = format!("`rumord explain {name}` shows the evidence");
    if kind == Kind::MemberDead {
        remedy += &format!(
            "; check its host and network, and only if it is gone for good, run `rumord forget {name}`"
        );
    }
    let title = format!("{} is {status}", display_name(member));
    Finding::new(kind, title, format!("{status} since {since}"), remedy).about(name)
}

/// The name of the zone that has all of `group`, and no alive member.
fn lost_zone(group: &[&Member<'_>], is_reachable: impl Fn(Site<'_>) -> bool) -> Option<String> {
    let mut sites = group.iter().map(|it| Site::of(&it.tags));
    let site = sites.next()?;
    site.zone_name()
        .filter(|_| sites.all(|it| it == site) && !is_reachable(site))
}

fn partition(group: &[&Member<'_>], zone: Option<String>) -> Finding {
    let zone = zone
        .map(|it| format!(" (zone {} is unreachable)", it.escape_debug()))
        .unwrap_or_default();
    let mut names = Vec::from_iter(group.iter().map(|it| display_name(it)));
    names.sort_unstable();
    let finding = Finding::new(
        Kind::Partition,
        format!(
            "{} members failed together, which may be a partition{zone}",
            group.len()
        ),
        format!(
            "{} are dead since {}, but may still be running",
            named(&names),
            group[0].since
        ),
        "check the network, and run `rumord members` on one of them; they return by themselves \
         after a repair, so forget them only if their hosts are gone for good",
    );
    group
        .iter()
        .fold(finding, |finding, it| finding.about(&it.name))
}

/// Replaces the remedies that would harm the rest of the cluster, if this node has lost at least half
/// of it at once.
pub(in crate::daemon) fn advise_smaller_side(problems: &mut [Finding], snapshot: &Snapshot) {
    let members = || snapshot.members.iter().filter(|it| !it.stored);
    let is_isolated = problems.iter().any(|it| it.kind() == Some(Kind::Isolated));
    let partitions = problems
        .iter()
        .filter(|it| it.kind() == Some(Kind::Partition));
    let cut_off = match is_isolated {
        true => members().filter(|it| it.status == Status::Dead).count(),
        false => partitions
            .map(|it| it.members.len())
            .max()
            .unwrap_or_default(),
    };
    let running = members().filter(|it| it.status.is_active()).count();
    if cut_off < running.max(2) {
        return;
    }
    let kinds = [
        Kind::Isolated,
        Kind::Partition,
        Kind::MemberDead,
        Kind::LocksUnavailable,
        Kind::VoterUnreachable,
    ];
    for problem in problems
        .iter_mut()
        .filter(|it| it.kind().is_some_and(|it| kinds.contains(&it)))
    {
        problem.remedy = SMALLER_SIDE_REMEDY.into();
    }
}

pub(crate) fn broken_path(pair: &UnreachablePair) -> Finding {
    let title = format!("{} cannot fully reach {}", pair.observer, pair.subject);
    Finding::from_message(Kind::PathBroken, title, &pair.detail)
        .about(&pair.subject)
        .about(&pair.observer)
}

pub(in crate::daemon) fn missing_metadata(member: &crate::member::NodeName) -> Finding {
    Finding::new(
        Kind::PathBroken,
        format!("The tags and services of {member} have not arrived"),
        "this node answers empty discovery results with an error until they do",
        format!("allow TCP to the gossip port of {member}, or stop its agent"),
    )
    .about(member)
}
