//! Follows one service through an agent's blocking query.
//!
//! The query asks for all of the service's instances, and this client selects the healthy ones, as a member would. It
//! does not ask the agent for only the `passing` ones, because an agent that has lost contact with its cluster refuses
//! that query. The client would then miss changes of that agent's own instances, such as drains.
//!
//! Each response becomes an `Observation`: the instances that might get traffic, and the members for which that list
//! is reliable. The `Feed` chooses among them, and publishes the result to the program's `FollowedService`.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::client::{RETRY_PAUSE, escape, random};
use super::table::name;
use super::{AgentClient, AgentError};
use crate::api;
use crate::discovery::Tier;
use crate::member::{Check, Distance, Generation, Health, MarkEffect, ServiceInstance};
use crate::node::{
    Coverage, DiscoveredInstance, Feed, FollowedService, KnownInstance, Observation, Selection,
};

/// The time for which the agent holds a query. It then sends the unchanged list.
const WAIT: Duration = Duration::from_secs(30);
/// Replaces `WAIT` while the agent sees only a part of its cluster. A blocking query may not return when the agent's
/// view becomes complete, so the client has to ask again soon.
const STALE_WAIT: Duration = Duration::from_secs(1);
/// The time after a reconnection in which an empty list is held back. An agent that has lost its state
/// knows no instances until its programs have registered again and its peers have found it.
const RECOVERY_TIME: Duration = Duration::from_secs(5);
/// The pause after an error that only an operator can correct.
const REFUSAL_PAUSE: Duration = Duration::from_secs(5);

impl AgentClient {
    /// Follows the instances of the service that `selection` must name. The list is empty until the agent
    /// responds. Failures are logged and retried, and [`FollowedService::stale_reason`] has the latest.
    ///
    /// Keep the handle, since each one holds a connection. Changes of other services cause no traffic on it.
    /// If the agent hangs, the list counts as current for up to 35 s. The agent's `keep_suspects` setting
    /// applies in addition to the selection's.
    #[must_use]
    pub fn follow_service(&self, selection: &Selection) -> FollowedService {
        // The seed decides the first pick, so that short-lived clients do not all call the same instance.
        let seed = random();
        let feed = Feed::new(selection, seed);
        feed.set_stale("the agent has not responded yet".into());
        let handle = feed.handle();
        let Some(service) = selection.service() else {
            return handle;
        };

        let mut path = format!("/v1/services?details&service={}", escape(service));
        for (key, value) in &selection.tags {
            path += &format!("&tag={}%3D{}", escape(key), escape(value));
        }

        // This resolves when the program has dropped all handles.
        let closed = feed.closed();
        let poller = Poller {
            client: self.clone(),
            path,
            feed,
            had_instances: false,
            has_warned: false,
        };
        self.runtime.spawn(async move {
            tokio::select! {
                () = closed => {}
                () = poller.run() => {}
            }
        });
        handle
    }
}

struct Poller {
    client: AgentClient,
    path: String,
    feed: Feed,
    /// Whether the last complete list had any instance.
    had_instances: bool,
    /// Whether the last log line reported a failure.
    has_warned: bool,
}

impl Poller {
    async fn run(mut self) {
        loop {
            let Err(error) = self.follow().await;
            let is_new_reason = self.feed.set_stale(error.to_string());
            if is_new_reason {
                self.has_warned = true;
                let agent = self.client.agent.address();
                let service = self.feed.selection().service();
                tracing::warn!(agent, service, %error, "cannot follow the service; keeping its last instances");
            }

            let pause = if error.is_temporary() {
                RETRY_PAUSE
            } else {
                REFUSAL_PAUSE
            };
            sleep(pause).await;
        }
    }

    /// Updates the feed over one connection, until that fails.
    async fn follow(&mut self) -> Result<!, AgentError> {
        let mut connection = self.client.connect().await?;
        // A query without an index is answered at once.
        let first = self.client.poll(&mut connection, &self.path, STALE_WAIT);
        let mut listing: api::ServiceInstances<'_> = first.await?;
        if std::mem::take(&mut self.has_warned) {
            tracing::info!(
                service = self.feed.selection().service(),
                "following the service again"
            );
        }

        // Empty lists are held back until this time, or until the agent lists an instance again.
        let mut recovery_end = self.had_instances.then(|| Instant::now() + RECOVERY_TIME);
        loop {
            let next = format!("{}&index={}", self.path, listing.index);
            let mut observation = observe(listing).map_err(AgentError::Response)?;

            let selection = self.feed.selection();
            let is_empty = !observation
                .candidates
                .iter()
                .any(|candidate| selection.accepts(&candidate.found.instance));
            recovery_end = recovery_end.filter(|&end| is_empty && Instant::now() < end);
            // An observation that covers no member leaves the previous instances in place.
            if recovery_end.is_some() {
                observation.candidates.clear();
                observation.coverage = Coverage::Only(BTreeSet::new());
            }

            let mut wait = STALE_WAIT;
            if observation.coverage == Coverage::All {
                self.had_instances = !is_empty;
                wait = WAIT;
            }
            self.feed.update(observation);

            listing = self.client.poll(&mut connection, &next, wait).await?;
        }
    }
}

