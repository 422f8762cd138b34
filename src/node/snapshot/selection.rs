//! Filters members by tag and service.

use std::num::NonZeroUsize;

use super::{MemberView, Readiness, Snapshot};
use crate::member::metadata::tags;
use crate::member::ring::{Ring, RingMember, WEIGHT_TAG, ZONE_TAG, weight_of};
use crate::member::{
    Attribute, Nearby, NodeName, Service, ServiceInstance, ServiceSet, Site, Status, TagMap, Tags,
    serves,
};

/// A member filter. All its conditions must hold; an empty filter matches every member.
///
/// ```
/// use rumord::node::Selection;
///
/// let web_in_a = Selection::all().with_service("web").with_tag("zone", "a");
/// ```
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Selection {
    pub(crate) tags: Vec<(String, String)>,
    service: Option<String>,
    instance_tags: Vec<String>,
    instance_meta: Vec<(String, String)>,
    pub(super) keep_suspects: bool,
    pub(crate) nearby: Option<Nearby>,
    /// Whether instances without a socket address are left out.
    pub(super) needs_address: bool,
}

impl Selection {
    /// Matches every member.
    #[must_use]
    pub fn all() -> Self {
        Self::default()
    }

    /// Requires the member tag `key` to equal `value`. For the tags of a service instance, use
    /// [`with_instance_tag`](Self::with_instance_tag).
    #[must_use]
    pub fn with_tag(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
        self.tags.push((key.into(), value.into()));
        self
    }

    /// Requires an instance of this service, ignoring case, that has no critical check.
    /// Replaces an earlier service condition.
    #[must_use]
    pub fn with_service(mut self, name: impl Into<String>) -> Self {
        self.service = Some(name.into());
        self
    }

    /// Requires the instance of the [selected service](Self::with_service) to have `tag`, ignoring case.
    /// `v=2` matches that whole tag, and `v` also matches `v` with any value. Without a service, nothing matches.
    #[must_use]
    pub fn with_instance_tag(mut self, tag: impl Into<String>) -> Self {
        self.instance_tags.push(tag.into());
        self
    }

    /// Requires the metadata entry `key` of the [selected service](Self::with_service)'s instance to equal
    /// `value`. Without a service, nothing matches.
    #[must_use]
    pub fn with_instance_meta(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
        self.instance_meta.push((key.into(), value.into()));
        self
    }

    /// Makes lists of instances treat suspect members as alive. By default their instances
    /// are used only if there are no others.
    #[must_use]
    pub fn keeping_suspects(mut self) -> Self {
        self.keep_suspects = true;
        self
    }

    /// Limits lists of instances to this node's zone. If no instance there receives traffic, they use its region,
    /// and otherwise the whole cluster. The member tags `zone` and `region` say where a member is. A client that
    /// follows an agent's API uses the tags of that agent.
    ///
    /// This applies after all other conditions. It affects neither rings nor lists of members.
    #[must_use]
    pub fn nearby(self) -> Self {
        self.nearby_at_least(1)
    }

    /// Like [`nearby`](Self::nearby), but uses a zone or a region alone only if it has `count`
    /// instances, so that one survivor does not get all of its load. A `count` of 0 is taken as 1.
    #[must_use]
    pub fn nearby_at_least(mut self, count: usize) -> Self {
        self.nearby =
            Some(NonZeroUsize::new(count).map_or(Nearby::ANY, |minimum| Nearby { minimum }));
        self
    }

    /// Leaves out the instances that a balancer cannot use, so that they do not count as nearby.
    #[cfg(feature = "tower")]
    pub(crate) fn for_endpoints(mut self) -> Self {
        self.needs_address = true;
        self
    }

    /// The required service.
    #[must_use]
    pub fn service(&self) -> Option<&str> {
        self.service.as_deref()
    }

    /// Whether `member` fulfils every condition, whatever its status.
    #[must_use]
    pub fn matches(&self, member: &MemberView) -> bool {
        match member.metadata.as_deref() {
            Some(metadata) => self.fits(&metadata.tags, &metadata.services),
            None => self.fits(&Tags::new(), &[]),
        }
    }

    /// Whether a member of these tags and services fulfils every condition.
    #[must_use]
    pub fn fits(&self, tags: &impl TagMap, services: &[Service]) -> bool {
        if !self.has_tags(tags) {
            return false;
        }
        if self.instance_tags.is_empty() && self.instance_meta.is_empty() {
            return self
                .service()
                .is_none_or(|name| serves(tags, services, name));
        }
        self.first_instance(&ServiceSet::decode(tags, services))
            .is_some()
    }

