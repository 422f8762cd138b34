//! Records what operators need after an incident, as log lines and as notes beside the event log.
//!
//! At the level `debug`, the log names the client of every write.
//!
//! A *note* is an entry of `rumord history` that is stored only on this agent, and is no event.

mod hosts;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant, SystemTime};

use tokio::sync::watch;

use self::hosts::Hosts;
use super::problems::address::AddressWatch;
use super::problems::planned::{Plans, Symptom};
use crate::api;
use crate::api::{Note, Problem, UnreachablePair};
use crate::daemon::credentials::Credentials;
use crate::json::timestamp;
use crate::member::NodeName;
use crate::node::{Node, Snapshot};
use crate::protocol::ReachCause;
use crate::store::SqliteStore;
use crate::telemetry::Metrics;
use crate::telemetry::incidents::{Incident, Incidents, WINDOW};
use crate::util::mutex::locked;

/// The interval at which members, paths and certificates are reviewed.
const REVIEW_PERIOD: Duration = Duration::from_secs(2);
/// Equal requests to remove a member are recorded once if they follow each other within this time.
const REPEAT_TIME: Duration = Duration::from_secs(10);
/// A description may quote a client's input, so it is cut to a few lines.
const DETAIL_CHARS_MAX: usize = 300;

/// A handle for recording changes. The default one has no store, and so writes log lines but no notes.
#[derive(Clone, Default)]
pub(crate) struct History(Option<Arc<Recorder>>);

struct Recorder {
    node: Node,
    store: Arc<SqliteStore>,
    /// The latest change over HTTP, to recognize a repeat.
    last_change: Mutex<Option<(Instant, Note)>>,
    address_problem: watch::Sender<Option<Problem>>,
}

/// Records the changes that one client of the HTTP API makes.
#[derive(Clone)]
pub(crate) struct Audit {
    pub(crate) history: History,
    /// `None` without authentication.
    pub(crate) client: Option<String>,
}

impl Audit {
    /// Records the grant, release or loss of a lock, whose holder may offer a `service`.
    #[cfg(feature = "locks")]
    pub(crate) fn record_lock(&self, service: Option<String>, detail: String) {
        if let Some(recorder) = &self.history.0 {
            recorder.append(Note {
                service,
                client: self.client.clone(),
                ..recorder.note(api::LOCK, detail)
            });
        }
    }

    pub(crate) fn record(&self, detail: &str) {
        self.record_about(None, None, detail);
    }

    /// Like [`record`](Self::record), for a change that affects all of this node's instances.
    pub(crate) fn record_for_host(&self, detail: &str) {
        let services = self.history.0.as_deref().map(Recorder::local_services);
        self.write(None, services.unwrap_or_default(), None, detail);
    }

    /// Like [`record`](Self::record), for a change to a service or to another member.
    pub(crate) fn record_about(&self, service: Option<&str>, peer: Option<NodeName>, detail: &str) {
        self.write(service, Vec::new(), peer, detail);
    }

    /// Logs and notes a change. It concerns one `service`, all `services` of this host, another member (`peer`), or
    /// none of these.
    fn write(
        &self,
        service: Option<&str>,
        services: Vec<String>,
        peer: Option<NodeName>,
        detail: &str,
    ) {
        let detail = String::from_iter(detail.chars().take(DETAIL_CHARS_MAX));
        tracing::info!(
            client = self.client,
            service,
            change = detail,
            "change over HTTP"
        );

        let Some(recorder) = &self.history.0 else {
            return;
        };
        let note = Note {
            peer: peer.map(|peer| peer.to_string()),
            service: service.map(String::from),
            services,
            client: self.client.clone(),
            ..recorder.note(api::API_CHANGE, detail)
        };

        // Only the removal of a member has a peer. Clients poll it by repeating the request, so repeats are recorded
        // once.
        let last = locked(&recorder.last_change).replace((Instant::now(), note.clone()));
        let is_new = |(at, last): (Instant, Note)| last != note || at.elapsed() >= REPEAT_TIME;
        if note.peer.is_none() || last.is_none_or(is_new) {
            recorder.append(note);
        }
    }
}

impl History {
    /// Returns the history, and the task that records the agent's own observations.
    pub(crate) fn start(
        node: &Node,
        store: &Arc<SqliteStore>,
        metrics: &Arc<Metrics>,
        credentials: Arc<Credentials>,
    ) -> (Self, impl Future<Output = ()> + use<>) {
        let recorder = Arc::new(Recorder {
            node: node.clone(),
            store: Arc::clone(store),
            last_change: Mutex::default(),
            address_problem: watch::Sender::new(None),
        });
        recorder.review_start(metrics);

        let history = History(Some(Arc::clone(&recorder)));
        // A stall is a time in which this process did not run, as on a paused VM.
        let mut stalls = metrics.stalls.subscribe();
        let metrics = Arc::clone(metrics);
        let mut snapshot = node.snapshot();
        let task = async move {
            let mut hosts = Hosts::new(Arc::clone(&recorder)).await;
            let mut broken = BTreeMap::new();
            let mut logged_expiry = None;
            let mut address = AddressWatch::default();

            loop {
                let before = std::mem::replace(&mut snapshot, recorder.node.snapshot());
                hosts.review(before, &snapshot);
                recorder.review_paths(&snapshot, &mut broken);
                recorder.on_address(address.review(&snapshot));

                // Planned pauses and crashes, as during maintenance, are dropped now, so that they do not count as a
                // problem once it has ended. This symptom's excuses depend on no incidents, so empty ones suffice.
                metrics.incidents().excuse(|name| {
                    let member = snapshot.member(name.as_str());
                    member.is_some_and(|member| {
                        Plans::of(member, &Incidents::default()).explain(Symptom::Interruptions)
                    })
                });

                // A problem of the certificates is logged when it appears or changes.
                let expiry = credentials.expiry().problem();
                if expiry != logged_expiry
                    && let Some(problem) = &expiry
                {
                    tracing::warn!("{problem}");
                }
                logged_expiry = expiry;

                tokio::select! {
                    Ok(()) = stalls.changed() => {
                        let length = *stalls.borrow_and_update();
                        recorder.on_stall(length);
                    }
                    () = hosts.follow() => {}
                    () = tokio::time::sleep(REVIEW_PERIOD) => {}
                }
            }
        };
        (history, task)
    }

