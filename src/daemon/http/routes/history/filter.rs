//! The filters by kind, time, member and service.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};

use crate::api::{self, Note};
use crate::daemon::http::extract::query::Parameters;
use crate::daemon::http::openapi::{Operation, string};
use crate::daemon::http::problem::Problem;
use crate::daemon::http::routes::events::filter::parse_kinds;
use crate::daemon::http::state::App;
use crate::daemon::json::kind;
use crate::daemon::moment;
use crate::member::{ChangedKey, NodeName};
use crate::node::{LogEntry, Logged};
use crate::protocol::EventKind;

/// The precision with which times are shown, and so given back.
const RESOLUTION: Duration = Duration::from_millis(1);

pub(super) struct Filter {
    kinds: Vec<&'static str>,
    since: Option<SystemTime>,
    until: Option<SystemTime>,
    member: Option<NodeName>,
    service: Option<Service>,
}

struct Service {
    name: String,
    /// Its present and former hosts, with the IDs of their listed instances.
    hosts: BTreeMap<String, BTreeSet<String>>,
    /// The members whose instances have changed in the entries so far. A leaver may have withdrawn its
    /// instances, and is then no host any more.
    earlier_hosts: BTreeSet<NodeName>,
}

impl Filter {
    pub(super) fn from_query(query: &Parameters, app: &App) -> Result<Self, Problem> {
        Ok(Filter {
            kinds: parse_kinds(query, api::event_kinds().chain(api::NOTE_KINDS))?,
            since: parse(query, "since", moment::parse)?,
            until: parse(query, "until", moment::parse)?,
            member: parse(query, "member", NodeName::shorten)?,
            service: query.one("service")?.map(|name| Service::find(name, app)),
        })
    }

    pub(super) fn document(operation: Operation) -> Operation {
        operation
            .query(
                "kind",
                string(),
                "Only entries of these comma-separated kinds.",
            )
            .query(
                "since",
                string(),
                "Only entries from this time on: RFC 3339, or a duration before now.",
            )
            .query("until", string(), "Only entries up to this time.")
            .query(
                "member",
                string(),
                "Only entries about this member, and its user events.",
            )
            .query(
                "service",
                string(),
                "Only entries about this service and the status of its hosts.",
            )
    }

    /// Must be called with the entries in the order of the log.
    pub(super) fn takes_entry(&mut self, LogEntry { time, what, .. }: &LogEntry) -> bool {
        let is_about_service = self.service.as_mut().is_none_or(|it| it.matches(what));
        // A `service-health` entry says the same as an update of nothing but health.
        let is_health = |key: &ChangedKey| matches!(key, ChangedKey::Health(_));
        !matches!(what, Logged::Update(update) if update.keys.iter().all(is_health))
            && self.takes(kind(what), *time, what.member().as_str())
            && is_about_service
    }

    pub(super) fn takes_note(&self, note: &Note) -> bool {
        let time = humantime::parse_rfc3339(&note.time).unwrap_or(SystemTime::UNIX_EPOCH);
        let mut members = note.peer.iter().chain([&note.member]);
        // Without a filter, these notes only repeat the end of their member.
        let is_redundant =
            note.kind == api::INSTANCE_LOST && self.service.is_none() && self.kinds.is_empty();
        !is_redundant
            && members.any(|member| self.takes(&note.kind, time, member))
            && self.service.as_ref().is_none_or(|it| match &note.service {
                Some(name) => name.eq_ignore_ascii_case(&it.name),
                // A note about a whole host concerns all of its services.
                None => note.peer.is_none() && it.hosts.contains_key(&note.member),
            })
    }

    fn takes(&self, kind: &str, time: SystemTime, member: &str) -> bool {
        (self.kinds.is_empty() || self.kinds.contains(&kind))
            && self.since.is_none_or(|since| time >= since)
            && self
                .until
                .is_none_or(|until| time.duration_since(until).unwrap_or_default() < RESOLUTION)
            && self
                .member
                .as_ref()
                .is_none_or(|it| it.as_str().eq_ignore_ascii_case(member))
    }
}

fn parse<T, E: ToString>(
    query: &Parameters,
    name: &'static str,
    parser: fn(&str) -> Result<T, E>,
) -> Result<Option<T>, Problem> {
    let parsed = query.one(name)?.map(parser).transpose();
    parsed.map_err(|error| Problem::parameter(name, &error.to_string()))
}

impl Service {
    fn find(name: &str, app: &App) -> Self {
        let mut hosts = BTreeMap::<_, BTreeSet<_>>::new();
        // Unlike the catalog, the table has the members that have left.
        for member in &app.node.snapshot().members {
            let services = member
                .metadata
                .as_ref()
                .map(|it| app.views.cache.read(&member.name, it, None));
            for instance in services.iter().flat_map(|it| it.named(name)) {
                hosts
                    .entry(member.name.to_string())
                    .or_default()
                    .insert(instance.id().to_owned());
            }
        }
        for note in app.store.notes().filter(|it| it.kind == api::INSTANCE_LOST) {
            if note
                .service
                .as_ref()
                .is_some_and(|it| it.eq_ignore_ascii_case(name))
            {
                hosts.entry(note.member.clone()).or_default();
            }
        }
        Service {
            name: name.into(),
            hosts,
            earlier_hosts: BTreeSet::new(),
        }
    }

    fn matches(&mut self, what: &Logged) -> bool {
        let is_named = |name: &str| name.eq_ignore_ascii_case(&self.name);
        let ids = self.hosts.get(what.member().as_str());
        match what {
            Logged::Health(event) => is_named(&event.service),
            Logged::Update(update) if !update.instances.is_empty() => {
                let is_changed = update.instances.iter().any(|it| is_named(&it.service));
                if is_changed {
                    self.earlier_hosts.insert(what.member().clone());
                }
                is_changed
            }
            // Earlier releases logged only the IDs.
            Logged::Update(update) => {
                let mut changed = update.keys.iter().filter_map(ChangedKey::instance);
                changed.any(|id| is_named(id) || ids.is_some_and(|ids| ids.contains(id)))
            }
            Logged::Member(event) if event.kind == EventKind::MemberLeft => {
                self.earlier_hosts.remove(what.member()) || ids.is_some()
            }
            Logged::Member(event) => {
                ids.is_some()
                    && (event.kind != EventKind::MemberUpdated || event.from != Some(event.to))
            }
            Logged::User(_) | Logged::Conflict(_) | Logged::Gap(_) | Logged::Rejected(_) => false,
        }
    }
}
