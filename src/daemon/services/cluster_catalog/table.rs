//! The service instances in a snapshot, and their health.
//!
//! The native routes, Prometheus discovery, the Consul routes and DNS all read them here, so they
//! agree.
//!
//! An instance's *tier* is the confidence that it is running, and a lookup offers the best tier that a service has. A
//! member is in *doubt* if it was lost together with most of the cluster. Its instances are then a last resort, unless
//! connections to them fail.
//!
//! When this agent leaves, its instances and those of peers that leave meanwhile are *withdrawn*. The agent's clients
//! keep its last answer while it is away, so that answer should not be empty. The agent therefore still offers a
//! withdrawn instance if no alive member has another of the service.
//!
//! Consul's catalog and `health/state` routes keep such an instance. `health/service` without `passing` also keeps it
//! if all other instances have a warning, because some clients drop those. The member table and the hash ring make no
//! exception, and show the leave.

use std::collections::BTreeSet;
use std::net::IpAddr;

use super::directory::postings::Property;
use super::directory::{Directory, Providers, Row};
use super::{View, address};
use crate::discovery;
use crate::discovery::{Candidate, Decision, Doubt, Knowledge, Policy, Reason, Tier, Verdict};
use crate::member::{
    Availability, Check, Distance, Health, IndexedInstance, InstanceRef, Lease, MarkEffect,
    NameHash, Status,
};
use crate::node::MemberView;

/// The instances on the members that have not left, by service.
#[derive(Clone, Copy)]
pub(crate) struct ServiceTable<'a> {
    members: &'a [MemberView],
    /// Built from `members`.
    directory: &'a Directory,
    /// The members that run each service: those of the directory, unless the table is [narrowed](Self::narrowed).
    providers: &'a Providers,
}

/// A member that has not left, and whose address is known.
#[derive(Clone, Copy)]
pub(crate) struct Host<'a> {
    pub(crate) member: &'a MemberView,
    pub(crate) ip: IpAddr,
    /// The status for discovery. A suspect member counts as alive if the settings keep suspects. The copy in an
    /// [`Instance`] says dead if the member is in doubt and connections to that instance fail.
    pub(crate) status: Status,
    /// The tier of its healthy instances, or of the [`Instance`] that holds it.
    pub(crate) tier: Option<Tier>,
    pub(super) row: &'a Row,
    position: usize,
}

/// One service instance on one member.
#[derive(Clone, Copy)]
pub(crate) struct Instance<'a> {
    pub(crate) host: Host<'a>,
    pub(crate) indexed: IndexedInstance<'a>,
}

/// Identifies an instance within one table.
pub(crate) type InstanceKey = (NameHash, usize);

/// The urgency of an instance's state. Every list and summary puts the highest first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Rank {
    Passing,
    /// An operator has taken the instance or its member out of service.
    Drained,
    Warning,
    Failing,
}

impl<'a> ServiceTable<'a> {
    pub(crate) fn of(view: &'a View) -> Self {
        Self::new(&view.snapshot.members, &view.directory)
    }

    pub(super) fn new(members: &'a [MemberView], directory: &'a Directory) -> Self {
        ServiceTable {
            members,
            directory,
            providers: &directory.providers,
        }
    }

    /// The table in which lookups by service name find only these `providers`, and the withdrawn instances. A filtered
    /// request thus skips the other members. `None` changes nothing.
    pub(crate) fn narrowed(self, providers: Option<&'a Providers>) -> Self {
        ServiceTable {
            providers: providers.unwrap_or(self.providers),
            ..self
        }
    }

    /// Whether this node knows enough to say that something does not exist. Otherwise an empty result must become an
    /// error.
    pub(crate) fn may_deny(self) -> bool {
        !self.directory.is_partial
    }

