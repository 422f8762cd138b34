//! Filtering and sorting of members. Phi, one of the sort keys, is the failure detector's suspicion level.

use std::cmp::Ordering;

use clap::ValueEnum;

use super::services::Services;
use crate::cli::client::requests::Member;
use crate::cli::display::names::natural_order;

/// The sort order. Ties are broken by name.
#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Order {
    /// Suspect and dead members first
    Status,
    /// By name
    Name,
    /// Highest phi first
    Phi,
    /// Highest round-trip time first
    Rtt,
    /// Most recent status change first
    Change,
}

/// An order and its direction.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Sorting {
    pub(super) order: Order,
    pub(super) is_reversed: bool,
}

impl Sorting {
    pub(super) const fn by(order: Order) -> Self {
        Sorting {
            order,
            is_reversed: false,
        }
    }

    pub(super) const fn reversed(self) -> Self {
        Sorting {
            is_reversed: !self.is_reversed,
            ..self
        }
    }
}

impl Order {
    /// The label shown in the table's title.
    pub(super) const fn as_str(self) -> &'static str {
        match self {
            Order::Status => "status",
            Order::Name => "name",
            Order::Phi => "phi",
            Order::Rtt => "RTT",
            Order::Change => "last change",
        }
    }

    fn compare(self, one: &Member, other: &Member) -> Ordering {
        let by = match self {
            Order::Status => rank(&one.status).cmp(&rank(&other.status)),
            Order::Name => Ordering::Equal,
            Order::Phi => other.phi.total_cmp(&one.phi),
            Order::Rtt => {
                // A member without a measurement comes last.
                let rtt = |member: &Member| member.rtt_ms.unwrap_or(-1.0);
                rtt(other).total_cmp(&rtt(one))
            }
            // RFC 3339 timestamps in UTC sort correctly as text.
            Order::Change => other.since.cmp(&one.since),
        };
        by.then_with(|| natural_order(one.display_name(), other.display_name()))
    }
}

/// Statuses that need attention sort first.
fn rank(status: &str) -> u8 {
    match status {
        "suspect" => 0,
        "dead" => 1,
        "alive" => 2,
        _ => 3,
    }
}

/// The members that match `filter`, sorted.
pub(super) fn shown<'a>(
    members: &'a [Member],
    services: &Services,
    filter: &str,
    sorting: Sorting,
) -> Vec<&'a Member> {
    let wanted = filter.to_lowercase();
    let mut shown: Vec<&Member> = members
        .iter()
        .filter(|member| matches(member, services, &wanted))
        .collect();
    shown.sort_by(|one, other| sorting.order.compare(one, other));
    if sorting.is_reversed {
        shown.reverse();
    }
    shown
}

/// Whether any displayed field of `member` contains the lower-case text `wanted`.
fn matches(member: &Member, services: &Services, wanted: &str) -> bool {
    let contains = |text: &str| text.to_lowercase().contains(wanted);
    wanted.is_empty()
        || contains(&member.name)
        || contains(member.display_name())
        || (member.maintenance.is_some() && contains("maintenance"))
        || contains(&member.status)
        || services.critical_on(&member.name).any(contains)
        || member
            .address
            .is_some_and(|address| contains(&address.to_string()))
        || member
            .services
            .iter()
            .any(|service| contains(&service.name))
        || member
            .tags
            .iter()
            .any(|(key, value)| contains(&format!("{key}={value}")))
}

#[cfg(test)]
mod tests {
    use super::super::model::tests::member;
    use super::*;

    fn names(shown: &[&Member]) -> Vec<String> {
        shown.iter().map(|member| member.name.to_string()).collect()
    }

    fn some() -> Vec<Member> {
        let mut all = ["alive", "left", "suspect", "dead", "alive"]
            .iter()
            .zip(1..)
            .map(|(status, n)| member(&format!("n{n}"), status))
            .collect::<Vec<_>>();
        all[0].phi = 0.5;
        all[3].phi = 12.0;
        all[4].rtt_ms = Some(3.0);
        all[1].tags.0.to_mut().insert("zone".into(), "East".into());
        all
    }

    #[test]
    fn unhealthy_members_sort_first_and_orders_reverse() {
        let all = some();
        let by = |order, is_reversed| {
            names(&shown(
                &all,
                &Services::default(),
                "",
                Sorting { order, is_reversed },
            ))
        };
        assert_eq!(by(Order::Status, false), ["n3", "n4", "n1", "n5", "n2"]);
        assert_eq!(by(Order::Name, true), ["n5", "n4", "n3", "n2", "n1"]);
        assert_eq!(by(Order::Phi, false)[..2], ["n4", "n1"]);
        assert_eq!(by(Order::Rtt, false)[0], "n5");
        for order in Order::value_variants() {
            let mut turned = by(*order, true);
            turned.reverse();
            assert_eq!(turned, by(*order, false), "{order:?}");
        }
    }

    #[test]
    fn the_filter_searches_all_fields() {
        let all = some();
        let left = |filter| {
            names(&shown(
                &all,
                &Services::default(),
                filter,
                Sorting::by(Order::Name),
            ))
        };
        assert_eq!(left("DEAD"), ["n4"]);
        assert_eq!(left("zone=east"), ["n2"]);
        assert_eq!(left("127.0.0.1"), ["n1", "n2", "n3", "n4", "n5"]);
        assert_eq!(left("web"), ["n1", "n2", "n3", "n4", "n5"]);
        assert_eq!(left("nothing"), [""; 0]);
    }
}
