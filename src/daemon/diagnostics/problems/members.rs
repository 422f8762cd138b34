//! Members that have failed, and broken paths between the others.
//!
//! Several deaths are a partition if each comes within 10 s of the one before. If they continue for over a minute, that
//! limit falls to 3 s, so a slow trickle is no partition. The title names a zone if the members make up all of it.
//!
//! Members that failed before the agent joined or restarted count as a partition only if they make up at least half of
//! the cluster. The caller applies that rule, by otherwise passing them to `find_among` one by one.
//!
//! An agent that has lost at least half of the members at once may be cut off itself, so it advises against removing
//! members or voters.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use super::named;
use super::planned::{Plans, Symptom};
use crate::api::{Member, Problem, ProblemKind as Kind, UnreachablePair};
use crate::daemon::services::cluster_catalog::View;
use crate::member::{NodeName, Site, Status, WireRange};
use crate::node::{LOOPBACK_REMEDY, Snapshot, has_remote_seed};
use crate::telemetry::incidents::Incidents;

/// Deaths with at most this time between them are taken to have one cause. The members behind a partition are not all
/// declared dead at the same moment.
const TOGETHER: Duration = Duration::from_secs(10);
/// A trickle is a series of deaths that lasts longer than this, without a pause of `TRICKLE_PAUSE`.
const TRICKLE_MIN: Duration = Duration::from_secs(60);
const TRICKLE_PAUSE: Duration = Duration::from_secs(30);
/// The stricter limit where deaths are often close by chance: in a trickle, and when they are compared with process
/// exits.
const AT_ONCE: Duration = Duration::from_secs(3);
const SMALLER_SIDE_REMEDY: &str = "this host is probably on the smaller side of a partition, so check \
                                   its network";
const EVEN_SPLIT_REMEDY: &str = "the cluster may be split in half, so check the network between the \
                                 halves";

/// The problems of a whole table of `members`.
#[cfg(test)]
pub(crate) fn find(members: &[Member<'_>]) -> Vec<Problem> {
    find_among(members, &[], |site| has_alive_member(members, site))
}

/// The problems of `members`, which need not include the alive ones. `is_reachable` tells whether a site
/// has an alive member. The members that have `exited` are known not to be cut off.
pub(crate) fn find_among(
    members: &[Member<'_>],
    exited: &[NodeName],
    is_reachable: impl Fn(Site<'_>) -> bool,
) -> Vec<Problem> {
    // A failure is not reported if it is planned, as in maintenance. Nor is one that this node declared while it was
    // isolated, which says nothing about the member.
    let is_excused = |member: &Member<'_>| {
        Plans::listed(member).explain(Symptom::Silence) || member.isolated_verdict
    };
    let with_status = |status| {
        members
            .iter()
            .filter(move |member| member.status == status && !is_excused(member))
    };

    let mut deaths = Vec::from_iter(with_status("dead"));
    deaths.sort_by_key(|member| &member.since);
    let exited = BTreeSet::from_iter(exited.iter().map(NodeName::as_str));
    let (exits, silent): (Vec<_>, Vec<_>) = deaths
        .into_iter()
        .partition(|member| exited.contains(&*member.name));

    // Only silent deaths can be a partition, but some exits look silent too. An exit is seen by the two peers that keep
    // a connection to the member, and in a mass shutdown those may have exited as well. So if at least as many known
    // exits coincide with the start of a group as it has members, they probably exited too, and are reported singly.
    let groups = simultaneous(&silent).flat_map(|group| {
        // The exits are sorted, so `first..end` are those within `AT_ONCE` of the group's first death.
        let first = exits.partition_point(|exit| !are_within(AT_ONCE, exit, group[0]));
        let end = exits.partition_point(|exit| are_within(AT_ONCE, group[0], exit));
        let is_mass_exit = end >= first + group.len();
        group.chunks(if is_mass_exit { 1 } else { group.len() })
    });
    let groups = groups.chain(exits.chunks(1));

    let dead = groups.map(|group| match group {
        [member] => death(member, exited.contains(&*member.name)),
        _ => partition(group, lost_zone(group, &is_reachable)),
    });
    let suspects = with_status("suspect").map(|member| failure(Kind::MemberSuspect, member));
    dead.chain(suspects).collect()
}

/// Splits the sorted `deaths` into groups that probably have one cause.
fn simultaneous<'a>(deaths: &'a [&'a Member<'a>]) -> impl Iterator<Item = &'a [&'a Member<'a>]> {
    let series = deaths.chunk_by(|a, b| are_within(TRICKLE_PAUSE, a, b));
    series.flat_map(|series| {
        let gap = match series {
            [first, .., last] if !are_within(TRICKLE_MIN, first, last) => AT_ONCE,
            _ => TOGETHER,
        };
        series.chunk_by(move |a, b| are_within(gap, a, b))
    })
}

/// Whether `later` got its status at most `limit` after `earlier`, or at any time before it.
fn are_within(limit: Duration, earlier: &Member<'_>, later: &Member<'_>) -> bool {
    let time = |member: &Member<'_>| humantime::parse_rfc3339(&member.since).ok();
    time(earlier)
        .zip(time(later))
        .is_some_and(|(earlier, later)| later <= earlier + limit)
}