    /// Decides which of the `candidates` of one service a lookup offers. Apply all filters first.
    pub(crate) fn decide(
        self,
        candidates: impl IntoIterator<Item = Instance<'a>>,
        policy: Policy,
    ) -> Decision<Instance<'a>> {
        let knowledge = if self.may_deny() {
            Knowledge::Complete
        } else {
            Knowledge::Partial
        };
        discovery::decide(candidates, knowledge, policy)
    }

    /// The part of the table that this node's own leave removes, once that has begun.
    ///
    /// No result may be empty only for lack of this part. Local clients keep their last
    /// result while the agent is away, and the instances may well keep running.
    pub(crate) fn withdrawn(self) -> Option<Self> {
        let withdrawn = self.directory.withdrawn.as_deref()?;
        Some(Self::new(&withdrawn.members, &withdrawn.directory))
    }

    /// The instances of the service `name`, and the healthy ones that this node's leave has withdrawn.
    pub(crate) fn candidates(self, name: &str) -> impl Iterator<Item = Instance<'a>> + use<'a> {
        let withdrawn = self.withdrawn().map(|table| table.instances(name));
        let is_leaving = withdrawn.is_some();
        // During a leave, this node's own instances come from the withdrawn table, and must not appear twice.
        let listed = self
            .instances(name)
            .filter(move |instance| !(is_leaving && instance.host.member.local));
        listed.chain(withdrawn.into_iter().flatten().filter(Instance::is_usable))
    }

    /// The lower-case names of the services that may have [`candidates`](Self::candidates).
    pub(crate) fn candidate_names(self) -> BTreeSet<&'a str> {
        self.names()
            .chain(self.withdrawn().into_iter().flat_map(Self::names))
            .collect()
    }

    /// The withdrawn instances that are still offered, because their services have no other `wanted` ones.
    pub(crate) fn last_withdrawn(
        self,
        wanted: impl Fn(&Instance<'a>) -> bool,
    ) -> Vec<Instance<'a>> {
        let names = self.withdrawn().into_iter().flat_map(Self::names);
        names
            .flat_map(|name| {
                self.decide(self.candidates(name).filter(&wanted), Policy::default())
                    .into_offered()
            })
            .filter(Instance::is_withdrawn)
            .collect()
    }

    fn host_at(self, position: usize) -> Option<Host<'a>> {
        count_read();
        let member = &self.members[position];
        let row = &self.directory.rows[position];
        Some(Host {
            member,
            ip: member.address?.ip().to_canonical(),
            status: Some(row.availability.status).filter(|&status| status != Status::Left)?,
            tier: row.availability.tier,
            row,
            position,
        })
    }

    /// All hosts, in table order.
    pub(crate) fn hosts(self) -> impl Iterator<Item = Host<'a>> {
        (0..self.members.len()).filter_map(move |position| self.host_at(position))
    }

    /// The hosts with these `names`, in table order.
    pub(crate) fn hosts_named(self, names: impl IntoIterator<Item = NameHash>) -> Vec<Host<'a>> {
        let hosts = names.into_iter().filter_map(|name| self.host_named(name));
        let mut hosts = Vec::from_iter(hosts);
        hosts.sort_by_key(|host| host.position);
        hosts
    }

    pub(super) fn host_named(self, name: NameHash) -> Option<Host<'a>> {
        self.host_at(*self.directory.positions.get(&name)?)
    }

    /// The hosts with `property`, in table order. The index records hosts only for addresses and for `Unhealthy`.
    pub(crate) fn hosts_with(
        self,
        property: Property<'_>,
    ) -> impl Iterator<Item = Host<'a>> + use<'a> {
        let names = self.directory.postings.find(property);
        names.filter_map(move |name| self.host_named(name?.hash()))
    }

    /// Whether `property` applies to any host or instance.
    pub(crate) fn contains(self, property: Property<'_>) -> bool {
        self.directory.postings.contains(property)
    }

    /// The first instance with the address `ip`, unless that is its host's.
    pub(crate) fn instance_at(self, ip: IpAddr) -> Option<Instance<'a>> {
        self.hosts_with(Property::InstanceAddress(ip))
            .find_map(|host| Some(host.instance(host.row.instance_at(ip)?)))
    }

    /// The lower-case form of the service's `name`, and the hosts that run it in table order.
    pub(crate) fn providers(
        self,
        name: &str,
    ) -> (&'a str, impl Iterator<Item = Host<'a>> + use<'a>) {
        let found = self.providers.get_key_value(&name.to_ascii_lowercase());
        let name = found.map_or("", |(name, _)| name.as_str());
        let positions = found.into_iter().flat_map(|(_, positions)| positions);
        let hosts = positions.filter_map(move |&position| self.host_at(position));
        (name, hosts)
    }

    /// The instances of the service `name`, ignoring case, in table order.
    pub(crate) fn instances(self, name: &str) -> impl Iterator<Item = Instance<'a>> + use<'a> {
        let (name, hosts) = self.providers(name);
        hosts.flat_map(move |host| {
            host.row
                .services
                .named(name)
                .map(move |indexed| host.instance(indexed))
        })
    }

    /// All instances, in table order. This is much faster than a lookup of each service.
    pub(crate) fn all_instances(self) -> impl Iterator<Item = Instance<'a>> {
        self.hosts().flat_map(Host::instances)
    }

    /// The lower-case names of all services, sorted.
    pub(crate) fn names(self) -> impl Iterator<Item = &'a str> {
        self.providers.keys().map(String::as_str)
    }
}

