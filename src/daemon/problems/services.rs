//! Services whose instances fail, flap or have disappeared.

use std::collections::BTreeSet;

use super::named;
use super::planned::{Plans, Symptom};
use super::reason::{brief, without_markup};
use crate::api::{Finding, FindingKind as Kind};
use crate::daemon::catalog::table::{Instance, Rank, ServiceTable, routable};
use crate::daemon::json::timestamp;
use crate::daemon::telemetry::incidents::Incidents;
use crate::discovery::{Policy, Tier, Verdict};
use crate::member::{Health, NodeName};
use crate::node::Loss;

pub(in crate::daemon) fn find(
    table: ServiceTable<'_>,
    incidents: &Incidents,
    losses: &[Loss],
) -> Vec<Finding> {
    let troubled = table
        .all_instances()
        .filter(|instance| instance.health() != Health::Passing);
    let names =
        BTreeSet::from_iter(troubled.map(|instance| instance.indexed.name().to_ascii_lowercase()));
    let listed = names
        .iter()
        .filter_map(|name| of_service(table, name, incidents));
    let unlisted = losses
        .iter()
        .filter(|loss| table.instances(&loss.service).next().is_none());
    listed.chain(unlisted.map(lost)).collect()
}

/// Adds the services that get a last resort to the problem of an isolated node, which lists none as down.
pub(in crate::daemon) fn name_last_resorts(finding: &mut Finding, table: ServiceTable<'_>) {
    let has_last_resort = |name: &&str| {
        table.decide(table.instances(name), Policy::default()).tier == Some(Tier::InDoubt)
    };
    let names = Vec::from_iter(table.names().filter(has_last_resort));
    if !names.is_empty() {
        finding.detail += &format!(
            "; lookups offer {} as a last resort, because no connection has ruled out the lost instances",
            named(&names)
        );
    }
}

fn lost(loss: &Loss) -> Finding {
    let Loss {
        service,
        instance,
        member,
        reason,
        time,
        ..
    } = loss;
    let finding = Finding::new(
        Kind::ServiceDown,
        format!("{service} has no healthy instance"),
        format!(
            "the last one, {instance} on {member}, was failing when it disappeared at {} ({})",
            timestamp(*time),
            without_markup(reason)
        ),
        format!(
            "start an instance, or run `rumord service retire {service}` if it is gone for good"
        ),
    );
    Finding {
        service: Some(service.clone()),
        ..finding.about(member)
    }
}

pub(in crate::daemon) fn flapping(
    (service, instances): (String, Vec<(NodeName, String)>),
) -> Finding {
    let names = Vec::from_iter(
        instances
            .iter()
            .map(|(member, id)| format!("{id} on {member}")),
    );
    let finding = Finding::new(
        Kind::ServiceFlapping,
        format!("{service} is flapping"),
        format!(
            "{} failed at least three times in 30 minutes",
            named(&Vec::from_iter(names.iter().map(String::as_str)))
        ),
        format!("`rumord history --service {service}` shows when and why"),
    );
    let members = BTreeSet::from_iter(instances.iter().map(|(member, _)| member));
    Finding {
        service: Some(service),
        ..members.into_iter().fold(finding, Finding::about)
    }
}

/// A listed service without a healthy instance is down, even if that was planned.
fn of_service(table: ServiceTable<'_>, name: &str, incidents: &Incidents) -> Option<Finding> {
    let all = Vec::from_iter(table.instances(name));
    let mut failing = table
        .decide(all.iter().copied(), Policy::default())
        .verdicts;
    failing.retain(|(instance, _)| instance.health() != Health::Passing);
    let service = failing.first()?.0.indexed.name();

    // An isolated node does not know the health of other members' instances.
    let is_known = !all.iter().any(Instance::is_out_of_sight);
    failing.retain(|(instance, _)| !instance.is_out_of_sight());

    let healthy = routable(all.iter().copied()).len();
    let (kind, title) = if healthy == 0 && is_known {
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

    // The reason of a last resort tells the operator that the service still gets traffic.
    let (worst, verdict) = failing
        .iter()
        .rev()
        .max_by_key(|(instance, verdict)| (*verdict == Verdict::LastResort, instance.rank()))?;
    let id = worst.indexed.id();
    let member = &worst.host.member.name;
    let detail = format!(
        "{healthy} of {} healthy; {id} on {member}: {}",
        all.len(),
        brief(&worst.reason(*verdict), id)
    );
    let finding = Finding::new(kind, title, detail, "see `rumord service list`").about(member);

    // An outage follows from the death of members only if all of these are dead.
    let hosts = failing
        .iter()
        .map(|(instance, _)| &instance.host.member.name);
    let other_hosts =
        BTreeSet::from_iter(hosts.filter(|host| kind == Kind::ServiceDown && *host != member));
    Some(Finding {
        service: Some(service.into()),
        ..other_hosts.into_iter().fold(finding, Finding::about)
    })
}