fn display_name<'a>(member: &'a Member<'_>) -> &'a str {
    member.full_name.as_deref().unwrap_or(&member.name)
}

fn failure(kind: Kind, member: &Member<'_>) -> Problem {
    let Member {
        name,
        status,
        since,
        ..
    } = member;
    let remedy = format!("`rumord explain {name}` shows the evidence");
    let title = format!("{} is {status}", display_name(member));
    Problem::new(kind, title, format!("{status} since {since}"), remedy).about(name)
}

fn death(member: &Member<'_>, has_exited: bool) -> Problem {
    let is_outdated = member
        .wire_version
        .is_some_and(|version| version < WireRange::CURRENT.min);
    let action = if is_outdated {
        "this node refuses its wire version, so upgrade it"
    } else if has_exited {
        "its process has exited, so read its log and start it again"
    } else {
        "check its host and network"
    };

    let mut problem = failure(Kind::MemberDead, member);
    problem.remedy += &format!(
        "; {action}, and only if it is gone for good, run `rumord forget {}`",
        member.name
    );
    problem
}

/// The name of the zone that has all of `group`, and no alive member.
fn lost_zone(group: &[&Member<'_>], is_reachable: impl Fn(Site<'_>) -> bool) -> Option<String> {
    let mut sites = group.iter().map(|member| Site::of(&*member.tags));
    let site = sites.next()?;
    let zone = site.zone_name()?;
    let is_lost = sites.all(|other| other == site) && !is_reachable(site);
    is_lost.then_some(zone)
}

/// The title of a partition, without the number of its members.
fn failed_together(zone: Option<String>) -> String {
    let zone = zone
        .map(|zone| format!(" (zone {} is unreachable)", zone.escape_debug()))
        .unwrap_or_default();
    format!("failed together, which may be a partition{zone}")
}

