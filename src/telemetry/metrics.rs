//! Prometheus metrics. Histograms are recorded as events occur; most other values are copied from
//! the node's snapshot at scrape time.
//!
//! No label holds a member's name, an address, or anything a peer or client chooses, so the number
//! of series does not depend on the cluster.

mod describe;
mod transfers;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use metrics::{Counter, Histogram, counter, gauge, histogram, with_local_recorder};
use metrics_exporter_prometheus::{Matcher, PrometheusBuilder, PrometheusRecorder};
use tokio::sync::watch;

use super::counters::{Counters, Label};
use super::incidents::{Incident, Incidents};
use super::locks::LockGauges;
use super::{incidents, process};
use crate::api::{GAP_KIND, HEALTH_KIND, USER_KIND};
use crate::member::Status;
use crate::node::{SendFailures, Snapshot};
use crate::protocol::{
    Direction, Event, EventCount, EventKind, ProbeKind, ProbeOutcome, Queue, Rejection, Stats,
    SuspicionOutcome, Transport,
};
use crate::wire::MessageKind;

const MEMBERS: &str = "rumord_members";
const PROBES: &str = "rumord_probes_total";
const PROBE_RTT: &str = "rumord_probe_rtt_seconds";
const SUSPICIONS: &str = "rumord_suspicions_total";
const REFUTATIONS: &str = "rumord_refutations_total";
const EVICTIONS: &str = "rumord_evictions_total";
const DETECTION: &str = "rumord_detection_seconds";
const CONVERGENCE: &str = "rumord_convergence_seconds";
const MISTAKE: &str = "rumord_mistake_seconds";
const FALSE_DEATHS: &str = "rumord_false_deaths_total";
const MESSAGES: &str = "rumord_messages_total";
const BYTES: &str = "rumord_bytes_total";
const REJECTED: &str = "rumord_rejected_total";
const PLAIN_ACCEPTED: &str = "rumord_plain_accepted_total";
const DROPPED: &str = "rumord_dropped_total";
const STREAMS_FAILED: &str = "rumord_streams_failed_total";
const SEND_FAILURES: &str = "rumord_udp_send_failures_total";
const STREAM_ANSWERED: &str = "rumord_stream_answered_timestamp_seconds";
const LATENESS: &str = "rumord_timer_lateness_seconds";
const LOCAL_HEALTH: &str = "rumord_local_health";
const CLOCK_SKEW: &str = "rumord_clock_skew_seconds";
const AGREEMENT_RATIO: &str = "rumord_agreement_ratio";
const UNREACHED: &str = "rumord_unreachable_pairs";
const QUEUE_LENGTH: &str = "rumord_queue_length";
const EXCHANGES: &str = "rumord_exchanges_total";
const NEEDLESS: &str = "rumord_exchanges_needless_total";
const FAILED: &str = "rumord_exchanges_failed_total";
const EXCHANGED: &str = "rumord_exchanged_records_total";
const BUSY: &str = "rumord_busy_total";
const EVENTS: &str = "rumord_events_total";
const EVENTS_LOST: &str = "rumord_events_lost_total";
const IDEMPOTENCY_KEYS: &str = "rumord_idempotency_keys";
const STORE_WORK: &str = "rumord_store_work_seconds";
const STORE_COMMIT: &str = "rumord_store_commit_seconds";
const STORE_FAILING: &str = "rumord_store_failing";
const STORE_FAILURES: &str = "rumord_store_failures_total";
const RELOAD_FAILING: &str = "rumord_reload_failing";
const BUILD_INFO: &str = "rumord_build_info";

