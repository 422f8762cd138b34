//! The condition `--service`: enough healthy instances on alive members.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use clap::Args;
use clap::builder::{NonEmptyStringValueParser, RangedU64ValueParser};

use crate::api::ServiceInstances;
use crate::cli::Failure;
use crate::cli::client::Client;
use crate::cli::client::requests::Instance;
use crate::cli::output::{count, escape};
use crate::cli::service::discovery::{self, Cursor, Lookup};
use crate::cli::service::list::PATH;
use crate::member::{Check, Health, NodeName};

/// The wait time while the count can change unnoticed. A blocking lookup ends only when the instances that it offers
/// change, which misses two cases:
///
/// - A suspect member recovers. With the setting `keep_suspects`, its instances were offered all along.
/// - An instance changes that lookups leave out, because its member has a faulty network link.
const SHORT_WAIT: Duration = Duration::from_millis(500);
/// Maximum number of failing instances described in a message.
const FAILURES_NAMED: usize = 5;

/// The flags of the condition.
#[derive(Args, Debug)]
pub(super) struct Condition {
    /// Wait until this service has enough healthy instances on alive members
    #[arg(long, value_name = "NAME")]
    service: Option<NodeName>,
    /// Number of healthy instances to wait for
    #[arg(long, value_name = "N", default_value_t = 1, requires = "service")]
    #[arg(value_parser = RangedU64ValueParser::<usize>::new().range(1..))]
    healthy: usize,
    /// Count only instances with this tag of their own. May be repeated
    #[arg(long, value_name = "KEY[=VALUE]", requires = "service")]
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    instance_tag: Vec<String>,
    /// Count only instances with this ID, which several members may use
    #[arg(long, requires = "service", value_parser = NonEmptyStringValueParser::new())]
    id: Option<String>,
    /// Count only instances on this member
    #[arg(long, value_name = "NAME", requires = "service")]
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    member: Option<String>,
}

/// The count of healthy instances from the latest lookup, and the cursor for the next one.
#[derive(Default)]
pub(super) struct Tally {
    cursor: Cursor,
    /// The number of instances that count, if it is known.
    pub(super) healthy: Option<usize>,
    /// Whether the next query must use [`SHORT_WAIT`].
    may_miss_changes: bool,
    /// The reason why too few instances count.
    cause: String,
}

/// The status of each member that is not alive, by name.
type Absent = BTreeMap<String, String>;

impl Condition {
    /// Whether the count is reached, or no service was named.
    pub(super) fn is_met(&self, tally: &Tally) -> bool {
        self.service.is_none() || tally.healthy >= Some(self.healthy)
    }

    /// Waits up to `wait` for the instances to change, and counts them.
    pub(super) fn poll(
        &self,
        client: &Client,
        tally: &mut Tally,
        wait: Duration,
    ) -> Result<(), Failure> {
        let Some(service) = &self.service else {
            return Ok(());
        };

        let mut selection = discovery::select(service, &self.instance_tag);
        selection.extend(self.member.clone().map(|name| ("name", name)));
        let wait = if tally.may_miss_changes {
            wait.min(SHORT_WAIT)
        } else {
            wait
        };

        // A lookup returns the instances that discovery offers to clients.
        let offered = match tally.cursor.next(client, &selection, wait)? {
            Lookup::Found(_, list) => self.with_id(list),
            Lookup::Refused(reason) => {
                tally.healthy = None;
                tally.cause = reason;
                return Ok(());
            }
        };

        let absent = absent_members(client, &offered)?;
        let counted = offered.iter().filter(|instance| counts(instance, &absent));
        let mut healthy = BTreeSet::from_iter(counted.map(key));
        // An instance that is offered but not counted may begin to count without changing the lookup.
        tally.may_miss_changes = healthy.len() < offered.len();

        if healthy.len() < self.healthy {
            // Lookups avoid an instance whose member has a faulty link. It still counts, because it is healthy and
            // takes over when the others stop. The full list also shows why the rest do not count.
            let all = self.with_id(client.get_blocking(PATH, &selection, Duration::ZERO)?);
            let absent = absent_members(client, &all)?;
            let avoided = all.iter().filter(|instance| instance.avoided);
            let counted = avoided.filter(|instance| counts(instance, &absent));
            healthy.extend(counted.map(key));

            tally.may_miss_changes |= all.iter().any(|instance| instance.link_fault.is_some());
            tally.cause = find_cause(all, &absent);
        }
        tally.healthy = Some(healthy.len());
        Ok(())
    }

