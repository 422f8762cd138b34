//! The result of a run: per-node figures and violated expectations.

use std::fmt;
use std::sync::PoisonError;
use std::time::Duration;

use rumord_scenario::index;

use super::ledger::Ledger;
use super::node::Node;
use super::stage::Stage;

const KIB: f64 = 1024.0;
/// The default bounds for each agent.
const MEMORY_GROWTH_MIB: f64 = 4.0;
const FILES_GROWTH: u64 = 8;
const THREADS_GROWTH: u64 = 4;
const LOG_KIB_PER_MINUTE: f64 = 64.0;
/// Memory per logged user event, including its key and delivery state.
const EVENT_KIB: f64 = 1.25;
/// Capacity of the in-memory event log.
const EVENTS_MAX: usize = 16_384;
/// Limit for the 99th percentile of `/livez` on a healthy node, on a busy machine.
const LIVE_WITHIN: Duration = Duration::from_secs(3);

/// The outcome of a run.
pub struct Outcome {
    table: String,
    violations: Vec<String>,
}

/// The event and death totals of one node.
struct Account {
    held: usize,
    missing: Vec<String>,
    doubled: u64,
    deaths: usize,
    /// Deaths that no fault explains.
    mistakes: Vec<String>,
}

impl Outcome {
    /// Evaluates a run.
    pub fn new(stage: &Stage, ledger: &Ledger) -> Self {
        let accounts: Vec<Account> = stage
            .nodes
            .iter()
            .map(|node| Account::new(stage, node, ledger))
            .collect();
        let minutes = stage.running_time().as_secs_f64() / 60.0;
        let mut outcome = Outcome {
            table: head(),
            violations: stage.violations(),
        };
        outcome.violations.extend(ledger.contradictions());
        for (node, account) in stage.nodes.iter().zip(&accounts) {
            outcome.table.push_str(&row(node, account, minutes));
            outcome.judge(stage, node, account, minutes);
        }
        let suspicions = stage
            .nodes
            .iter()
            .map(|node| node.samples().counts().suspicions);
        let suspicions = suspicions.sum::<u64>();
        if stage
            .timeline
            .bounds
            .suspicions
            .is_some_and(|most| suspicions > most)
        {
            outcome.violations.push(format!("{suspicions} suspicions"));
        }
        outcome.table.push_str(&totals(stage, ledger, &accounts));
        outcome
    }

    /// Whether all expectations held.
    pub fn passed(&self) -> bool {
        self.violations.is_empty()
    }

    /// The events that `node` is missing.
    pub fn missing(node: &Node, ledger: &Ledger) -> Vec<String> {
        if !node.is_member() {
            return Vec::new();
        }
        let (tail, since) = (node.tail(), node.member_since());
        ledger.with_answered(|answered| {
            let due = answered
                .iter()
                .filter(|(_, answered)| !node.memory || answered.sent > since);
            let missing = due.filter(|(key, _)| !tail.events.contains_key(*key));
            missing.map(|(key, _)| key.clone()).collect()
        })
    }

    /// Records one node's violations and exceeded limits.
    fn judge(&mut self, stage: &Stage, node: &Node, account: &Account, minutes: f64) {
        let (name, bounds, samples) = (&node.name, &stage.timeline.bounds, node.samples());
        let mut wrong = |what: String| self.violations.push(format!("{name}: {what}"));
        if !account.missing.is_empty() {
            let some = &account.missing[..account.missing.len().min(5)];
            wrong(format!("lacks {} events: {some:?}", account.missing.len()));
        }
        if account.doubled > 0 {
            wrong(format!("{} events were there twice", account.doubled));
        }
        account.mistakes.iter().cloned().for_each(&mut wrong);
        node.tail().violations.iter().cloned().for_each(&mut wrong);
        let per_minute = node.log_bytes() as f64 / KIB / minutes;
        if per_minute > bounds.log_kib_per_minute.unwrap_or(LOG_KIB_PER_MINUTE) {
            let end = node.log_end(10);
            wrong(format!(
                "{per_minute:.1} KiB of log a minute, such as\n{end}"
            ));
        }
        if percentile(samples.latencies()) > LIVE_WITHIN {
            wrong(format!("/livez took {:?}", percentile(samples.latencies())));
        }
        let (Some(start), Some(end)) = (samples.start, samples.last) else {
            return wrong("was never measured".to_owned());
        };
        let growth = (end.resident_kib as f64 - start.resident_kib as f64) / KIB;
        let log = EVENT_KIB * account.held.min(EVENTS_MAX) as f64 / KIB;
        if growth > bounds.memory_growth_mib.unwrap_or(MEMORY_GROWTH_MIB) + log {
            wrong(format!(
                "grew by {growth:.1} MiB, of which {log:.1} for its log"
            ));
        }
        if end.files > start.files + bounds.files_growth.unwrap_or(FILES_GROWTH) {
            wrong(format!("{} files instead of {}", end.files, start.files));
        }
        if end.threads > start.threads + bounds.threads_growth.unwrap_or(THREADS_GROWTH) {
            wrong(format!(
                "{} threads instead of {}",
                end.threads, start.threads
            ));
        }
    }
}