/// From a local round trip to one between continents.
const RTT_BUCKETS: [f64; 12] = [
    0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 1.0,
];
/// From the shortest silence that the failure detector tolerates to far beyond the longest default.
const DETECTION_BUCKETS: [f64; 12] = [
    1.0, 2.0, 2.5, 3.0, 4.0, 5.0, 5.5, 6.0, 7.0, 10.0, 15.0, 30.0,
];
/// From a quickly refuted suspicion to a long partition.
const MISTAKE_BUCKETS: [f64; 12] = [
    0.01, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0, 120.0, 600.0,
];
/// From one gossip round to the time needed to declare a member dead.
const CONVERGENCE_BUCKETS: [f64; 12] = [
    0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0, 120.0,
];
/// From scheduler jitter to a suspended process.
const LATENESS_BUCKETS: [f64; 11] = [
    0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.5, 1.0, 5.0,
];
/// From a commit in memory to a disk that hangs.
const COMMIT_BUCKETS: [f64; 12] = [
    0.000_05, 0.000_1, 0.000_25, 0.000_5, 0.001, 0.002_5, 0.005, 0.01, 0.025, 0.1, 0.5, 2.5,
];

/// The metrics of one agent. They have their own recorder instead of the process-wide one, so that a program can run
/// several agents.
pub struct Metrics {
    recorder: Arc<PrometheusRecorder>,
    probe_rtt: Histogram,
    detection: Histogram,
    convergence: Histogram,
    lateness: Histogram,
    /// The times for which running members were wrongly listed as suspect, and as dead.
    mistake_suspect: Histogram,
    mistake_dead: Histogram,
    /// One for each kind of event.
    events: Vec<(&'static str, Counter)>,
    counters: Counters,
    /// Recent pauses, crashes and stalls. They are not exported; the agent reports a problem if they recur.
    incidents: Mutex<Incidents>,
    /// The length of the latest stall, a time in which this process did not run.
    pub(crate) stalls: watch::Sender<Duration>,
}

impl Metrics {
    /// Creates the metrics with all counters at zero.
    #[must_use]
    pub fn new() -> Self {
        let recorder = Arc::new(recorder());
        let metrics = with_local_recorder(&*recorder, || {
            describe::all();
            transfers::register();
            // A series is exported only once it is registered, so give each its initial value.
            if cfg!(feature = "locks") {
                LockGauges::default().record();
            }

            gauge!(BUILD_INFO, "version" => env!("CARGO_PKG_VERSION")).set(1.0);
            gauge!(RELOAD_FAILING).set(0.0);
            counter!(SEND_FAILURES).absolute(0);
            set_calls((0, 0));
            // Register these now, so that they are exported before the first commit.
            let _ = [histogram!(STORE_WORK), histogram!(STORE_COMMIT)];

            let kinds = EventKind::ALL.iter().map(|kind| kind.as_str());
            let kinds = kinds.chain([USER_KIND, GAP_KIND, HEALTH_KIND]);
            let events = kinds.map(|kind| (kind, counter!(EVENTS, "kind" => kind)));
            Metrics {
                recorder: Arc::clone(&recorder),
                probe_rtt: histogram!(PROBE_RTT),
                detection: histogram!(DETECTION),
                convergence: histogram!(CONVERGENCE),
                lateness: histogram!(LATENESS),
                mistake_suspect: histogram!(MISTAKE, "status" => Status::Suspect.as_str()),
                mistake_dead: histogram!(MISTAKE, "status" => Status::Dead.as_str()),
                events: events.collect(),
                counters: Counters::new(),
                incidents: Mutex::default(),
                stalls: watch::Sender::default(),
            }
        });

        // A counter that is never touched would not be shown as 0.
        for (_, counter) in &metrics.events {
            counter.absolute(0);
        }
        metrics.counters.zero();
        metrics
    }

