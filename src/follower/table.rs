//! The member table as reported by an agent.
//!
//! An agent that has lost contact with all other members is *isolated*. It lists them as dead, although the fault may
//! be in its own network.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use super::AgentError;
use crate::api;
use crate::discovery::{Doubt, MemberCondition};
use crate::member::ring::Ring;
use crate::member::{Attribute, Generation, NodeName, Service, ServiceSet, Status, Tags};
use crate::node::{DiscoveredInstance, KnownInstance, Provider, Selection, serving};

/// A snapshot of one agent's member table.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct View {
    /// The cluster's name; empty before the first agent has answered.
    pub cluster: String,
    /// The agent's member name.
    pub agent: Option<NodeName>,
    /// The agent's HTTP address.
    pub source: String,
    /// The agent's change index. Indexes of different agents are not comparable.
    pub index: u64,
    /// Equal on two agents exactly when their tables are equal (suspect counted as alive).
    pub fingerprint: u64,
    /// All listed members, sorted by name.
    pub members: Vec<FollowedMember>,
    /// The members that the agent has lost together with most of the cluster, and that may still be running. Each has
    /// the addresses of its instances to which the agent could not connect.
    doubts: BTreeMap<String, Doubt>,
}

/// One member.
#[derive(Clone, Debug, PartialEq)]
pub struct FollowedMember {
    /// The member's name, which is unique in its cluster.
    pub name: NodeName,
    /// Gossip address, when the agent knows it.
    pub address: Option<SocketAddr>,
    /// Status in the agent's view.
    pub status: Status,
    /// The member's generation, which increases with each restart.
    pub generation: Generation,
    /// The member's tags, and the [attributes](Attribute) that describe its instances and its connectivity.
    pub tags: Tags,
    /// At most one usable instance per service, sorted by name.
    pub services: Vec<Service>,
    /// Whether the member is in maintenance.
    pub in_maintenance: bool,
    /// Whether the member is shown as dead only because the agent is isolated from all other members.
    pub isolated_verdict: bool,
}

impl FollowedMember {
    /// The address of the member's first instance of the service `name` that has no critical check.
    #[must_use]
    pub fn service_address(&self, name: &str) -> Option<SocketAddr> {
        self.service_set().address(name, self.address?.ip())
    }

    /// Decodes all of the member's service instances and checks.
    #[must_use]
    #[doc(hidden)]
    pub fn service_set(&self) -> ServiceSet {
        ServiceSet::decode(&self.tags, &self.services)
    }

    /// The member's state by its status alone, without regard to whether it may have been lost in a network failure.
    fn state(&self) -> MemberCondition<'_> {
        MemberCondition {
            status: self.status,
            in_maintenance: self.in_maintenance,
            doubt: None,
            is_hidden: false,
        }
    }
}

impl View {
    /// The member of this name, ignoring case.
    #[must_use]
    pub fn member(&self, name: &str) -> Option<&FollowedMember> {
        let mut members = self.members.iter();
        members.find(|member| member.name.as_str().eq_ignore_ascii_case(name))
    }

    /// The alive members that match `selection`, sorted by name.
    pub fn alive<'a>(
        &'a self,
        selection: &'a Selection,
    ) -> impl Iterator<Item = &'a FollowedMember> {
        let members = self.members.iter();
        members.filter(|member| {
            member.status == Status::Alive && selection.fits(&member.tags, &member.services)
        })
    }

    /// The hash ring of the selected members. All nodes with the same fingerprint compute the same
    /// owners. See [`Snapshot::ring`](crate::node::Snapshot::ring).
    #[must_use]
    pub fn ring(&self, selection: &Selection) -> Ring {
        let present = |member: &&FollowedMember| {
            // An agent that its peers cannot reach is dead to them, so it must not own keys in its own view either.
            // Only the agent's own row can have this attribute.
            let is_unreachable = member.tags.contains_key(Attribute::Unreachable.key());
            // An isolated agent keeps its peers in the ring, so that it does not claim every key.
            (member.status.is_active() || member.isolated_verdict) && !is_unreachable
        };
        // A member without an address has not sent its tags yet, so its zone and weight are unknown.
        let selected = self
            .members
            .iter()
            .filter(|member| present(member) && member.address.is_some());
        let selected = selected.filter(|member| selection.fits(&member.tags, &member.services));
        Ring::new(
            selected.map(|member| selection.place(&member.name, &member.tags, &member.services)),
        )
    }

    pub(super) fn is_of_an_isolated_agent(&self) -> bool {
        self.members.iter().any(|member| member.isolated_verdict)
    }

    /// The instances of the selected service that should receive traffic. See
    /// [`Snapshot::instances`](crate::node::Snapshot::instances). A [nearby](Selection::nearby)
    /// selection starts from the zone of this view's agent.
    #[must_use]
    pub fn instances(&self, selection: &Selection) -> Vec<DiscoveredInstance> {
        selection.choose(self.candidates(selection, FollowedMember::state))
    }

    /// The instances that `selection` chooses from. `state` decides how likely a member's instances are to be running.
    fn candidates<'a>(
        &'a self,
        selection: &Selection,
        state: impl Fn(&'a FollowedMember) -> MemberCondition<'a>,
    ) -> Vec<KnownInstance> {
        let agent = self
            .agent
            .as_ref()
            .and_then(|name| self.member(name.as_str()));
        let providers = self.members.iter().filter_map(|member| {
            Some(Provider {
                name: &member.name,
                ip: member.address?.ip(),
                generation: member.generation,
                state: state(member),
                tags: &member.tags,
                serving: move |name: &str| serving(&member.service_set(), name),
            })
        });
        selection.candidates(agent.map(|agent| &agent.tags), providers)
    }
}