impl Account {
    fn new(stage: &Stage, node: &Node, ledger: &Ledger) -> Self {
        let missing = Outcome::missing(node, ledger);
        let outages = stage.outages.lock();
        let outages = outages.unwrap_or_else(PoisonError::into_inner);
        let tail = node.tail();
        let unexcused = tail.deaths.iter().filter(|death| {
            let observer = node.number - 1;
            let is_justified_at = |time| {
                index(&death.member)
                    .is_some_and(|member| outages.excuse(stage.timeline, observer, member, time))
            };

            // A peer's verdict can wait in the socket of a paused agent. The agent's own verdicts cannot.
            let is_told = death.entry["evidence"]["rule"] == "told";
            let resumed = outages.recent_resumption(observer, death.time);
            let was_queued = is_told && resumed.is_some_and(is_justified_at);
            !is_justified_at(death.time) && !was_queued
        });
        let told = unexcused.map(|death| {
            let age = death.time.elapsed().unwrap_or_default();
            let at = stage.running_time().as_secs_f64() - age.as_secs_f64();
            format!(
                "declared {} dead after {at:.1} real seconds without a long outage: {}",
                death.member, death.entry
            )
        });
        Account {
            held: tail.events.len(),
            missing,
            doubled: tail.doubled,
            deaths: tail.deaths.len(),
            mistakes: told.collect(),
        }
    }
}

/// The columns and their widths.
const COLUMNS: [(&str, usize); 15] = [
    ("node", 5),
    ("starts", 7),
    ("RSS MiB start-end/max", 23),
    ("fds", 11),
    ("threads", 9),
    ("cpu %", 7),
    ("log KiB/min", 13),
    ("probes", 8),
    ("suspicions", 12),
    ("deaths", 8),
    ("false", 7),
    ("events", 8),
    ("twice", 7),
    ("lost", 6),
    ("/livez p99", 12),
];

fn head() -> String {
    line(&COLUMNS.map(|(name, _)| name.to_owned()))
}

/// One line of the table: the first column to the left, the others to the right.
fn line(cells: &[String; 15]) -> String {
    let padded = cells.iter().zip(COLUMNS).enumerate();
    let padded = padded.map(|(place, (cell, (_, width)))| match place {
        0 => format!("{cell:<width$}"),
        _ => format!("{cell:>width$}"),
    });
    padded.collect::<String>() + "\n"
}

fn row(node: &Node, account: &Account, minutes: f64) -> String {
    let samples = node.samples();
    let counts = samples.counts();
    let mib = |kib: u64| kib as f64 / KIB;
    let (Some(start), Some(end)) = (samples.start, samples.last) else {
        return format!("{:<5} was never measured\n", node.name);
    };
    let memory = [
        start.resident_kib,
        end.resident_kib,
        samples.resident_kib_max,
    ]
    .map(mib);
    line(&[
        node.name.clone(),
        samples.lives.to_string(),
        format!("{:.1}-{:.1}/{:.1}", memory[0], memory[1], memory[2]),
        format!("{}-{}/{}", start.files, end.files, samples.files_max),
        format!("{}-{}", start.threads, end.threads),
        format!("{:.1}", samples.processor_percent()),
        format!("{:.1}", node.log_bytes() as f64 / KIB / minutes),
        counts.probes.to_string(),
        counts.suspicions.to_string(),
        account.deaths.to_string(),
        account.mistakes.len().to_string(),
        account.held.to_string(),
        account.doubled.to_string(),
        account.missing.len().to_string(),
        format!("{:.1?}", percentile(samples.latencies())),
    ])
}

/// The cluster-wide totals.
fn totals(stage: &Stage, ledger: &Ledger, accounts: &[Account]) -> String {
    let events = ledger.totals();
    let agreements = stage.agreements.lock();
    let agreements = agreements.unwrap_or_else(PoisonError::into_inner);
    let agreed: Vec<String> = agreements
        .iter()
        .map(|took| format!("{took:.2?}"))
        .collect();
    let rejected: u64 = stage
        .nodes
        .iter()
        .map(|node| node.samples().counts().rejected)
        .sum();
    let refuted: u64 = stage
        .nodes
        .iter()
        .map(|node| node.samples().counts().false_deaths)
        .sum();
    let mistakes: usize = accounts.iter().map(|account| account.mistakes.len()).sum();
    format!(
        "events    {} sent, {} answered (in {} answers; {} requests without one), \
         {} lost, {} doubled\n\
         deaths    {} logged, {} of members that came back in the same life, {} without a reason\n\
         packets   {} refused\n\
         agreement after {}\n",
        events.sent,
        events.answered,
        events.answers,
        events.failures,
        accounts
            .iter()
            .map(|account| account.missing.len())
            .sum::<usize>(),
        accounts.iter().map(|account| account.doubled).sum::<u64>(),
        accounts.iter().map(|account| account.deaths).sum::<usize>(),
        refuted,
        mistakes,
        rejected,
        agreed.join(", "),
    )
}

/// The 99th percentile.
fn percentile(all: &[Duration]) -> Duration {
    let mut sorted = all.to_vec();
    sorted.sort_unstable();
    let place = (sorted.len() * 99).div_ceil(100).saturating_sub(1);
    sorted.get(place).copied().unwrap_or_default()
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.table)?;
        match self.violations[..] {
            [] => f.write_str("all held"),
            _ => {
                writeln!(f, "{} did not hold:", self.violations.len())?;
                f.write_str(&self.violations.join("\n"))
            }
        }
    }
}