    /// Updates the metrics that are derived from protocol events.
    pub fn observe(&self, event: &Event) {
        if let Some(length) = incidents::stall(event) {
            self.incidents().add(Instant::now(), Incident::Stall);
            self.stalls.send_replace(length);
        }

        match event {
            Event::ProbeAnswered(rtt) => self.probe_rtt.record(rtt.as_secs_f64()),
            Event::Late(lateness) => {
                self.lateness.record(lateness.as_secs_f64());
                self.incidents().on_late_timer(*lateness);
            }
            Event::Mistake {
                member,
                status,
                lasted,
            } => {
                self.incidents().on_refutation(member, *lasted);
                let lengths = match status {
                    Status::Dead => &self.mistake_dead,
                    _ => &self.mistake_suspect,
                };
                lengths.record(lasted.as_secs_f64());
            }
            Event::Member(change) => {
                self.incidents().on_member(change);
                self.logged(change.kind.as_str());
                // The detection time is measured only for deaths that this node declared itself (the rule "own"), and
                // not for those that it learnt by gossip.
                let own_verdict = change
                    .evidence
                    .as_ref()
                    .filter(|evidence| evidence.rule == "own");
                if let (EventKind::MemberDead, Some(evidence)) = (change.kind, own_verdict) {
                    self.detection.record(evidence.silence.as_secs_f64());
                }
            }
            Event::RestartAnnounced(member) => self.incidents().on_announced_restart(member),
            _ => self.recording(|| transfers::record(event)),
        }
    }

    pub(super) fn observe_send_failures(&self, failures: &SendFailures) {
        self.recording(|| counter!(SEND_FAILURES).increment(failures.failed));
        self.incidents().on_send_failures(failures);
    }

    /// The protocol task takes this lock too, so hold it only briefly.
    pub(crate) fn incidents(&self) -> MutexGuard<'_, Incidents> {
        self.incidents
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Renders all metrics in the Prometheus text format, as of `snapshot`.
    #[must_use]
    pub fn render(&self, snapshot: &Snapshot) -> String {
        self.recording(|| export(snapshot));
        let mut text = self.recorder.handle().render();
        text.push_str(&process::render());
        text
    }

    /// Folds recorded samples into histograms, and drops expired incidents.
    pub fn upkeep(&self) {
        self.recorder.handle().run_upkeep();
        self.incidents().expire();
    }

    /// Runs `record` with this agent's recorder as the current one.
    pub(crate) fn recording(&self, record: impl FnOnce()) {
        with_local_recorder(&*self.recorder, record);
    }

    pub(crate) fn counter(&self, label: impl Label) -> &Counter {
        label.counter(&self.counters)
    }

    /// Counts an entry of the event log.
    pub(crate) fn logged(&self, kind: &str) {
        if let Some((_, counter)) = self.events.iter().find(|(label, _)| *label == kind) {
            counter.increment(1);
        }
    }

    /// Records the result of reloading the configuration.
    pub(crate) fn reloaded(&self, succeeded: bool) {
        self.recording(|| gauge!(RELOAD_FAILING).set(f64::from(u8::from(!succeeded))));
    }

