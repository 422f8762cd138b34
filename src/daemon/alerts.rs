//! Sends problems to the handlers and webhooks that have the kind `problem`.
//!
//! For each such *target*, an agent compares the problems that it lists with a [`ledger`] of what the target was told.
//! The differences wait for their [`schedule`], and then enter the outbox, the stored queue of deliveries, as one
//! [`message`].
//!
//! Each agent sends its own problems, such as a failing disk. A problem of the cluster, such as a dead member, should
//! be sent only once. The agents that have a target of the same name are therefore ranked, and only the first three,
//! the target's *candidates*, look for such problems. Each waits longer than the one before, and learns by
//! [gossip](reports) what the others have delivered. There is no consensus, so a message can still arrive twice.
//!
//! The end of a problem is not sent while the problem may only be hidden from this agent:
//!
//! - Another candidate still lists it. Problems such as flapping depend on what an agent has witnessed.
//! - This agent does not have the whole member table, or has started within the last minute.
//! - A member that it concerns is restarting, which excuses failing checks.
//! - Its service may be on a dead member whose services this agent has never seen.

mod key;
mod ledger;
mod message;
mod reports;
mod schedule;
mod sender;
mod text;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval};

pub(crate) use self::ledger::Records;
pub(crate) use self::reports::initial_attribute;
use self::reports::{Peers, Report};
use self::sender::Sender;
use super::diagnostics::problems::events;
use super::handlers::Recipient;
use super::http::routes::diagnostics::problems;
use super::http::state::App;
use crate::api::Problem;
use crate::member::Attribute;
use crate::util::task::SpawnBoxed;

/// The time between two looks at the problems.
const TICK: Duration = Duration::from_secs(5);
/// An agent without problems of its own looks for them less often, because that reads its configuration.
const TICKS_PER_IDLE_LOOK: u32 = 3;

/// The task that sends problems. It runs only while a target wants them.
pub(crate) struct Alerts {
    app: App,
    records: Arc<Records>,
    recipients: Vec<Recipient>,
    task: JoinSet<()>,
}

impl Alerts {
    pub(crate) fn start(app: App, records: Arc<Records>, recipients: &[Recipient]) -> Self {
        let mut alerts = Alerts {
            app,
            records,
            recipients: Vec::new(),
            task: JoinSet::new(),
        };
        alerts.replace(recipients);
        alerts
    }

    /// Follows a reload. If the targets of problems have changed, the waits of unsent problems begin again.
    pub(crate) fn replace(&mut self, all: &[Recipient]) {
        let wanted = all.iter().filter(|it| it.target.filter.takes_problems());
        let recipients = Vec::from_iter(wanted.cloned());
        if recipients == self.recipients {
            return;
        }

        let task = Task {
            app: self.app.clone(),
            records: Arc::clone(&self.records),
            senders: recipients.iter().cloned().map(Sender::new).collect(),
            own_problems: Vec::new(),
            saved: String::new(),
            published: None,
            unstored: JoinSet::new(),
        };
        self.recipients = recipients;
        self.task = JoinSet::new();
        self.task.spawn_boxed(task.run());
    }
}

struct Task {
    app: App,
    /// The ledgers of all targets.
    records: Arc<Records>,
    /// One for each target.
    senders: Vec<Sender>,
    own_problems: Vec<Problem>,
    /// The records as the store has them.
    saved: String,
    /// The last value of `Attribute::Alerts`, the reserved tag that tells the other agents what was delivered.
    published: Option<String>,
    /// The deliveries that run from memory, because the outbox could not store them.
    unstored: JoinSet<()>,
}

impl Task {
    async fn run(mut self) {
        self.saved = self.app.store.load_alerts().await.unwrap_or_default();
        let names = Vec::from_iter(self.senders.iter().map(Sender::name));
        self.records.restore(&self.saved, &names);
        // A reload has removed the last target, so only the attribute remains to be cleared.
        if self.senders.is_empty() {
            return self.publish().await;
        }

        // The schedules count ticks, so a pause of this agent does not make problems seem to have lasted.
        let mut ticks = 0;
        let mut timer = interval(TICK);
        timer.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let messages = tokio::select! {
                _ = timer.tick() => {
                    ticks += 1;
                    self.look(ticks).await
                }
                () = self.records.delivery() => Vec::new(),
            };
            // The other candidates must hear of a delivery even if the disk hangs.
            self.publish().await;
            self.save(messages).await;
        }
    }

    /// Returns the messages that are due, each with the name of its target.
    async fn look(&mut self, tick: u32) -> Vec<(String, String)> {
        let app = &self.app;
        // Ticks count from 1, so the first look reads them.
        if tick % TICKS_PER_IDLE_LOOK == 1 || !self.own_problems.is_empty() {
            self.own_problems = problems::of_agent(app, &*app.sampled().await).await;
            self.own_problems.retain(key::is_own);
        }

        let view = app.view();
        let all_reports = reports::read(&view.snapshot);
        // These are computed at most once, and only if this agent is a candidate for some target.
        let mut of_cluster = None;
        let mut messages = Vec::new();
        for sender in &mut self.senders {
            let peers = Peers::new(&all_reports, sender.name(), &view.snapshot);
            let mut listed = self.own_problems.clone();
            let is_candidate = peers.turn.is_some();
            if is_candidate {
                if of_cluster.is_none() {
                    of_cluster = Some(problems::all(app).await);
                }
                let all = of_cluster.iter().flatten();
                listed.extend(all.filter(|problem| !key::is_own(problem)).cloned());
            }

            // Failing deliveries are a problem too, but a target is not told of its own. After an outage, it would
            // otherwise get that message from every candidate.
            let failing = app.store.failing_calls().into_iter();
            let of_others = failing.filter(|calls| calls.target != sender.name());
            listed.extend(of_others.map(events::failing));

            let incidents = app.metrics.incidents().clone();
            let name = sender.name().to_owned();
            let body = self.records.edit(&name, |record| {
                sender.step(TICK * tick, listed, &peers, record, &view, &incidents)
            });
            messages.extend(body.map(|body| (name, body)));
        }
        messages
    }

    /// Gossips what this agent knows to be delivered, if that has changed.
    async fn publish(&mut self) {
        let report = |sender: &Sender| -> (String, Report) {
            let report = self
                .records
                .edit(sender.name(), |record| sender.report(record));
            (sender.name().to_owned(), report)
        };
        let value = reports::encode(&BTreeMap::from_iter(self.senders.iter().map(report)));
        if self.published.as_ref() == Some(&value) {
            return;
        }

        self.published = Some(value.clone());
        if let Err(error) = self.app.node.set_attribute(Attribute::Alerts, value).await {
            tracing::warn!(%error, "cannot tell the other agents which problems were sent");
        }
    }

    /// Stores the records if they have changed, and queues the `messages`.
    async fn save(&mut self, messages: Vec<(String, String)>) {
        let records = self.records.encode();
        if records == self.saved && messages.is_empty() {
            return;
        }
        let stored = self
            .app
            .store
            .save_alerts(records.clone(), messages.clone());
        if stored.await.is_ok() {
            self.saved = records;
            return;
        }

        // The store has failed. The messages may be about just that, so they are delivered without the outbox.
        while self.unstored.try_join_next().is_some() {}
        for (name, body) in messages {
            for sender in self.senders.iter().filter(|sender| sender.name() == name) {
                let recipient = sender.recipient.clone();
                let delivery = recipient.deliver_unstored(body.clone(), self.records.clone());
                self.unstored.spawn_boxed(delivery);
            }
        }
    }
}
