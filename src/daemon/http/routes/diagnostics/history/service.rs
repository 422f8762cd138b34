//! Selects the entries that concern one service: those that name it, and the statuses of its hosts.
//!
//! Of the changes made through the API, it selects those of the service's instances, and its hosts' maintenance, node
//! checks, restarts, leaves and removals.

use std::collections::{BTreeMap, BTreeSet};

use crate::api;
use crate::api::Note;
use crate::daemon::http::state::App;
use crate::member::{ChangedKey, NodeName};
use crate::node::{Change, LogEntry, Logged};
use crate::protocol::{EventKind, MemberEvent};
use crate::store::Term;

pub(super) struct Service {
    name: String,
    /// The service's hosts according to the member table and the history's notes, each with the IDs of its current
    /// instances.
    hosts: BTreeMap<String, BTreeSet<String>>,
    /// The hosts that the examined log entries name. If a host has since removed its instances, the value is the id of
    /// that entry.
    logged_hosts: BTreeMap<NodeName, Option<u64>>,
}

impl Service {
    pub(super) fn find(name: &str, app: &App) -> Self {
        let mut hosts = BTreeMap::<_, BTreeSet<_>>::new();
        // Unlike the catalog, the table has the members that have left.
        for member in &app.node.snapshot().members {
            let services = member
                .metadata
                .as_ref()
                .map(|metadata| app.views.cache.read(&member.name, metadata, None));
            for instance in services.iter().flat_map(|index| index.named(name)) {
                hosts
                    .entry(member.name.to_string())
                    .or_default()
                    .insert(instance.id().to_owned());
            }
        }

        // A former host may appear only in the notes.
        let kinds = [api::INSTANCE_LOST, api::INSTANCE_CHANGE];
        let notes = app.store.notes();
        for note in notes.filter(|note| kinds.contains(&&*note.kind)) {
            if note
                .service
                .as_ref()
                .is_some_and(|service| service.eq_ignore_ascii_case(name))
            {
                hosts.entry(note.member.clone()).or_default();
            }
        }
        Service {
            name: name.into(),
            hosts,
            logged_hosts: BTreeMap::new(),
        }
    }

    /// The terms for the store's search index. An entry that changes one of the service's instances has one of them:
    /// the service's name, or the instance's ID if an earlier release has logged only that.
    pub(super) fn terms(&self) -> impl Iterator<Item = Term> {
        let names = self.hosts.values().flatten().chain([&self.name]);
        names.map(|name| Term::service(name))
    }

    /// Learns from the next entry of the log, and returns whether it may concern the service. Any member's status
    /// change may, because a later entry can show that the member was a host.
    pub(super) fn examine(&mut self, LogEntry { id, what, .. }: &LogEntry) -> bool {
        let change = self.change(what);
        if let Some(change) = change {
            let removal = (change == Change::Removed).then_some(*id);
            self.logged_hosts.insert(what.member().clone(), removal);
        }
        change.is_some() || what.status_change().is_some()
    }

    /// Whether an entry concerns the service, given all that have been examined.
    pub(super) fn concerns(&self, LogEntry { id, what, .. }: &LogEntry) -> bool {
        let is_of_host = |event: &MemberEvent| {
            // A member stops being a host when it removes its instances. Its leave still counts, because leaving may
            // remove them first.
            let is_leave = event.kind == EventKind::MemberLeft;
            let was_host = match self.logged_hosts.get(&event.member) {
                Some(Some(removal)) => id < removal || is_leave,
                Some(None) => true,
                None => false,
            };
            was_host || self.hosts.contains_key(event.member.as_str())
        };
        self.change(what).is_some() || what.status_change().is_some_and(is_of_host)
    }

    pub(super) fn takes_note(&self, note: &Note) -> bool {
        let is_host = |member: &String| self.hosts.contains_key(member);
        let is_about_host = match &*note.kind {
            api::AGENT_STALLED | api::AGENT_CRASHED => is_host(&note.member),
            // The peer is a member that a client has removed.
            api::API_CHANGE => note.peer.as_ref().is_some_and(is_host),
            _ => false,
        };

        let mut names = note.service.iter().chain(&note.services);
        is_about_host || names.any(|name| self.is_named(name))
    }

    /// The change of one of the service's instances that `what` describes.
    fn change(&self, what: &Logged) -> Option<Change> {
        match what {
            Logged::Health(event) => self.is_named(&event.service).then_some(Change::Changed),
            Logged::Update(update) if !update.instances.is_empty() => {
                let own = update
                    .instances
                    .iter()
                    .filter(|instance| self.is_named(&instance.service));
                // `false` sorts first, so the result is a removal only if all the changed instances were removed.
                own.map(|instance| instance.change)
                    .min_by_key(|&change| change == Change::Removed)
            }
            // Earlier releases logged only the IDs.
            Logged::Update(update) => {
                let ids = self.hosts.get(what.member().as_str());
                let mut changed = update.keys.iter().filter_map(ChangedKey::instance);
                let is_own =
                    changed.any(|id| self.is_named(id) || ids.is_some_and(|ids| ids.contains(id)));
                is_own.then_some(Change::Changed)
            }
            _ => None,
        }
    }

    fn is_named(&self, name: &str) -> bool {
        name.eq_ignore_ascii_case(&self.name)
    }
}