    /// Records the time that the cluster took to converge.
    pub(crate) fn converged(&self, after: Duration) {
        self.convergence.record(after.as_secs_f64());
    }
}

/// Sets the gauges of *calls*, which are deliveries to handlers and webhooks. Parked ones await an operator.
fn set_calls((waiting, parked): (u64, u64)) {
    gauge!(QUEUE_LENGTH, "queue" => "calls").set(waiting as f64);
    gauge!(QUEUE_LENGTH, "queue" => "parked-calls").set(parked as f64);
}

impl Default for Metrics {
    /// The same as [`Metrics::new`].
    fn default() -> Self {
        Self::new()
    }
}

fn recorder() -> PrometheusRecorder {
    let buckets: [(&str, &[f64]); 7] = [
        (PROBE_RTT, &RTT_BUCKETS),
        (DETECTION, &DETECTION_BUCKETS),
        (CONVERGENCE, &CONVERGENCE_BUCKETS),
        (LATENESS, &LATENESS_BUCKETS),
        (MISTAKE, &MISTAKE_BUCKETS),
        (STORE_WORK, &COMMIT_BUCKETS),
        (STORE_COMMIT, &COMMIT_BUCKETS),
    ];
    let mut builder = PrometheusBuilder::new();
    for (name, bounds) in buckets {
        // This fails only for an empty bucket list, in which case the default summary is used.
        builder = match builder.set_buckets_for_metric(Matcher::Full(name.into()), bounds) {
            Ok(builder) => builder,
            Err(_) => return PrometheusBuilder::new().build_recorder(),
        };
    }
    builder.build_recorder()
}

/// Copies values from the snapshot. Fixed label sets are exported even at zero, so that rates are
/// defined from the start.
fn export(snapshot: &Snapshot) {
    for status in Status::ALL {
        gauge!(MEMBERS, "status" => status.as_str()).set(snapshot.count(status) as f64);
    }

    // The share of alive members that are known to have the same member table as this node.
    let agreement = &snapshot.agreement;
    let ratio = agreement.agree as f64 / agreement.alive.max(1) as f64;
    gauge!(AGREEMENT_RATIO).set(ratio);

    let by_datagram = snapshot.unreached_by_datagram() as f64;
    gauge!(UNREACHED, "transport" => Transport::Datagram.as_str()).set(by_datagram);
    let by_stream = snapshot.unreached_by_stream() as f64;
    gauge!(UNREACHED, "transport" => Transport::Stream.as_str()).set(by_stream);

    gauge!(CLOCK_SKEW).set(f64::from(snapshot.node.clock_skew));
    gauge!(LOCAL_HEALTH).set(f64::from(snapshot.node.local_health));

    gauge!(QUEUE_LENGTH, "queue" => "updates").set(snapshot.node.queued_updates as f64);
    for (queue, length) in snapshot.node.queues {
        gauge!(QUEUE_LENGTH, "queue" => queue.as_str()).set(length as f64);
    }
    // "store" counts the unwritten entries of the event log, "arrivals" the unwritten events received, and "events" the
    // local events that await broadcast.
    let store = &snapshot.node.store;
    gauge!(QUEUE_LENGTH, "queue" => "store").set(store.unsaved_events as f64);
    gauge!(QUEUE_LENGTH, "queue" => "arrivals").set(store.unsaved_arrivals as f64);
    gauge!(QUEUE_LENGTH, "queue" => "events").set(snapshot.node.backlog.events as f64);

    gauge!(IDEMPOTENCY_KEYS).set(store.keys as f64);
    gauge!(STORE_FAILING).set(f64::from(u8::from(store.failure.is_some())));
    counter!(STORE_FAILURES).absolute(store.failures);

    let stats = &snapshot.node.stats;
    counter!(EVENTS_LOST).absolute(stats.events.get(EventCount::Missed));
    counter!(REFUTATIONS).absolute(stats.refutations);
    counter!(EVICTIONS).absolute(stats.evictions);
    counter!(FALSE_DEATHS).absolute(stats.false_deaths);
    counter!(STREAMS_FAILED).absolute(stats.streams_failed);
    counter!(PLAIN_ACCEPTED).absolute(snapshot.node.sealing.plain_accepted);

    let answered = snapshot
        .node
        .stream_answered
        .unwrap_or(SystemTime::UNIX_EPOCH);
    let since_epoch = answered
        .duration_since(SystemTime::UNIX_EPOCH)
        .unwrap_or_default();
    gauge!(STREAM_ANSWERED).set(since_epoch.as_secs_f64());

    export_traffic(stats);
    export_detection(stats);
    export_exchanges(stats);
    transfers::export(stats);
}

fn export_exchanges(stats: &Stats) {
    counter!(EXCHANGES).absolute(stats.exchanges);
    counter!(NEEDLESS).absolute(stats.exchanges_needless);
    counter!(FAILED).absolute(stats.exchanges_failed);
    counter!(EXCHANGED).absolute(stats.exchanged_records);
    counter!(BUSY).absolute(stats.busy);
}

fn export_traffic(stats: &Stats) {
    for &direction in Direction::ALL {
        for &transport in Transport::ALL {
            // Some kinds share a label, so add their counts up first.
            let mut counts = std::collections::BTreeMap::<_, u64>::new();
            for &kind in MessageKind::ALL {
                *counts.entry(kind.counted_as()).or_default() +=
                    stats.messages.get((direction, kind, transport));
            }
            for (kind, count) in counts {
                counter!(
                    MESSAGES,
                    "direction" => direction.as_str(),
                    "kind" => kind.as_str(),
                    "transport" => transport.as_str(),
                )
                .absolute(count);
            }
            let count = stats.bytes.get((direction, transport));
            counter!(
                BYTES, "direction" => direction.as_str(), "transport" => transport.as_str(),
            )
            .absolute(count);
        }
    }
    for &reason in Rejection::ALL {
        counter!(REJECTED, "reason" => reason.as_str()).absolute(stats.rejected.get(reason));
    }
    for &queue in Queue::ALL {
        let count = stats.dropped.get(queue);
        counter!(DROPPED, "queue" => queue.as_str()).absolute(count);
    }
}

fn export_detection(stats: &Stats) {
    for &kind in ProbeKind::ALL {
        for &outcome in ProbeOutcome::ALL {
            let count = stats.probes.get((kind, outcome));
            counter!(PROBES, "kind" => kind.as_str(), "outcome" => outcome.as_str())
                .absolute(count);
        }
    }
    for &outcome in SuspicionOutcome::ALL {
        let count = stats.suspicions.get(outcome);
        counter!(SUSPICIONS, "outcome" => outcome.as_str()).absolute(count);
    }
}

impl Metrics {
    /// Records the numbers of pending and parked deliveries.
    pub(crate) fn measured_calls(&self, calls: (u64, u64)) {
        self.recording(|| set_calls(calls));
    }