    /// Whether `instance` has the required tags and metadata.
    pub(crate) fn accepts(&self, instance: &ServiceInstance) -> bool {
        let has_tag = |wanted: &String| {
            instance
                .tags
                .iter()
                .any(|tag| tags::matches_instance_tag(tag, wanted))
        };
        let has_meta = |(key, value): &(String, String)| instance.meta.get(key) == Some(value);
        self.instance_tags.iter().all(has_tag) && self.instance_meta.iter().all(has_meta)
    }

    /// The first instance of the selected service that has no critical check and fulfils the conditions on instances.
    fn first_instance<'a>(&'a self, set: &'a ServiceSet) -> Option<&'a ServiceInstance> {
        set.serving(self.service()?)
            .find(|instance| self.accepts(instance))
    }

    pub(super) fn has_tags(&self, tags: &impl TagMap) -> bool {
        self.tags
            .iter()
            .all(|(key, value)| tags::get(tags, key) == Some(value))
    }

    /// A member's ring entry. The weight comes from its first usable instance of the selected service, or else from
    /// the member's tags. The zone always comes from the member's tags.
    #[must_use]
    pub fn place(&self, name: &NodeName, tags: &impl TagMap, services: &[Service]) -> RingMember {
        let set = self.service().map(|_| ServiceSet::decode(tags, services));
        let instance = set.as_ref().and_then(|set| self.first_instance(set));
        Self::place_instance(name, tags, instance)
    }

    /// The ring entry of a member whose first usable instance is `instance`.
    pub(crate) fn place_instance(
        name: &NodeName,
        tags: &impl TagMap,
        instance: Option<&ServiceInstance>,
    ) -> RingMember {
        let instance_tag = instance.and_then(|instance| instance.tag(WEIGHT_TAG));
        RingMember {
            name: name.clone(),
            zone: tags.value(ZONE_TAG).map(Into::into),
            // The instance's weight tag wins, then its weight field, then the member's tag. The field defaults to
            // 1, so that value counts as not set.
            weight: match instance {
                Some(instance) if instance_tag.is_none() && instance.weight != 1 => {
                    instance.weight.into()
                }
                _ => weight_of(instance_tag.or_else(|| tags::get(tags, WEIGHT_TAG))),
            },
        }
    }
}

impl MemberView {
    /// The value of its tag `key`.
    #[must_use]
    pub fn tag(&self, key: &str) -> Option<&str> {
        self.metadata.as_deref()?.tag(key)
    }

    pub(crate) fn site(&self) -> Site<'_> {
        self.metadata
            .as_deref()
            .map(|metadata| Site::of(&metadata.tags))
            .unwrap_or_default()
    }

    /// The member's first instance of the service `name`, ignoring case, that has a port on the
    /// member's address and no critical check.
    #[must_use]
    pub fn service(&self, name: &str) -> Option<Service> {
        let summary = self.metadata.as_deref()?.service_summary();
        let is_named = |service: &&Service| service.name.as_str().eq_ignore_ascii_case(name);
        summary.iter().find(is_named).cloned()
    }

    /// The address of the member's first instance of the service `name` that has no critical check.
    /// It ignores the member's status and maintenance.
    #[must_use]
    pub fn service_address(&self, name: &str) -> Option<std::net::SocketAddr> {
        self.metadata
            .as_deref()?
            .service_set()
            .address(name, self.address?.ip())
    }

    /// Whether the member has an instance of the service `name` without a critical check.
    #[must_use]
    pub fn serves(&self, name: &str) -> bool {
        self.metadata
            .as_deref()
            .is_some_and(|metadata| serves(&metadata.tags, &metadata.services, name))
    }

    /// Whether the member is alive or suspect, or was declared dead only while this node was
    /// isolated.
    #[must_use]
    pub fn is_present(&self) -> bool {
        self.status.is_active() || self.isolated_verdict
    }

    /// Whether the member belongs on rings: it is present and has metadata.
    ///
    /// The exception is this node while it has the attribute `Unreachable`. Its peers cannot reach its address, list it
    /// as dead and give its keys to others, so it must not claim them although it lists itself as alive.
    pub(crate) fn owns_keys(&self) -> bool {
        self.metadata.as_deref().is_some_and(|metadata| {
            let is_unreachable = self.local && metadata.attribute(Attribute::Unreachable).is_some();
            self.is_present() && !is_unreachable
        })
    }
}

impl Snapshot {
    /// The alive members that match `selection`, sorted by name.
    pub fn alive<'a>(&'a self, selection: &'a Selection) -> impl Iterator<Item = &'a MemberView> {
        let members = self.members.iter();
        members.filter(|member| member.status == Status::Alive && selection.matches(member))
    }

