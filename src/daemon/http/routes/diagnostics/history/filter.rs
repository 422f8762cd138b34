//! The filters by kind, time, member and service.

use std::time::{Duration, SystemTime};

use super::service::Service;
use crate::api;
use crate::api::Note;
use crate::daemon::http::error::ApiError;
use crate::daemon::http::extract::query::Parameters;
use crate::daemon::http::openapi::{Operation, string};
use crate::daemon::http::routes::events::filter::parse_kinds;
use crate::daemon::http::state::App;
use crate::json::kind;
use crate::member::{ChangedKey, NodeName};
use crate::node::{LogEntry, Logged};
use crate::store::{Search, Term};
use crate::util::moment;

/// The precision with which times are shown. A client may pass a shown time as `until`, which must include that entry.
const RESOLUTION: Duration = Duration::from_millis(1);

pub(super) struct Filter {
    kinds: Vec<&'static str>,
    since: Option<SystemTime>,
    until: Option<SystemTime>,
    member: Option<NodeName>,
    pub(super) service: Option<Service>,
}

impl Filter {
    pub(super) fn from_query(query: &Parameters, app: &App) -> Result<Self, ApiError> {
        Ok(Filter {
            kinds: parse_kinds(query, api::event_kinds().chain(api::NOTE_KINDS))?,
            since: parse(query, "since", moment::parse)?,
            until: parse(query, "until", moment::parse)?,
            // A member with a very long name is logged under a shortened one.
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
                "Only entries about this service, and the status and maintenance of its hosts.",
            )
    }

    /// The part of the filter that the store's index can apply. An entry matches if it has one term from each
    /// `require_any`, and an empty list requires nothing. An entry with a `context` term is read in any case.
    pub(super) fn search(&self) -> Search {
        let mut search = Search {
            since: self.since,
            until: self.until,
            ..Search::default()
        };
        if let Some(service) = &self.service {
            // The search needs the status changes of all members, because the service's hosts are not known in advance.
            search.require_any([Term::status_change()]);
            // It also needs every entry that names the service. Even one that fails the other conditions can reveal a
            // host.
            search.context = service.terms().collect();
        }
        search.require_any(self.kinds.iter().copied().map(Term::kind));
        search.require_any(self.member.iter().map(|name| Term::member(name.as_str())));
        search
    }

    /// Whether `entry` may match. It must be called with the entries in the order of the log. [`Service::concerns`] has
    /// the last word, because later entries can reveal a former host.
    pub(super) fn takes_entry(&mut self, entry: &LogEntry) -> bool {
        let LogEntry { time, what, .. } = entry;
        let may_concern = self
            .service
            .as_mut()
            .is_none_or(|service| service.examine(entry));
        may_concern
            && !repeats_health(what)
            && self.takes(kind(what), *time, what.member().as_str())
    }

    pub(super) fn takes_note(&self, note: &Note) -> bool {
        let time = humantime::parse_rfc3339(&note.time).unwrap_or(SystemTime::UNIX_EPOCH);
        // A note matches the `member` filter through either of the members that it names.
        let mut members = note.peer.iter().chain([&note.member]);
        // The notes on lost instances only repeat their member's death or leave, so they appear only on request.
        let is_redundant =
            note.kind == api::INSTANCE_LOST && self.service.is_none() && self.kinds.is_empty();
        !is_redundant
            && members.any(|member| self.takes(&note.kind, time, member))
            && self
                .service
                .as_ref()
                .is_none_or(|service| service.takes_note(note))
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
                .is_none_or(|wanted| wanted.as_str().eq_ignore_ascii_case(member))
    }
}

/// Whether `what` is an update that changes neither the member's status nor anything but health. Separate entries
/// describe changes of health, so the history omits it.
fn repeats_health(what: &Logged) -> bool {
    let Logged::Update(update) = what else {
        return false;
    };
    let is_health = |key: &ChangedKey| matches!(key, ChangedKey::Health(_));
    update.event.from == Some(update.event.to) && update.keys.iter().all(is_health)
}

fn parse<T, E: ToString>(
    query: &Parameters,
    name: &'static str,
    parser: fn(&str) -> Result<T, E>,
) -> Result<Option<T>, ApiError> {
    let parsed = query.one(name)?.map(parser).transpose();
    parsed.map_err(|error| ApiError::parameter(name, &error.to_string()))
}