    /// The problem of an advertised address that members cannot reach.
    pub(crate) fn address_problem(&self) -> watch::Receiver<Option<Problem>> {
        let recorder = self.0.as_ref();
        recorder.map_or_else(
            || watch::channel(None).1,
            |recorder| recorder.address_problem.subscribe(),
        )
    }
}

impl Recorder {
    /// A note about this node, still without its time and position.
    fn note(&self, kind: &str, detail: impl Into<String>) -> Note {
        Note {
            after: 0,
            time: String::new(),
            kind: kind.into(),
            member: self.node.snapshot().local.to_string(),
            peer: None,
            service: None,
            services: Vec::new(),
            client: None,
            detail: detail.into(),
        }
    }

    /// The names of the services that this node has instances of.
    fn local_services(&self) -> Vec<String> {
        let snapshot = self.node.snapshot();
        let own = snapshot.member(snapshot.local.as_str());
        let Some(metadata) = own.and_then(|member| member.metadata.as_ref()) else {
            return Vec::new();
        };

        let services = self.node.services.read(&snapshot.local, metadata, None);
        let names = BTreeSet::from_iter(services.instances().map(|instance| instance.name()));
        names.into_iter().map(String::from).collect()
    }

    fn append(&self, note: Note) {
        self.store.add_note(Note {
            // The history shows the note after the latest entry of the event log.
            after: self.node.events().head(),
            time: timestamp(SystemTime::now()),
            ..note
        });
    }

    /// Records how the previous run ended. The metrics start empty, so it also gives them the crashes within `WINDOW`,
    /// from which a crash loop is recognized.
    fn review_start(&self, metrics: &Metrics) {
        let local = self.node.snapshot().local.clone();
        let crashes = self
            .store
            .notes()
            .filter(|note| note.kind == api::AGENT_CRASHED);
        let ages = crashes
            .filter_map(|note| humantime::parse_rfc3339(&note.time).ok()?.elapsed().ok())
            .filter(|&age| age < WINDOW);
        // A crash of the previous run has no note yet, and counts as happening now.
        for age in ages.chain(self.store.has_crashed.then_some(Duration::ZERO)) {
            let at = Instant::now().checked_sub(age).unwrap_or_else(Instant::now);
            metrics.incidents().add(at, Incident::Crash(local.clone()));
        }

        if self.store.has_crashed {
            let detail = "started after a run that ended without a shutdown";
            tracing::info!("{detail}");
            self.append(self.note(api::AGENT_CRASHED, detail));
        } else if self.store.previous_generation.is_some() {
            // The last run ended with a shutdown, so this node counts as restarting on purpose for a while.
            metrics.incidents().on_departure(&local);
        }
    }

    fn on_address(&self, problem: Option<Problem>) {
        let previous = self.address_problem.send_replace(problem.clone());
        if previous.is_none()
            && let Some(problem) = problem
        {
            tracing::warn!("{problem}");
        }
    }

    fn on_stall(&self, length: Duration) {
        let detail = format!("was stalled for at least {length:.1?}");
        tracing::warn!(
            "this agent {detail}, so members may have suspected it or declared it dead; check \
             the host for CPU limits, swapping and VM pauses"
        );
        self.append(self.note(api::AGENT_STALLED, detail));
    }

    /// Records the paths that have broken or been repaired since the last review, and updates `broken`. A broken path
    /// is a pair of members of which the first (the observer) cannot fully reach the second (the subject).
    fn review_paths(
        &self,
        snapshot: &Snapshot,
        broken: &mut BTreeMap<(NodeName, NodeName), ReachCause>,
    ) {
        let record = |kind: &str, (member, peer): (NodeName, NodeName), detail: String| {
            let note = Note {
                member: member.to_string(),
                peer: Some(peer.to_string()),
                ..self.note(kind, detail)
            };
            if member == snapshot.local {
                tracing::info!(kind, "{}", note.detail);
            }
            self.append(note);
        };

        let mut before = std::mem::take(broken);
        for pair in &snapshot.unreached {
            let ends = (pair.observer.clone(), pair.subject.clone());
            if before.remove(&ends) != Some(pair.cause) {
                record(
                    api::PATH_BROKEN,
                    ends.clone(),
                    UnreachablePair::new(pair).detail.to_string(),
                );
            }
            broken.insert(ends, pair.cause);
        }

        // The remaining paths are no longer reported. That is a repair only if both members still run, because a path
        // also leaves the list when one of them dies or leaves.
        let is_active = |name: &NodeName| {
            snapshot
                .member(name.as_str())
                .is_some_and(|member| member.status.is_active())
        };
        for ends in before
            .into_keys()
            .filter(|(from, to)| is_active(from) && is_active(to))
        {
            let (from, to) = &ends;
            let detail = format!("the path from {from} to {to} is no longer reported as broken");
            record(api::PATH_REPAIRED, ends, detail);
        }
    }
}
