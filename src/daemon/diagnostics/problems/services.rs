//! Services whose instances fail, flap or have disappeared.

use std::collections::BTreeSet;

use super::named;
use super::planned::{Plans, Symptom};
use crate::api::{Problem, ProblemKind as Kind, describe_drain};
use crate::daemon::services::cluster_catalog::table::{Rank, ServiceTable};
use crate::daemon::services::cluster_catalog::{Instance, routable};
use crate::discovery::{Policy, Tier, Verdict};
use crate::json::timestamp;
use crate::member::{Health, NodeName};
use crate::node::Loss;
use crate::telemetry::incidents::Incidents;

/// The problems of the services in `table`, and of the `losses`: services whose last instance was failing when it
/// disappeared.
pub(crate) fn find(
    table: ServiceTable<'_>,
    incidents: &Incidents,
    losses: &[Loss],
) -> Vec<Problem> {
    let troubled = table
        .all_instances()
        .filter(|instance| instance.health() != Health::Passing);
    let names =
        BTreeSet::from_iter(troubled.map(|instance| instance.indexed.name().to_ascii_lowercase()));
    let listed = names
        .iter()
        .filter_map(|name| of_service(table, name, incidents));
    // A loss counts only while the service still has no instance.
    let unlisted = losses
        .iter()
        .filter(|loss| table.instances(&loss.service).next().is_none());
    listed.chain(unlisted.map(lost)).collect()
}

/// Extends the problem of an isolated node, which lists no service as down. It names the services for which lookups
/// offer the instances of lost members as a last resort, because those may still be running.
pub(crate) fn name_last_resorts(problem: &mut Problem, table: ServiceTable<'_>) {
    // `InDoubt` means that the best instances are on members that were lost together with most of the cluster.
    let has_last_resort = |name: &&str| {
        table.decide(table.instances(name), Policy::default()).tier == Some(Tier::InDoubt)
    };
    let names = Vec::from_iter(table.names().filter(has_last_resort));
    if !names.is_empty() {
        problem.detail += &format!(
            "; lookups offer {} as a last resort, because no connection has ruled out the lost instances",
            named(&names)
        );
    }
}

fn lost(loss: &Loss) -> Problem {
    let Loss {
        service,
        instance,
        member,
        reason,
        time,
        ..
    } = loss;
    let problem = Problem::new(
        Kind::ServiceDown,
        format!("{service} has no healthy instance"),
        format!(
            "the last one, {instance} on {member}, was failing when it disappeared at {} ({reason})",
            timestamp(*time),
        ),
        format!(
            "start an instance, or run `rumord service retire {service}` if it is gone for good"
        ),
    );
    Problem {
        service: Some(service.clone()),
        ..problem.about(member)
    }
}

pub(crate) fn flapping((service, instances): (String, Vec<(NodeName, String)>)) -> Problem {
    let names = Vec::from_iter(
        instances
            .iter()
            .map(|(member, id)| format!("{id} on {member}")),
    );
    let problem = Problem::new(
        Kind::ServiceFlapping,
        format!("{service} is flapping"),
        format!(
            "{} failed at least three times in 30 minutes",
            named(&Vec::from_iter(names.iter().map(String::as_str)))
        ),
        format!("`rumord history --service {service}` shows when and why"),
    );
    let members = BTreeSet::from_iter(instances.iter().map(|(member, _)| member));
    Problem {
        service: Some(service),
        ..members.into_iter().fold(problem, Problem::about)
    }
}

/// The problem of the service `name`, if any. Without a healthy instance it is down, even if that was planned.
/// Otherwise only unplanned failures make it degraded.
fn of_service(table: ServiceTable<'_>, name: &str, incidents: &Incidents) -> Option<Problem> {
    let all = Vec::from_iter(table.instances(name));
    // The verdict on an instance says whether lookups offer it, and if not, why.
    let mut failing = table
        .decide(all.iter().copied(), Policy::default())
        .verdicts;
    failing.retain(|(instance, _)| instance.health() != Health::Passing);
    let service = failing.first()?.0.indexed.name();

    // An isolated node does not know the health of other members' instances.
    let is_health_known = !all.iter().any(Instance::is_out_of_sight);
    failing.retain(|(instance, _)| !instance.is_out_of_sight());

    let healthy = routable(all.iter().copied()).len();
    let (kind, title) = if healthy == 0 && is_health_known {
        (
            Kind::ServiceDown,
            format!("{service} has no healthy instance"),
        )
    } else {
        failing.retain(|(instance, _)| {
            instance.rank() != Rank::Drained
                && !Plans::of(instance.host.member, incidents).explain(Symptom::FailingChecks)
        });
        let plural = if failing.len() == 1 { "" } else { "s" };
        (
            Kind::ServiceDegraded,
            format!("{service} has {} failing instance{plural}", failing.len()),
        )
    };

    // The problem quotes one instance, and there is no problem if none is left. One that is offered as a last resort is
    // preferred, because its reason tells the operator that the service still gets traffic. Next comes the most urgent
    // `rank`. `rev` makes the first of equal ones win.
    let (worst, verdict) = failing
        .iter()
        .rev()
        .max_by_key(|(instance, verdict)| (*verdict == Verdict::LastResort, instance.rank()))?;
    let id = worst.indexed.id();
    let member = &worst.host.member.name;
    let reason = match worst.drain_note() {
        Some(note) => describe_drain(&note),
        None => worst.reason(*verdict),
    };
    let detail = format!(
        "{healthy} of {} healthy; {id} on {member}: {reason}",
        all.len()
    );
    let problem = Problem::new(kind, title, detail, "see `rumord service list`").about(member);

    // A service that is down names the hosts of all failing instances. The list of problems treats it as a mere
    // consequence of deaths only if all of these hosts are dead.
    let hosts = failing
        .iter()
        .map(|(instance, _)| &instance.host.member.name);
    let other_hosts =
        BTreeSet::from_iter(hosts.filter(|host| kind == Kind::ServiceDown && *host != member));
    Some(Problem {
        service: Some(service.into()),
        ..other_hosts.into_iter().fold(problem, Problem::about)
    })
}
