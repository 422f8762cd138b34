//! Carries events between the core, the store and the log.
//!
//! A member event goes straight into the log, followed by the changes of health that it implies for the member's
//! services. A received user event goes to the store first, and the core acknowledges it once it is stored.
//!
//! A *mark* is the highest sequence number that this node has seen from one origin of events. The store keeps the
//! marks, so that a later run neither logs nor fetches those events again.

mod introductions;

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;

use self::introductions::{Introductions, Released};
use super::publisher::Publisher;
use crate::member::{ChangedKey, EventRange, EventRef, NodeName, ServiceIndex, UserEvent};
use crate::node::events::backlog::Backlog;
use crate::node::events::cursor;
use crate::node::events::expiry::Expiry;
use crate::node::events::health::health_events;
use crate::node::events::log::{EventLog, Logged};
use crate::node::events::marks::Marks;
use crate::node::events::store::{Arrival, Durable, Kept, Restored, Store};
use crate::node::events::unlogged::Unlogged;
use crate::node::events::update::MemberUpdate;
use crate::node::options::{NodeConfig, Observer};
use crate::node::snapshot::Snapshot;
use crate::node::snapshot::service_cache::ServiceCache;
use crate::protocol::{Event, EventKind, EventStall, MemberEvent, Node, StreamId};
use crate::time::Instant;

/// The result of a store read for the peer on a stream; `None` if the read failed.
pub(super) type EventsRead = (StreamId, Option<Vec<Arc<UserEvent>>>);

/// Timeout for such a read. The peer has given up by then.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// Maximum stalled transfers that one log line names.
const NAMED_MAX: usize = 5;

/// The change of one member's service index, which is the decoded form of its metadata.
#[derive(Default)]
struct IndexChange {
    old: Arc<ServiceIndex>,
    new: Arc<ServiceIndex>,
    /// The tags and services that differ. A member's first index has none.
    keys: Arc<[ChangedKey]>,
}

/// A result from the store.
pub(super) enum StoreInput {
    Durable(Durable),
    Read(EventsRead),
}

/// Logs the core's events, passes user events to the store, and collects the store's results.
pub(in crate::node) struct EventPipeline {
    local: NodeName,
    snapshot: Arc<ArcSwap<Snapshot>>,
    store: Arc<dyn Store>,
    log: EventLog,
    /// Tells which log entries have grown too old.
    expiry: Expiry,
    /// Holds back a member's first event until its metadata has arrived.
    introductions: Introductions,
    /// Whether the next flush tells the store about new member events.
    log_grown: bool,
    /// Whether `member-updated` entries name the tags and services that have changed.
    logs_keys: bool,
    /// Receives the changes of instances and maintenance that log entries do not describe.
    unlogged: Option<mpsc::Sender<Unlogged>>,
    services: ServiceCache,
    /// The index of the snapshot against which `services` was last pruned.
    pruned_at: u64,
    backlog: Backlog,
    /// Received events to pass to the store at the next flush.
    arrivals: Vec<Arrival>,
    /// High-water mark per origin, including writes that the store still has queued.
    marks: Marks,
    /// Whether the next flush compares `marks` with the core's.
    marks_due: bool,
    /// The last local event that other members are known to have, as passed to the store.
    handed_over: Option<EventRef>,
    /// Commit notifications from the store.
    durable: mpsc::UnboundedReceiver<Durable>,
    /// Store reads for peers that are catching up.
    reads: JoinSet<EventsRead>,
}

impl EventPipeline {
    /// Restores the log and has the store follow it. The pipeline keeps `services` current.
    pub(in crate::node) fn new(
        options: &NodeConfig,
        restored: Restored,
        publisher: &Publisher,
        services: ServiceCache,
    ) -> Self {
        // Each node has its own range of log ids. A client that resumes on another node is thus told to start over,
        // instead of silently skipping entries. After a clean shutdown, the ids continue from `next_event_id`.
        let generation = restored.log_generation.unwrap_or(options.generation);
        let first_id = cursor::base(&options.name, generation).saturating_add(1);
        let next_id = restored.next_event_id.unwrap_or(first_id);
        // A run that never met another member does not count as a start.
        let is_first_start = !restored.has_known_others(&options.name);
        let log = EventLog::timed_by(
            options.time(),
            options.generation,
            restored.events,
            Some(next_id),
        );

        let (durable_sender, durable) = mpsc::unbounded_channel();
        options.store.follow(Kept {
            events: log.clone(),
            snapshot: Arc::clone(publisher.slot()),
            local: options.name.clone(),
            generation: options.generation,
            durable: durable_sender,
        });
        if is_first_start {
            options.store.record_first_start();
        }

        EventPipeline {
            local: options.name.clone(),
            snapshot: Arc::clone(publisher.slot()),
            store: Arc::clone(&options.store),
            log,
            expiry: Expiry::default(),
            introductions: Introductions::default(),
            log_grown: false,
            logs_keys: false,
            unlogged: None,
            services,
            pruned_at: 0,
            backlog: publisher.backlog().clone(),
            arrivals: Vec::new(),
            marks: Marks::of(&restored.marks),
            marks_due: false,
            handed_over: None,
            durable,
            reads: JoinSet::new(),
        }
    }