    /// Records the statement time and commit time of a transaction.
    pub(crate) fn committed(&self, work: Duration, commit: Duration) {
        self.recording(|| {
            histogram!(STORE_WORK).record(work);
            histogram!(STORE_COMMIT).record(commit);
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::daemon::http::tests::snapshot;
    use crate::member::{Generation, Incarnation};
    use crate::protocol::{Evidence, MemberEvent};
    use crate::telemetry::counters::KeyOutcome;

    fn death(rule: &'static str) -> Event {
        Event::Member(MemberEvent {
            kind: EventKind::MemberDead,
            member: "n3".parse().expect("valid"),
            address: None,
            rival: None,
            generation: Generation(1),
            incarnation: Incarnation(0),
            from: Some(Status::Suspect),
            to: Status::Dead,
            evidence: Some(Evidence {
                phi: 9.8,
                witnesses: 3,
                ..Evidence::new(rule, Duration::from_millis(5600))
            }),
        })
    }

    #[test]
    fn counters_and_gauges_follow_the_snapshot() {
        let metrics = Metrics::new();
        let mut snapshot = snapshot();
        let stats = &mut snapshot.node.stats;
        let key = (Direction::Sent, MessageKind::Ping, Transport::Datagram);
        stats.messages.add(key, 7);
        let key = (ProbeKind::Direct, ProbeOutcome::Acked);
        stats.probes.add(key, 5);
        let text = metrics.render(&snapshot);
        for line in [
            "rumord_members{status=\"alive\"} 2",
            "rumord_members{status=\"left\"} 0",
            "rumord_messages_total{direction=\"sent\",kind=\"ping\",transport=\"datagram\"} 7",
            "rumord_probes_total{kind=\"direct\",outcome=\"acked\"} 5",
            "rumord_probes_total{kind=\"stream\",outcome=\"void\"} 0",
            "rumord_suspicions_total{outcome=\"raised\"} 0",
            "rumord_events_total{kind=\"member-up\"} 0",
            "rumord_events_total{kind=\"user\"} 0",
            "rumord_idempotency_total{outcome=\"replayed\"} 0",
            "rumord_idempotency_keys 0",
            "rumord_queue_length{queue=\"events\"} 0",
            "rumord_queue_length{queue=\"relays\"} 0",
            "rumord_dropped_total{queue=\"relays\"} 0",
            "rumord_queue_length{queue=\"arrivals\"} 0",
            "rumord_queue_length{queue=\"updates\"} 0",
            "rumord_queue_length{queue=\"calls\"} 0",
            "rumord_queue_length{queue=\"parked-calls\"} 0",
            "rumord_convergence_seconds_count 0",
            "rumord_local_health 0",
            "rumord_agreement_ratio 1",
            "rumord_clock_skew_seconds 0",
            "rumord_unreachable_pairs{transport=\"datagram\"} 0",
            "rumord_unreachable_pairs{transport=\"stream\"} 0",
            "rumord_refutations_total 0",
            "rumord_evictions_total 0",
            "rumord_exchanges_needless_total 0",
            "rumord_busy_total 0",
            "rumord_streams_failed_total 0",
            "rumord_stream_answered_timestamp_seconds 1764516060",
        ] {
            assert!(text.lines().any(|held| held == line), "{line} in\n{text}");
        }
        assert!(text.contains("rumord_build_info{version=\"0."), "{text}");
    }

    #[test]
    fn only_own_verdicts_count_as_detections() {
        let metrics = Metrics::new();
        metrics.observe(&death("own"));
        metrics.observe(&death("told"));
        metrics.observe(&Event::ProbeAnswered(Duration::from_micros(300)));
        metrics.observe(&Event::Late(Duration::from_millis(2)));
        metrics.observe(&Event::Mistake {
            member: "n3".parse().expect("valid"),
            status: Status::Dead,
            lasted: Duration::from_secs(20),
        });
        metrics.upkeep();
        let text = metrics.render(&snapshot());
        for line in [
            "rumord_detection_seconds_count 1",
            "rumord_detection_seconds_bucket{le=\"5.5\"} 0",
            "rumord_detection_seconds_bucket{le=\"6\"} 1",
            "rumord_events_total{kind=\"member-dead\"} 2",
            "rumord_probe_rtt_seconds_bucket{le=\"0.0005\"} 1",
            "rumord_timer_lateness_seconds_count 1",
            "rumord_mistake_seconds_bucket{status=\"dead\",le=\"10\"} 0",
            "rumord_mistake_seconds_bucket{status=\"dead\",le=\"30\"} 1",
            "rumord_false_deaths_total 0",
        ] {
            assert!(text.lines().any(|held| held == line), "{line} in\n{text}");
        }
    }

    #[test]
    fn series_count_is_independent_of_members_and_events() {
        let metrics = Metrics::new();
        let series = |snapshot: &Snapshot| {
            let text = metrics.render(snapshot);
            let samples = text.lines().filter(|line| !line.starts_with('#'));
            let names = samples.filter_map(|line| Some(line.rsplit_once(' ')?.0.to_owned()));
            names.collect::<std::collections::BTreeSet<String>>()
        };
        let mut snapshot = snapshot();
        let before = series(&snapshot);
        for number in 0..200 {
            let mut member = snapshot.members[1].clone();
            member.name = format!("more-{number}").parse().expect("valid");
            snapshot.members.push(member);
        }
        for rule in ["own", "told"] {
            metrics.observe(&death(rule));
        }
        metrics.observe(&Event::ProbeAnswered(Duration::from_micros(300)));
        metrics.observe(&Event::Late(Duration::from_millis(2)));
        for kind in EventKind::ALL.iter().map(|kind| kind.as_str()) {
            metrics.logged(kind);
        }
        metrics.counter(KeyOutcome::Full).increment(1);
        metrics.measured_calls((7, 8));
        metrics.converged(Duration::from_secs(1));
        metrics.committed(Duration::from_millis(1), Duration::from_millis(1));
        assert_eq!(series(&snapshot), before);
        assert!(before.len() > 100, "{}", before.len());
    }

    #[test]
    fn every_metric_has_help_and_no_member_is_named() {
        let text = Metrics::new().render(&snapshot());
        for line in text.lines().filter(|line| line.starts_with("# TYPE ")) {
            let name = line.split_whitespace().nth(2).unwrap_or_default();
            assert!(
                text.contains(&format!("# HELP {name} ")),
                "{name} has no help"
            );
        }
        assert!(
            !text.contains("\"n1\"") && !text.contains("127.0.0.1"),
            "{text}"
        );
    }
}