/// Describes the partition of the members with these `names` in a whole `table`.
pub(crate) fn partition_summary(names: &[String], table: &[Member<'_>]) -> String {
    let names = BTreeSet::from_iter(names.iter().map(String::as_str));
    let group = Vec::from_iter(table.iter().filter(|member| names.contains(&*member.name)));
    failed_together(lost_zone(&group, |site| has_alive_member(table, site)))
}

fn has_alive_member(table: &[Member<'_>], site: Site<'_>) -> bool {
    let mut alive = table.iter().filter(|member| member.status == "alive");
    alive.any(|member| Site::of(&*member.tags) == site)
}

fn partition(group: &[&Member<'_>], zone: Option<String>) -> Problem {
    let mut names = Vec::from_iter(group.iter().map(|member| display_name(member)));
    names.sort_unstable();

    let problem = Problem::new(
        Kind::Partition,
        format!("{} members {}", group.len(), failed_together(zone)),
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
        .fold(problem, |problem, member| problem.about(&member.name))
}

/// Replaces the remedies that would harm the rest of the cluster, if this node has lost at least half
/// of it at once.
pub(crate) fn advise_smaller_side(problems: &mut [Problem], snapshot: &Snapshot) {
    // A member that is known only from the data directory was not lost during this run.
    let members = || snapshot.members.iter().filter(|member| !member.stored);
    let is_isolated = problems
        .iter()
        .any(|problem| problem.kind() == Some(Kind::Isolated));
    let partitions = problems
        .iter()
        .filter(|problem| problem.kind() == Some(Kind::Partition));
    // An isolated node has lost all dead members. Any other is judged by the largest partition that it reports.
    let cut_off = if is_isolated {
        members()
            .filter(|member| member.status == Status::Dead)
            .count()
    } else {
        partitions
            .map(|partition| partition.members.len())
            .max()
            .unwrap_or_default()
    };
    let running = members().filter(|member| member.status.is_active()).count();
    // A single lost member is no sign of a partition, even in a cluster of two.
    if cut_off < running.max(2) {
        return;
    }
    let advice = if cut_off == running {
        EVEN_SPLIT_REMEDY
    } else {
        SMALLER_SIDE_REMEDY
    };
    let remedy = format!(
        "{advice} and run `rumord doctor` on one of the others. Remove no member or voter unless you \
         know that its host is gone for good"
    );

    let kinds = [
        Kind::Isolated,
        Kind::Partition,
        Kind::MemberDead,
        Kind::LocksUnavailable,
        Kind::VoterUnreachable,
    ];
    for problem in problems
        .iter_mut()
        .filter(|problem| problem.kind().is_some_and(|kind| kinds.contains(&kind)))
    {
        problem.remedy.clone_from(&remedy);
    }
}

/// The alive members that have a critical node check.
pub(crate) fn unhealthy(view: &View, incidents: &Incidents) -> impl Iterator<Item = Problem> {
    view.members().filter_map(|(member, _, services)| {
        let name = &member.name;
        let check = services.failed_node_checks().next()?;
        let is_planned = services.node_drain().is_some() || Plans::of(member, incidents).explain(Symptom::FailingChecks);
        let problem = Problem::new(
            Kind::MemberUnhealthy,
            format!("{name} has a failing node check"),
            check.reason(),
            format!("repair the host, whose instances receive no traffic; `rumord history --member {name}` shows when it began"),
        );
        (member.status == Status::Alive && !is_planned).then(|| problem.about(name))
    })
}

/// Reports the members that advertise a loopback address to other hosts, and removes the `problems` that would blame
/// the network for it.
pub(crate) fn blame_loopback_addresses(
    problems: &mut Vec<Problem>,
    snapshot: &Snapshot,
    seeds: &[SocketAddr],
) {
    let mut on_loopback = Vec::from_iter(snapshot.members.iter().filter_map(|member| {
        let address = member
            .address
            .filter(|address| address.ip().is_loopback())?;
        member.status.is_active().then_some((&member.name, address))
    }));
    // Loopback is right for a cluster on one host. This node's own address is still wrong if it tries to join `seeds`
    // on other hosts.
    if !on_loopback.is_empty() && !snapshot.spans_hosts() {
        on_loopback.retain(|&(name, _)| *name == snapshot.local && has_remote_seed(seeds));
    }

    for (name, address) in on_loopback {
        let is_symptom = |problem: &Problem| match problem.kind() {
            Some(Kind::PathBroken) => problem.members.contains(&name.to_string()),
            Some(Kind::UdpSendsFailing) => *name == snapshot.local,
            // Unanswered probes are no sign of a lossy link while a member cannot be reached at its address.
            Some(Kind::PacketLoss) => true,
            _ => false,
        };
        problems.retain(|problem| !is_symptom(problem));

        let problem = Problem::new(
            Kind::LoopbackAddress,
            format!("{name} advertises a loopback address"),
            format!(
                "other hosts cannot reach {address}, and send the requests for its services to themselves"
            ),
            LOOPBACK_REMEDY,
        );
        problems.push(problem.about(name));
    }
}

pub(crate) fn broken_path(pair: &UnreachablePair) -> Problem {
    let title = format!("{} cannot fully reach {}", pair.observer, pair.subject);
    Problem::new(
        Kind::PathBroken,
        title,
        &pair.detail.cause,
        &pair.detail.remedy,
    )
    .about(&pair.subject)
    .about(&pair.observer)
}

pub(crate) fn missing_metadata(member: &NodeName) -> Problem {
    Problem::new(
        Kind::PathBroken,
        format!("The tags and services of {member} have not arrived"),
        "this node answers empty discovery results with an error until they do",
        format!("allow TCP to the gossip port of {member}, or stop its agent"),
    )
    .about(member)
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use serde_json::json;

    use super::*;
    use crate::json::timestamp;

    /// The sizes of the partitions among members that have died at these `seconds`. The first `exits` of
    /// them were seen to exit.
    fn partitions(seconds: impl IntoIterator<Item = u64>, exits: usize) -> Vec<usize> {
        let dead = |(number, second)| {
            let since = timestamp(SystemTime::UNIX_EPOCH + Duration::from_secs(second));
            let member = json!({
                "name": format!("n{number}"), "status": "dead", "since": since, "generation": 1,
                "tags": {}, "services": [],
            });
            serde_json::from_value::<Member<'_>>(member).expect("a member")
        };
        let members = Vec::from_iter((0..).zip(seconds).map(dead));
        let exited = Vec::from_iter(
            members[..exits]
                .iter()
                .map(|it| it.name.parse().expect("a name")),
        );
        let found = find_among(&members, &exited, |_| true);
        assert_eq!(
            found.iter().flat_map(|it| &it.members).count(),
            members.len()
        );
        let partitions = found.iter().filter(|it| it.kind() == Some(Kind::Partition));
        partitions.map(|it| it.members.len()).collect()
    }

    #[test]
    fn a_trickle_is_no_partition_and_hides_none() {
        assert!(partitions([0, 20], 0).is_empty());
        for step in [5, 20, 40] {
            assert!(partitions((0..3600).step_by(step), 0).is_empty(), "{step}");
        }
        assert_eq!(
            partitions((0..3600).step_by(20).chain([608, 609, 611]), 0),
            [3]
        );
    }

    #[test]
    fn a_partition_stays_whole_if_its_detection_takes_long() {
        assert_eq!(partitions([0, 8, 17, 25], 0), [4]);
        assert_eq!(partitions((0..300).step_by(2), 0), [150]);
    }

    #[test]
    fn only_a_silent_death_casts_doubt_on_the_network() {
        let member = json!({
            "name": "n1", "status": "dead", "since": "", "generation": 1, "tags": {}, "services": [],
        });
        let members = [serde_json::from_value(member).unwrap()];
        let remedy = |exited: &[NodeName]| find_among(&members, exited, |_| true).remove(0).remedy;

        assert!(remedy(&[]).contains("network"));
        assert!(!remedy(&["n1".parse().unwrap()]).contains("network"));
    }

    #[test]
    fn exits_are_no_part_of_a_partition() {
        assert!(partitions([0; 5], 3).is_empty());
        assert_eq!(partitions([0, 0, 10, 10, 5, 5], 4), [2]);
        assert_eq!(partitions([0; 5], 2), [3]);
    }
}