    pub(in crate::node) fn log(&self) -> &EventLog {
        &self.log
    }

    pub(super) async fn next_input(&mut self) -> Option<StoreInput> {
        tokio::select! {
            biased;
            Some(durable) = self.durable.recv() => Some(StoreInput::Durable(durable)),
            Some(Ok(read)) = self.reads.join_next() => Some(StoreInput::Read(read)),
            else => None,
        }
    }

    pub(super) fn queued_durable(&mut self) -> Option<Durable> {
        self.durable.try_recv().ok()
    }

    pub(super) fn queued_read(&mut self) -> Option<EventsRead> {
        self.reads.try_join_next()?.ok()
    }

    /// Takes the received events that the store has refused, because other events have their idempotency keys.
    pub(super) fn take_rejected(&self, core: &Node) -> Vec<EventRef> {
        let rejected = self.store.take_rejected();
        if let Some(first) = rejected.first() {
            tracing::warn!(
                events = rejected.len(),
                origin = core
                    .event_origin(first.origin)
                    .as_ref()
                    .map(NodeName::as_str),
                "dropped events that reuse the idempotency keys of others; use a new key for each event"
            );
        }
        rejected
    }

    /// Starts a store read for the peer on `stream`.
    pub(super) fn read(&mut self, stream: StreamId, ranges: Vec<EventRange>) {
        let (reply, events) = oneshot::channel();
        self.store.read_events(ranges, reply);
        self.reads.spawn(async move {
            let events = tokio::time::timeout(READ_TIMEOUT, events).await;
            (stream, events.ok().and_then(Result::ok))
        });
    }

    /// Updates the core's share of the backlog.
    pub(super) fn count_backlog(&self, core: &Node) {
        self.backlog.set_core(core.event_backlog());
    }

    /// The events that were offered for publication.
    pub(super) fn backlog(&self) -> &Backlog {
        &self.backlog
    }

    /// Expires old log entries and services, and has the marks reviewed. Call it periodically.
    pub(super) fn maintain(&mut self, now: Instant) {
        if let Some(last) = self.expiry.advance(now, self.log.head()) {
            self.log.evict_while(|entry| entry.id <= last);
        }

        // A dead member eventually drops out of the table without an event, so its services are pruned here.
        let snapshot = self.snapshot.load();
        if std::mem::replace(&mut self.pruned_at, snapshot.index) != snapshot.index {
            let listed = snapshot.members.iter().map(|member| &member.name);
            self.services.retain(listed);
        }

        self.marks_due = true;
    }

    /// Tells the store how far other members have this node's events. A node waits for that before it
    /// leaves, which is the *handover*, and a later run need not wait for these events again.
    pub(super) fn save_handover(&mut self, core: &Node) {
        if let Some(upto) = core.last_handed_over()
            && self.handed_over.replace(upto) != Some(upto)
        {
            self.store.record_handover(upto);
        }
    }

    /// Indexes this node's services, which no member event announces at startup.
    pub(super) fn index_local(&self) {
        self.reindex(&self.local);
    }

    pub(super) fn log_changed_keys(&mut self) {
        self.logs_keys = true;
    }

    pub(super) fn report_unlogged(&mut self, queue: mpsc::Sender<Unlogged>) {
        self.unlogged = Some(queue);
    }

    /// Handles an event of `core` whose effects are in the snapshot.
    pub(super) fn on_event(&mut self, event: &Event, core: &Node, observer: &dyn Observer) {
        match event {
            // A join can set the core's marks, so that a new member skips the events from before its time.
            Event::Join { .. } => self.marks_due = true,
            Event::Member(event) => self.log_member(event.clone(), observer),
            Event::User(event) => {
                self.marks.advance(&event.event_ref());
                self.arrivals.push(Arrival::Event(Arc::clone(event)));
            }
            Event::UserMissed { first, last } => {
                self.on_gap(core.event_origin(first.origin), first, *last);
            }
            _ => {}
        }
    }