    /// The line that reports success.
    pub(super) fn done(&self, tally: &Tally) -> Option<String> {
        let instances = count(tally.healthy?, "healthy instance");
        Some(format!("{} has {instances}\n", self.service.as_ref()?))
    }

    /// Describes the condition if it is unmet.
    pub(super) fn missing(&self, tally: &Tally) -> Option<String> {
        let service = self.service.as_ref()?;
        if self.is_met(tally) {
            return None;
        }

        let wanted = self.healthy;
        let cause = &tally.cause;
        let description = match tally.healthy {
            Some(healthy) => {
                format!(
                    "{healthy} of {wanted} required instances of {service} are healthy; {cause}"
                )
            }
            None => format!("the agent cannot look up {service}: {cause}"),
        };
        Some(description)
    }

    fn with_id(&self, mut list: ServiceInstances<'static>) -> Vec<Instance> {
        if let Some(id) = &self.id {
            list.instances
                .retain(|instance| instance.id.eq_ignore_ascii_case(id));
        }
        list.instances
    }
}

/// Whether the instance counts, which requires an alive member. An instance with a `doubt`, such as one that the agent
/// cannot reach, is offered only for lack of others, so it does not count.
fn counts(instance: &Instance, absent: &Absent) -> bool {
    instance.doubt.is_none() && !absent.contains_key(&*instance.member)
}

fn key(instance: &Instance) -> (String, String) {
    (instance.member.to_string(), instance.id.to_string())
}

/// Says why too few of `all` matching instances count.
fn find_cause(mut all: Vec<Instance>, absent: &Absent) -> String {
    // The list may be cut, so failing instances, which have the highest `rank`, go before those that were drained on
    // purpose.
    all.sort_by_key(|instance| std::cmp::Reverse(instance.rank));

    let mut failures = Vec::from_iter(all.iter().filter_map(|instance| failure(instance, absent)));
    if failures.is_empty() {
        let other = if all.is_empty() { "" } else { " other" };
        return format!("no{other} instance matches; see `rumord service list`");
    }

    if let more @ 1.. = failures.len().saturating_sub(FAILURES_NAMED) {
        failures.truncate(FAILURES_NAMED);
        failures.push(format!("`rumord service list --failing` shows {more} more"));
    }
    escape(&failures.join("; "))
}

/// Discovery may offer instances on suspect members, so only the member table tells which count.
fn absent_members(client: &Client, instances: &[Instance]) -> Result<Absent, Failure> {
    let names = instances.iter().map(|instance| &*instance.member);
    let members = client.members_named(names, &[("status", "suspect,dead,left".to_owned())])?;
    Ok(members
        .iter()
        .map(|member| (member.name.to_string(), member.status.to_string()))
        .collect())
}

/// Says why `instance` does not count, unless it does.
fn failure(instance: &Instance, absent: &Absent) -> Option<String> {
    let reason = match absent.get(&*instance.member) {
        Some(status) => format!("the member is {status}"),
        None if instance.doubt.is_some() => "the agent cannot reach the member".into(),
        None if instance.severity() != Health::Critical => return None,
        None => failing_checks(instance).unwrap_or_else(|| instance.reason.clone()),
    };
    Some(format!("{} on {}: {reason}", instance.id, instance.member))
}

fn failing_checks(instance: &Instance) -> Option<String> {
    let critical = instance
        .checks
        .iter()
        .filter(|check| check.status == Health::Critical.as_str());
    let described = Vec::from_iter(critical.map(|check| {
        let (state, detail) = match &*check.kind {
            Check::DRAIN_KIND => ("drained".to_owned(), &check.notes),
            _ => (format!("check {} is critical", check.id), &check.output),
        };
        match detail.trim().lines().next() {
            Some(line) => format!("{state} ({line})"),
            None => state,
        }
    }));
    (!described.is_empty()).then(|| described.join(", "))
}