#[cfg(feature = "tower")]
impl View {
    /// Like [`instances`](Self::instances), but falls back on members that the agent has lost and that may still be
    /// running. The *hidden* ones, which it has lost through its own isolation, are the last resort.
    pub(super) fn offered<'a>(&'a self, selection: &Selection) -> Vec<DiscoveredInstance> {
        let is_isolated = self.is_of_an_isolated_agent();
        let state = |member: &'a FollowedMember| {
            let is_peer = self.agent.as_ref() != Some(&member.name);
            // An isolated agent has lost all of its peers at once, although it declares them dead one at a time.
            let awaits_verdict = is_isolated && is_peer && member.status.is_active();
            MemberCondition {
                doubt: self.doubts.get(member.name.as_str()),
                is_hidden: member.isolated_verdict || awaits_verdict,
                ..member.state()
            }
        };
        selection.choose(self.candidates(selection, state))
    }
}

/// Parses a response from the agent at `source`.
pub(super) fn read(body: &[u8], source: &str) -> Result<View, AgentError> {
    let received: api::Table<'_> =
        serde_json::from_slice(body).map_err(|error| AgentError::Table(error.to_string()))?;
    if received.incomplete {
        return Err(AgentError::Incomplete);
    }

    view(received, source).map_err(AgentError::Table)
}

fn view(mut received: api::Table<'_>, source: &str) -> Result<View, String> {
    let doubts = received.in_doubt.into_iter().map(|member| {
        let unreachable = received.unreachable_addresses.remove(&member);
        let unreachable_ports = received.unreachable_ports.remove(&member);
        let doubt = Doubt {
            unreachable: unreachable.unwrap_or_default(),
            unreachable_ports: unreachable_ports.unwrap_or_default(),
            ..Doubt::default()
        };
        (member, doubt)
    });
    let members = received.members.into_iter().map(member);
    Ok(View {
        cluster: received.cluster.into_owned(),
        agent: Some(name(&received.local)?),
        source: source.to_owned(),
        index: received.index,
        fingerprint: u64::from_str_radix(&received.fingerprint, 16)
            .map_err(|error| format!("fingerprint {:?}: {error}", received.fingerprint))?,
        members: members.collect::<Result<_, _>>()?,
        doubts: doubts.collect(),
    })
}

pub(super) fn name(text: &str) -> Result<NodeName, String> {
    text.parse()
        .map_err(|error| format!("name {text:?}: {error}"))
}