fn observe(listing: api::ServiceInstances<'_>) -> Result<Observation, String> {
    let coverage = coverage(&listing)?;
    let usable = listing.instances.into_iter().filter_map(|listed| {
        let tier = tier(&listed)?;
        Some(candidate(listed, tier))
    });
    Ok(Observation {
        candidates: usable.collect::<Result<_, _>>()?,
        coverage,
    })
}

/// The members whose instances the listing is reliable for. The feed keeps its last instances of all others.
fn coverage(listing: &api::ServiceInstances<'_>) -> Result<Coverage, String> {
    if listing.complete {
        return Ok(Coverage::All);
    }
    let known = listing.known_members.iter().flatten();
    let known: Result<_, _> = known.map(|member| name(member)).collect();
    known.map(Coverage::Only)
}

/// The confidence that the instance is running, as far as the agent's flags show it. `None` if it gets no traffic.
fn tier(listed: &api::ServiceInstance<'_>) -> Option<Tier> {
    let is_hidden = listed
        .details
        .as_ref()
        .is_some_and(|details| details.hidden_by_isolation);
    match listed.doubt.as_deref() {
        Some(api::ServiceInstance::LEAVING) => Some(Tier::Withdrawn),
        // The agent has lost the member together with most of the cluster, so the instance may still be running.
        Some(_) => Some(Tier::InDoubt),
        // The instance is critical only because the agent has lost contact with all of its peers.
        None if is_hidden => Some(Tier::Hidden),
        None if listed.routable => Some(Tier::Confirmed),
        // Only a suspicion keeps a healthy instance from being routable.
        None => (health(&listed.health) != Health::Critical).then_some(Tier::Suspect),
    }
}

/// A state that only a newer agent knows gets no traffic.
fn health(text: &str) -> Health {
    text.parse().unwrap_or(Health::Critical)
}

/// The worst state of the checks, whatever the member's status.
fn check_health(listed: &api::ServiceInstance<'_>) -> Health {
    let states = listed.checks.iter().map(|check| health(&check.status));
    states.max().unwrap_or(Health::Passing)
}

fn candidate(listed: api::ServiceInstance<'_>, tier: Tier) -> Result<KnownInstance, String> {
    let health = check_health(&listed);
    let ip: Option<IpAddr> = listed.address.parse().ok();
    let details = listed.details.ok_or("an instance has no details")?;

    // The other checks are those of the member as a whole.
    let own_checks = listed
        .checks
        .into_iter()
        .filter(|check| check.instance.is_some());
    let instance = ServiceInstance {
        id: listed.id.into_owned(),
        address: (ip != Some(details.member_ip)).then_some(listed.address),
        tags: listed.tags.into_owned(),
        meta: listed.meta.into_owned(),
        weight: details.passing_weight,
        warning_weight: details.warning_weight,
        checks: own_checks.map(check).collect(),
        ..ServiceInstance::new(listed.service, listed.port)
    };
    let has_faulty_link = details.prefer_others;
    let found = DiscoveredInstance {
        member: name(&listed.member)?,
        member_ip: details.member_ip,
        generation: Generation(details.generation),
        instance,
        health,
        has_faulty_link,
    };

    let distance = match (details.same_zone, details.same_region) {
        (true, _) => Distance::SameZone,
        (false, true) => Distance::SameRegion,
        (false, false) => Distance::Remote,
    };
    Ok(KnownInstance {
        found,
        tier,
        distance,
        // A member with a faulty link chooses whether its instances are left out where possible, or only come last.
        mark: has_faulty_link.then_some(if details.may_omit {
            MarkEffect::Omit
        } else {
            MarkEffect::Demote
        }),
    })
}

fn check(state: api::CheckState<'_>) -> Check {
    Check {
        id: state.id.into_owned(),
        name: state.name.into_owned(),
        kind: state.kind.into_owned(),
        notes: state.notes.into_owned(),
        status: health(&state.status),
        output: state.output.into_owned(),
    }
}
