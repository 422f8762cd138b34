//! `GET /v1/services`: service instances and their checks.
//!
//! A lookup is a request for the instances that should receive traffic. When an agent loses most of its cluster, it
//! holds those members in *doubt*, because only their gossip may be blocked. A lookup that finds nothing better then
//! offers their instances as a *last resort*. `docs/reference/isolation.md` has the rules.
//!
//! A member's *link* is its own network connection, which is faulty if it loses packets or keeps dropping out. A *node
//! check* applies to all instances of its member. An instance can be tied to a lock, so that only the lock's holder
//! offers it; once the lock has a *later holder*, the earlier one's instance is stale.

use std::borrow::Cow;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use super::shared_with_followers;
use crate::member::Tags;

shared_with_followers! {
    #[derive(Serialize, Deserialize, Debug)]
    pub(crate) struct ServiceInstances<'a> {
        /// The index of the member table. Pass it as `index` to wait for a change.
        pub(crate) index: u64,
        /// False while this node may not know the whole cluster, or if its own leave has removed the last
        /// healthy instance of a selected service.
        pub(crate) complete: bool,
        /// The members whose instances are up to date although `complete` is false. Present only then, and only
        /// with `details`.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        #[schema(nullable = false)]
        pub(crate) known_members: Option<Vec<String>>,
        /// Sorted by service, member and ID, except that a service's instances behind a faulty link come last.
        pub(crate) instances: Vec<ServiceInstance<'a>>,
    }

    /// One instance of a service.
    #[derive(Serialize, Deserialize, Debug)]
    pub(crate) struct ServiceInstance<'a> {
        pub(crate) service: Cow<'a, str>,
        pub(crate) id: Cow<'a, str>,
        pub(crate) member: Cow<'a, str>,
        /// An IP address or host name. Consul's definitions may have any other text.
        pub(crate) address: String,
        /// 0 if the service has no port.
        pub(crate) port: u16,
        /// The weight for load balancing. It is the warning weight while a check warns.
        pub(crate) weight: u16,
        #[schema(value_type = Vec<String>)]
        pub(crate) tags: Cow<'a, [String]>,
        #[schema(value_type = super::schema::Tags)]
        pub(crate) meta: Cow<'a, Tags>,
        /// The worst state of the checks and the member.
        #[schema(value_type = crate::member::Health)]
        pub(crate) health: Cow<'static, str>,
        /// The cause of a state other than passing.
        pub(crate) reason: String,
        /// The operator's note, if a drain is the reason. It may be empty.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        #[schema(nullable = false)]
        pub(crate) drain_note: Option<String>,
        /// Whether discovery sends traffic to the instance, judging by its health. This ignores `avoided`.
        /// It is false for an instance that the agent's own leave has withdrawn, or whose lock has a later holder.
        pub(crate) routable: bool,
        /// Present if the instance was last known to be healthy, and can be offered for lack of others. The
        /// value is `unreachable` if this node has lost its member together with most of the cluster and
        /// no connection has ruled it out, or `leaving` if its member is this node during its leave, or a
        /// peer that leaves with it.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        #[schema(nullable = false)]
        pub(crate) doubt: Option<Cow<'static, str>>,
        /// Present if the instance counts as failed, and this node's lookups offer it all the same.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub(crate) last_resort: bool,
        /// Present if the member has found its own link faulty: `loss` or `outages`. Other values may occur.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        #[schema(nullable = false)]
        pub(crate) link_fault: Option<Cow<'a, str>>,
        /// Present if this node's lookups of the whole service leave the instance out because of `link_fault`.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub(crate) avoided: bool,
        /// Whether an operator has disabled the instance, or put its member into maintenance. Its health is
        /// then critical.
        pub(crate) drained: bool,
        /// Higher for instances that need more attention: passing, drained, warning, failing. Only the order
        /// is stable.
        pub(crate) rank: u8,
        /// The instance's checks, then its member's node checks.
        pub(crate) checks: Vec<CheckState<'a>>,
        /// Present only with `details`.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        #[schema(nullable = false)]
        pub(crate) details: Option<InstanceDetails>,
    }

    /// The facts that a client needs in order to select instances itself.
    #[derive(Serialize, Deserialize, Debug)]
    pub(crate) struct InstanceDetails {
        #[schema(value_type = String)]
        pub(crate) member_ip: IpAddr,
        /// The member's generation.
        pub(crate) generation: u64,
        /// Whether the member is in this node's zone.
        pub(crate) same_zone: bool,
        /// Whether the member is in this node's zone or region.
        pub(crate) same_region: bool,
        pub(crate) passing_weight: u16,
        pub(crate) warning_weight: u16,
        /// Whether the instance is critical only because this node is isolated.
        pub(crate) hidden_by_isolation: bool,
        /// Present if the member's link is faulty, and this node's is not.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub(crate) prefer_others: bool,
        /// Present if, in addition, the member lets lookups leave out the instances that others can replace.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub(crate) may_omit: bool,
    }

    /// The state of a health check.
    #[derive(Serialize, Deserialize, Debug)]
    pub(crate) struct CheckState<'a> {
        pub(crate) id: Cow<'a, str>,
        pub(crate) name: Cow<'a, str>,
        /// The ID of the instance, or null for a node check.
        #[schema(required)]
        pub(crate) instance: Option<Cow<'a, str>>,
        pub(crate) kind: Cow<'a, str>,
        #[schema(value_type = crate::member::Health)]
        pub(crate) status: Cow<'static, str>,
        pub(crate) output: Cow<'a, str>,
        pub(crate) notes: Cow<'a, str>,
    }
}

impl CheckState<'_> {
    /// The `output` of a TTL check that has not been renewed in time. A program that registers itself
    /// through the library recognises the expiry by this text.
    pub(crate) const TTL_EXPIRED: &'static str = "TTL expired";
    /// The start of the `id` of such a program's TTL check.
    pub(crate) const PROGRAM_PREFIX: &'static str = "application:";
}

impl ServiceInstance<'_> {
    /// The `doubt` of an instance that its agent's own leave has withdrawn.
    pub(crate) const LEAVING: &'static str = "leaving";
    /// The `doubt` of an instance whose member is missing, like most of the cluster.
    pub(crate) const UNREACHABLE: &'static str = "unreachable";
}

/// Describes a drain for people.
pub(crate) fn describe_drain(note: &str) -> String {
    match note {
        "" => "drained".into(),
        _ => format!("drained: {note}"),
    }
}