    /// The hash ring of the members that match `selection`. Ready nodes with equal fingerprints
    /// have equal rings.
    ///
    /// The ring is empty until the node [lists its cluster](Self::is_complete), and once it has
    /// stopped without leaving. A member enters it with its metadata. A node owns nothing while its name
    /// is taken, or once it has left. [`view`](Self::view) tells whether the node is isolated.
    ///
    /// Suspects and members in maintenance keep their keys: suspicions are local, brief and mostly
    /// false, and a planned absence should move no data. An isolated node keeps all members in its
    /// ring, so that it does not claim every key. A node that stays dead for its peers, because they
    /// cannot reach its address, claims none. The tag `zone` spreads replicas and `weight` sets
    /// a member's share; see [`ring`](crate::member::ring).
    #[must_use]
    pub fn ring(&self, selection: &Selection) -> Ring {
        Ring::new(
            self.members
                .iter()
                .filter_map(|member| self.ring_member(member, selection)),
        )
    }

    /// Whether the table is fit to assign keys. A node that has not joined, or is `returning` (still looking for its
    /// peers, as after a restart), would claim all of them.
    pub(crate) fn knows_owners(&self) -> bool {
        matches!(self.node.readiness, Readiness::Ready | Readiness::Leaving) && !self.node.returning
    }

    /// The entry of `member` in the [ring](Self::ring), if it has one.
    pub(in crate::node) fn ring_member(
        &self,
        member: &MemberView,
        selection: &Selection,
    ) -> Option<RingMember> {
        let metadata = member.metadata.as_deref()?;
        (self.knows_owners() && member.owns_keys() && selection.matches(member))
            .then(|| selection.place(&member.name, &metadata.tags, &metadata.services))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::snapshot::tests::{empty, member};

    #[test]
    fn suspects_and_those_only_an_isolated_node_calls_dead_keep_their_keys() {
        let mut snapshot = empty();
        snapshot.members = vec![
            member("n1", Status::Alive),
            member("n2", Status::Suspect),
            member("n3", Status::Dead),
            member("n4", Status::Left),
            member("n5", Status::Dead),
        ];
        snapshot.members[4].isolated_verdict = true;
        let ring = snapshot.ring(&Selection::all());
        let mut names: Vec<&str> = ring.members().map(|member| member.name.as_str()).collect();
        names.sort_unstable();
        assert_eq!(names, ["n1", "n2", "n5"]);
        let alive = Selection::all();
        let alive: Vec<_> = snapshot.alive(&alive).collect();
        assert_eq!(alive.len(), 1);
    }

    #[test]
    fn a_selection_applies_all_conditions_and_reads_zone_and_weight() {
        let mut snapshot = empty();
        let mut labelled = member("n1", Status::Alive);
        let mut metadata = (**labelled.metadata.as_ref().expect("it says something")).clone();
        metadata.tags = [("zone", "a"), ("weight", "3")]
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .into_iter()
            .collect();
        let service = |name: &str, weight: Option<&str>| Service {
            name: name.parse().expect("valid"),
            port: 80,
            tags: weight
                .map(|weight| (WEIGHT_TAG.to_owned(), weight.to_owned()))
                .into_iter()
                .collect(),
        };
        metadata.services = vec![service("web", Some("7")), service("db", None)];
        labelled.metadata = Some(metadata.into());
        snapshot.members = vec![labelled, member("n2", Status::Alive)];
        let weight = |selection: &Selection| {
            let ring = snapshot.ring(selection);
            let members: Vec<RingMember> = ring.members().cloned().collect();
            members.first().map(|it| (it.zone.clone(), it.weight))
        };
        let in_a = Selection::all().with_tag("zone", "a");
        let zone = Some("a".to_owned());
        assert_eq!(weight(&in_a), Some((zone.clone(), 3)));
        assert_eq!(
            weight(&in_a.clone().with_service("WEB")),
            Some((zone.clone(), 7))
        );
        assert_eq!(weight(&in_a.clone().with_service("db")), Some((zone, 3)));
        assert_eq!(weight(&in_a.with_service("mail")), None);
        let found = snapshot.members[0].service_address("web");
        assert_eq!(found, Some(([127, 0, 0, 1], 80).into()));
    }

    #[test]
    fn a_members_service_is_derived_from_its_instances() {
        let web = |port| ServiceInstance::new("web", port).with_id(format!("web-{port}"));
        let set = ServiceSet::new(vec![web(80), web(81)], Vec::new());
        let metadata = crate::member::initial_metadata(&Tags::new(), &set).unwrap();
        let member = MemberView {
            metadata: Some(metadata.into()),
            ..member("n1", Status::Alive)
        };
        assert_eq!(member.service("WEB").map(|web| web.port), Some(80));
        assert_eq!(member.service("db"), None);
    }
}
