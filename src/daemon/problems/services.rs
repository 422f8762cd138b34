//! Services whose instances fail.

use crate::api::{Finding, FindingKind as Kind};
use crate::daemon::catalog::table::{Instance, ServiceTable, routable};
use crate::daemon::telemetry::incidents::Incidents;
use crate::member::{CheckRef, Health, Status};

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
    let healthy = routable(all.iter().copied()).len();
    let (kind, title) = if healthy == 0 {
        (
            Kind::ServiceDown,
            format!("{service} has no healthy instance"),
        )
    } else {
        failing
            .retain(|it| !is_planned(it) && !incidents.is_restarting(it.host.member.name.as_str()));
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

/// Whether the instance or its member is in maintenance, or that is ephemeral and has failed.
fn is_planned(instance: &Instance<'_>) -> bool {
    let of_node = instance.host.checks().iter().map(CheckRef::from);
    let mut checks = instance.service().checks.iter().chain(of_node);
    let host = instance.host;
    (host.status != Status::Alive && host.member.is_ephemeral())
        || host.is_in_maintenance()
        || checks.any(|check| check.kind == "maintenance")
}