    fn log_member(&mut self, event: MemberEvent, observer: &dyn Observer) {
        let released = self.introductions.pass(event, &self.snapshot.load());
        let Some(Released { withheld, event }) = released else {
            return;
        };
        if let Some(withheld) = withheld {
            self.log.append_now(Logged::Member(withheld));
        }

        let IndexChange { old, new, keys } = self.reindex(&event.member).unwrap_or_default();
        let services = [&*old, &*new];
        let health = health_events(&event.member, services, &keys);
        for change in &health {
            observer.service_health(change);
        }

        let names_keys =
            self.logs_keys && event.kind == EventKind::MemberUpdated && !keys.is_empty();
        let entry = if names_keys {
            Logged::Update(MemberUpdate::new(event, services, &keys).into())
        } else {
            Logged::Member(event)
        };

        let unlogged = self
            .unlogged
            .as_ref()
            .and_then(|_| Unlogged::of(&entry, services, &keys));
        for entry in std::iter::once(entry).chain(health.into_iter().map(Logged::Health)) {
            self.log.append_now(entry);
        }

        if let Some((queue, change)) = self.unlogged.as_ref().zip(unlogged) {
            // A full queue drops the change. Its reader, the agent's history, records only that many at a time.
            let _ = queue.try_send(change);
        }
        self.log_grown = true;
    }

    /// Brings the index of a member up to date, and returns what has changed since the last call.
    fn reindex(&self, name: &NodeName) -> Option<IndexChange> {
        let snapshot = self.snapshot.load();
        let Some(member) = snapshot.member(name) else {
            self.services.remove(name);
            return None;
        };

        let new = self.services.read(name, member.metadata.as_ref()?, None);
        let old = self.services.replace(name, Arc::clone(&new));
        let keys = old
            .as_ref()
            .map(|old| new.changes_since(old))
            .unwrap_or_default();
        let old = old.unwrap_or_default();

        #[cfg(feature = "daemon")]
        self.services
            .outages()
            .on_change(member, [&old, &new], &keys, self.log.time().wall());
        Some(IndexChange { old, new, keys })
    }

    /// Logs that the events from `first` to the sequence number `last` are lost.
    fn on_gap(&mut self, origin: Option<NodeName>, first: &EventRef, last: u64) {
        let upto = EventRef {
            sequence: last,
            ..*first
        };
        self.marks.advance(&upto);
        tracing::warn!(
            origin = origin.as_ref().map(|name| name.as_str()),
            generation = %first.generation,
            first = first.sequence,
            last,
            "lost events that have expired or cannot be obtained in order; consider raising \
             event_retention or event_retention_size"
        );

        // The log can show a gap only for an origin whose name is known. For any other, only the mark advances.
        self.arrivals.push(match origin {
            Some(origin) => Arrival::Gap(EventRange::new(
                origin,
                first.generation,
                first.sequence..=last,
            )),
            None => Arrival::Missed(upto),
        });
    }

    /// Passes the new events to the store. Call it only after `on_event` has seen all of the core's output. The core's
    /// marks already cover the events in that output. If the marks reached the store first, it would drop those events
    /// as duplicates.
    pub(super) fn flush(&mut self, core: &Node) {
        if std::mem::take(&mut self.log_grown) {
            self.store.wake();
        }
        if std::mem::take(&mut self.marks_due) {
            self.note_marks(core);
        }
        // The store confirms these with `Durable::Received`.
        if !self.arrivals.is_empty() {
            self.store.receive(std::mem::take(&mut self.arrivals));
        }
    }

    /// Persists the core's marks that are ahead of the store's, such as those set by a join, so that the next run does
    /// not fetch the skipped events. `Arrival::Missed` advances a mark without logging anything.
    fn note_marks(&mut self, core: &Node) {
        let this_run = (self.local.hash(), core.state().generation);
        for mark in core.event_marks() {
            // The store needs no mark for this run's own events, since it had them before the core did.
            let is_from_this_run = (mark.upto.origin, mark.upto.generation) == this_run;
            if !is_from_this_run && !self.marks.know(&mark.upto) {
                self.marks.advance(&mark.upto);
                self.arrivals.push(Arrival::Missed(mark.upto));
            }
        }
    }
}

/// Logs a change in the set of stalled transfers.
pub(super) fn log_stalls(stalls: &[EventStall]) {
    if stalls.is_empty() {
        return tracing::info!("no transfer of events is stalled any more");
    }

    let named: Vec<_> = stalls
        .iter()
        .take(NAMED_MAX)
        .map(ToString::to_string)
        .collect();
    tracing::warn!(
        stalled = stalls.len(),
        "events are stalled: {}; run `rumord doctor` here and on those members",
        named.join(", ")
    );
}
