//! Services whose instances fail.

use super::planned::{Plans, Symptom};
use crate::api::{Finding, FindingKind as Kind};
use crate::daemon::catalog::table::{Instance, ServiceTable, routable};
use crate::daemon::telemetry::incidents::Incidents;
use crate::member::{CheckRef, Health};

pub(in crate::daemon) fn find(table: ServiceTable<'_>, incidents: &Incidents) -> Vec<Finding> {
    table
        .names()
        .filter_map(|name| of_service(table, name, incidents))
        .collect()
}

/// A listed service without a healthy instance is down, even if that was planned.
fn of_service(table: ServiceTable<'_>, name: &str, incidents: &Incidents) -> Option<Finding> {
    let all = Vec::from_iter(table.instances(name));
    let mut failing = Vec::from_iter(all.iter().filter(|it| it.health() != Health::Passing));
    let service = failing.first()?.indexed.name();
    // An isolated node does not know the health of other members' instances.
    let is_known = !all.iter().any(|it| it.host.member.isolated_verdict);
    failing.retain(|it| !it.host.member.isolated_verdict);
    let healthy = routable(all.iter().copied()).len();
    let (kind, title) = if healthy == 0 && is_known {
        (
            Kind::ServiceDown,
            format!("{service} has no healthy instance"),
        )
    } else {
        failing.retain(|it| {
            !is_drained(it) && !Plans::of(it.host.member, incidents).explain(Symptom::FailingChecks)
        });
        let plural = if failing.len() == 1 { "" } else { "s" };
        (
            Kind::ServiceDegraded,
            format!("{service} has {} failing instance{plural}", failing.len()),
        )
    };
    let worst = failing.iter().rev().max_by_key(|it| it.health())?;
    let (id, member) = (worst.indexed.id(), &worst.host.member.name);
    let detail = format!(
        "{healthy} of {} healthy; {id} on {member}: {}",
        all.len(),
        worst.reason()
    );
    Some(Finding {
        service: Some(service.into()),
        ..Finding::new(kind, title, detail, "see `rumord service list`").about(member)
    })
}

/// Whether an operator has taken the instance, or all of its node, out of service.
fn is_drained(instance: &Instance<'_>) -> bool {
    let of_node = instance.host.checks().iter().map(CheckRef::from);
    let mut checks = instance.service().checks.iter().chain(of_node);
    checks.any(|check| check.kind == "maintenance")
}