/// The argument for `narrowed` that limits a table to `hosts`, which are in table order. Given a `service`, it lists
/// all of them under that name. Otherwise it lists each under the services that it runs.
pub(crate) fn providers_among<'a>(
    hosts: impl IntoIterator<Item = Host<'a>>,
    service: Option<&str>,
) -> Providers {
    let mut providers = Providers::new();
    let mut add = |name: &str, host: Host<'_>| {
        let positions = providers.entry(name.to_ascii_lowercase()).or_default();
        if positions.last() != Some(&host.position) {
            positions.push(host.position);
        }
    };

    for host in hosts {
        match service {
            Some(name) => add(name, host),
            None => host
                .instances()
                .for_each(|instance| add(instance.indexed.name(), host)),
        }
    }
    providers
}

#[cfg(test)]
thread_local! {
    /// The number of hosts and instances that this thread has read.
    pub(crate) static READS: std::cell::Cell<usize> = const { std::cell::Cell::new(0) };
}

fn count_read() {
    #[cfg(test)]
    READS.set(READS.get() + 1);
}

/// The instances that monitoring counts as healthy, out of the `candidates` of one service: the available ones, or
/// else those on suspect members.
pub(crate) fn routable<'a>(
    candidates: impl IntoIterator<Item = Instance<'a>>,
) -> Vec<Instance<'a>> {
    Availability::select(
        candidates
            .into_iter()
            .map(|instance| (instance.availability(), instance)),
    )
}

/// Removes the withdrawn instances from the `candidates` of one service, if a healthy instance on an alive member
/// replaces them.
pub(crate) fn drop_replaced(candidates: &mut Vec<Instance<'_>>) {
    if candidates
        .iter()
        .any(|instance| instance.tier() == Some(Tier::Confirmed))
    {
        candidates.retain(|instance| !instance.is_withdrawn());
    }
}

impl<'a> Host<'a> {
    pub(crate) fn doubt(self) -> Option<&'a Doubt> {
        self.row.availability.doubt.as_ref()
    }

    /// The health of the member itself, without its checks.
    pub(crate) fn health(self) -> Health {
        match Availability::of(self.status, self.is_in_maintenance(), Health::Passing) {
            Availability::Available => Health::Passing,
            Availability::Fallback => Health::Warning,
            Availability::Unavailable => Health::Critical,
        }
    }

    /// Whether the member is in a maintenance window.
    pub(crate) fn is_in_maintenance(self) -> bool {
        self.member.maintenance_until.is_some()
    }

    /// The node checks, which apply to all of its instances.
    pub(crate) fn checks(self) -> &'a [Check] {
        self.row.services.node_checks()
    }

    /// Its instances, sorted by ID.
    pub(crate) fn instances(self) -> impl Iterator<Item = Instance<'a>> {
        self.instances_where(|_| true)
    }

    /// The instances that `keeps` selects.
    pub(crate) fn instances_where(
        self,
        keeps: impl Fn(&IndexedInstance<'a>) -> bool,
    ) -> impl Iterator<Item = Instance<'a>> {
        let kept = self.row.services.instances().filter(keeps);
        kept.map(move |indexed| self.instance(indexed))
    }

    fn instance(mut self, indexed: IndexedInstance<'a>) -> Instance<'a> {
        count_read();
        if let Some(doubt) = self.doubt()
            && doubt.rules_out(indexed.socket_address(self.ip))
        {
            self.status = Status::Dead;
            // If this node has lost all of its peers, its own network may be down, and the failed connections prove
            // nothing. The instance then keeps the lowest tier instead of none.
            self.tier = doubt.is_hidden.then_some(Tier::Hidden);
        }
        Instance {
            host: self,
            indexed,
        }
    }
}