fn member(received: api::Member<'_>) -> Result<FollowedMember, String> {
    let mut statuses = Status::ALL.into_iter();
    let status = statuses.find(|status| status.as_str() == received.status);
    let services = received.services.into_iter().map(|service| {
        Ok(Service {
            name: name(&service.name)?,
            port: service.port,
            tags: service.tags.into_owned(),
        })
    });
    let attributes = received.attributes.into_iter();
    let mut tags = Tags::from(&*received.tags);
    tags.extend(attributes.map(|(key, value)| (key.into(), value.into())));
    Ok(FollowedMember {
        name: name(&received.name)?,
        address: received.address,
        status: status.ok_or_else(|| format!("status {:?} is unknown", received.status))?,
        generation: Generation(received.generation),
        tags,
        services: services.collect::<Result<_, String>>()?,
        in_maintenance: received.maintenance.is_some(),
        isolated_verdict: received.isolated_verdict,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const BODY: &str = r#"{"cluster": "c", "local": "n1", "index": 42, "new": [1],
        "fingerprint": "00009f86d081884c", "counts": {"alive": 1},
        "members": [{"name": "n1", "address": "127.0.0.1:7480", "status": "alive",
            "generation": 7, "phi": 0.5, "tags": {"zone": "a"}, "maintenance": null,
            "services": [{"name": "web", "port": 80, "tags": {"weight": "3"}}]},
          {"name": "n2", "address": null, "status": "dead", "generation": 7, "tags": {},
            "maintenance": {"until": "x", "reason": ""}, "services": [],
            "isolated_verdict": true}]}"#;

    #[test]
    fn an_unreachable_agent_is_not_on_its_own_ring() {
        let attributes = r#""attributes": {"_rumord.unreachable": ""}, "phi""#;
        for (body, size) in [(BODY.into(), 1), (BODY.replace(r#""phi""#, attributes), 0)] {
            let view = read(body.as_bytes(), "here").expect("a table");
            assert_eq!(view.ring(&Selection::all()).len(), size);
        }
    }

    #[test]
    fn unknown_fields_are_ignored() {
        let view = read(BODY.as_bytes(), "here").expect("a table");
        assert_eq!((view.index, view.fingerprint), (42, 0x9f86_d081_884c));
        let web = Selection::all().with_service("WEB").with_tag("zone", "a");
        let found: Vec<_> = view
            .alive(&web)
            .filter_map(|it| it.service_address("web"))
            .collect();
        assert_eq!(found, [([127, 0, 0, 1], 80).into()]);
        let ring = view.ring(&web);
        let place = ring.members().next().expect("n1");
        assert_eq!((place.zone.as_deref(), place.weight), (Some("a"), 3));
        assert!(view.is_of_an_isolated_agent());
        assert!(view.member("N2").is_some_and(|it| it.in_maintenance));
    }

    #[test]
    fn an_isolated_agent_keeps_a_member_in_the_ring_if_it_has_its_metadata() {
        for (address, members) in [("null", 1), ("\"127.0.0.2:7480\"", 2)] {
            let body = BODY.replace("\"address\": null", &format!("\"address\": {address}"));
            let view = read(body.as_bytes(), "here").expect("a table");
            assert_eq!(view.ring(&Selection::all()).len(), members);
        }
    }

    #[cfg(feature = "tower")]
    #[test]
    fn endpoints_ignore_only_the_verdicts_of_an_isolated_agent() {
        let web = Selection::all().with_service("web");
        let mut view = read(BODY.as_bytes(), "here").unwrap();
        view.members[0].status = Status::Dead;

        for (is_isolated, count) in [(true, 1), (false, 0)] {
            view.members[0].isolated_verdict = is_isolated;
            assert_eq!(view.offered(&web).len(), count);
            assert_eq!(view.instances(&web), []);
        }
    }

    #[cfg(feature = "tower")]
    #[test]
    fn endpoints_drop_a_member_that_an_isolated_agent_has_forgotten() {
        let web = Selection::all().with_service("web");
        let mut view = read(BODY.as_bytes(), "here").unwrap();
        assert_eq!(view.offered(&web).len(), 1);

        view.members.remove(0);
        assert!(view.is_of_an_isolated_agent());
        assert_eq!(view.offered(&web), []);
    }

    #[test]
    fn invalid_tables_are_reported() {
        let wrong = [
            ("[]", "struct Table"),
            (&BODY.replace("\"alive\",", "\"well\","), "well"),
            (&BODY.replace("\"n1\"", "\"n 1\""), "n 1"),
            (&BODY.replace("00009f", "zz"), "fingerprint"),
        ];
        for (body, what) in wrong {
            let error = read(body.as_bytes(), "here").expect_err(what);
            assert!(error.to_string().contains(what), "{error}");
        }
    }

    #[test]
    fn an_incomplete_table_is_not_used() {
        let body = BODY.replacen('{', r#"{"incomplete": true,"#, 1);
        let error = read(body.as_bytes(), "here").unwrap_err();
        assert_eq!(error, AgentError::Incomplete);
    }
}