impl Candidate for Instance<'_> {
    fn member_tier(&self) -> Option<Tier> {
        self.host.tier
    }

    fn check_health(&self) -> Health {
        self.indexed.health()
    }

    fn weight(&self) -> u16 {
        match self.check_health() {
            Health::Warning => self.service().warning_weight,
            Health::Passing | Health::Critical => self.service().weight,
        }
    }

    fn distance(&self) -> Distance {
        self.host.row.distance
    }

    fn mark(&self) -> Option<MarkEffect> {
        self.host.row.availability.mark
    }

    fn tags(&self) -> BTreeSet<&str> {
        self.service().tags().collect()
    }

    fn meta(&self) -> Vec<&str> {
        self.service().meta().collect()
    }

    fn ip(&self) -> Option<IpAddr> {
        self.indexed.ip(self.host.ip)
    }

    fn lease(&self) -> Option<Lease<'_>> {
        self.indexed.lease()
    }
}

impl<'a> Instance<'a> {
    /// The reason of an instance that was offered under a lock, once a later holder offers its own.
    pub(crate) const SUPERSEDED: &'static str = "its lock has passed to a later holder";

    pub(crate) fn key(&self) -> InstanceKey {
        (self.host.member.name.hash(), self.indexed.position)
    }

    /// Reads the definition and the checks in place.
    pub(crate) fn service(&self) -> InstanceRef<'a> {
        self.indexed.get()
    }

    /// The worst of [`check_health`](Candidate::check_health) and the member's health.
    pub(crate) fn health(&self) -> Health {
        self.check_health().max(self.host.health())
    }

    pub(crate) fn rank(&self) -> Rank {
        let services = &self.host.row.services;
        match self.health() {
            Health::Passing => Rank::Passing,
            Health::Warning => Rank::Warning,
            _ if self.host.is_in_maintenance() || services.is_drained(self.indexed) => {
                Rank::Drained
            }
            Health::Critical => Rank::Failing,
        }
    }

    /// The cause of a state other than passing, given the instance's `verdict` in a lookup.
    pub(crate) fn reason(&self, verdict: Verdict) -> String {
        match self.host.status {
            _ if self.is_decided_by_check() => self.indexed.reason(),
            _ if self.host.is_in_maintenance() => "the member is in maintenance".into(),
            _ if verdict == Verdict::Withheld(Reason::Superseded) => Self::SUPERSEDED.into(),
            Status::Alive => String::new(),
            Status::Dead if verdict == Verdict::LastResort => {
                format!(
                    "the member is dead; offered as a last resort, {}",
                    self.evidence()
                )
            }
            // The member table does not say dead yet. `Host::instance` has, because connections have failed.
            Status::Dead if self.host.member.status.is_active() => {
                "the member is missing, and the address accepts no connection".into()
            }
            status => format!("the member is {}", status.as_str()),
        }
    }

    /// The operator's note, if a drain is the [`reason`](Self::reason).
    pub(crate) fn drain_note(&self) -> Option<String> {
        self.is_decided_by_check()
            .then(|| self.indexed.drain_note())?
    }

    /// Whether its checks are in a worse state than its member.
    fn is_decided_by_check(&self) -> bool {
        self.check_health() > self.host.health()
    }

    /// The reason why a last resort may be running.
    fn evidence(&self) -> &'static str {
        match self.indexed.socket_address(self.host.ip) {
            Some(_) => "because most members are unreachable but it accepts connections",
            None => "because most members are unreachable and its address cannot be tried",
        }
    }

    /// Whether this node's isolation keeps it from knowing the instance's health.
    pub(crate) fn is_out_of_sight(&self) -> bool {
        self.host.member.isolated_verdict || self.host.tier == Some(Tier::Hidden)
    }

    /// Whether the instance is unhealthy only because this node is isolated and cannot reach it.
    pub(crate) fn is_hidden_by_isolation(&self) -> bool {
        self.is_out_of_sight()
            && !self.host.is_in_maintenance()
            && self.check_health() != Health::Critical
    }

    /// Whether the instance can receive traffic, if only for lack of others.
    pub(crate) fn is_usable(&self) -> bool {
        self.availability() != Availability::Unavailable
    }

    pub(crate) fn is_withdrawn(&self) -> bool {
        self.host.tier == Some(Tier::Withdrawn)
    }

    pub(crate) fn availability(&self) -> Availability {
        Availability::of(
            self.host.status,
            self.host.is_in_maintenance(),
            self.check_health(),
        )
    }

    /// The address with which the instance was registered, or else its member's IP address.
    pub(crate) fn address(&self) -> String {
        let own = address::of(self.service()).map(str::to_owned);
        own.unwrap_or_else(|| self.host.ip.to_string())
    }
}
