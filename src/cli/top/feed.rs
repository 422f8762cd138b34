//! Background threads that poll the agent: one each for the members, events, services and problems, and one for the
//! *explanation* of the selected member's status.
//!
//! A blocking query passes the index of the previous response, and returns when the data changes or its wait time ends.
//! Index 0 returns at once.

use std::cell::RefCell;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread;
use std::time::Duration;

use super::Message;
use super::events::Event;
use super::model::Update;
use super::services::Catalog;
use crate::api::ServiceInstances;
use crate::cli::client::requests::{AgentInfo, blocking};
use crate::cli::client::{Client, problems};
use crate::cli::diagnosis::explain;
use crate::cli::display::names::FullNames;
use crate::cli::events::entry::Entry;
use crate::cli::events::watch;
use crate::cli::output::escape;
use crate::cli::service::list;
use crate::cli::{EXIT_FAILED, EXIT_UNREACHABLE, Failure};

/// The agent refreshes phi and RTT at this interval. Table changes arrive immediately.
const SAMPLE_PERIOD: Duration = Duration::from_secs(1);
/// Minimum interval between table updates, so that a busy cluster does not cause a request for every change.
const TABLE_PAUSE: Duration = Duration::from_millis(100);
/// Delay before retrying an unreachable agent.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// Wait time of each blocking query for events.
const EVENTS_WAIT: Duration = Duration::from_secs(20);
/// Wait time of each blocking query for services. It also bounds how late top sees that the agent no longer knows the
/// whole cluster (`complete` is false), because that alone does not end the query.
const SERVICES_WAIT: Duration = Duration::from_secs(10);
/// Extends the pause between service updates, so that a large catalog costs a bounded share of the
/// agent's time: 5,000 instances are read at most every 2 s.
const PAUSE_PER_INSTANCE: Duration = Duration::from_micros(400);
/// Number of past events shown at startup.
const EVENTS_AT_START: u64 = 50;
/// Maximum events per request.
const PAGE: u64 = 200;

/// Handle to the polling threads.
pub(super) struct Feed {
    /// Tells the thread for explanations which member to poll, if any.
    wanted: Sender<Option<String>>,
    /// The member that was last sent through `wanted`.
    explained: RefCell<Option<String>>,
}

/// Reports the exit of the thread with this name, even after a panic.
struct ExitGuard(Sender<Message>, &'static str);

impl Drop for ExitGuard {
    fn drop(&mut self) {
        // Sending fails only if the main loop has exited.
        let _ = self.0.send(Message::Ended(self.1));
    }
}

impl Feed {
    /// Starts reading.
    ///
    /// # Errors
    /// A thread cannot be spawned.
    pub(super) fn start(client: &Client, sender: &Sender<Message>) -> Result<Self, Failure> {
        let [one, two, three, four, five] = std::array::from_fn(|_| client.clone());
        let (wanted, selections) = channel();
        spawn("members", sender, move |sender| follow_table(&one, sender))?;
        spawn("events", sender, move |sender| follow_events(&two, sender))?;
        spawn("services", sender, move |sender| {
            follow_services(&three, sender)
        })?;
        spawn("explanations", sender, move |sender| {
            follow_explanation(&four, &selections, sender);
        })?;
        spawn("problems", sender, move |sender| {
            follow_problems(&five, sender)
        })?;
        Ok(Feed {
            wanted,
            explained: RefCell::default(),
        })
    }

    /// Selects the member whose explanation is polled.
    pub(super) fn explain(&self, member: Option<&str>) {
        let member = member.map(str::to_owned);
        if self.explained.replace(member.clone()) != member {
            // If the thread has exited, its guard reports that.
            let _ = self.wanted.send(member);
        }
    }
}

fn spawn(
    name: &'static str,
    sender: &Sender<Message>,
    work: impl FnOnce(&Sender<Message>) + Send + 'static,
) -> Result<(), Failure> {
    let guard = ExitGuard(sender.clone(), name);
    let refuse = |error| Failure::new(EXIT_FAILED, format!("cannot start a thread ({error})"));
    thread::Builder::new()
        .name(name.into())
        .spawn(move || work(&guard.0))
        .map(drop)
        .map_err(refuse)
}

/// Sends the table and the agent's state on every change, and at least once a second.
fn follow_table(client: &Client, sender: &Sender<Message>) {
    let mut index = 0;
    loop {
        let read = client
            .table(index, SAMPLE_PERIOD)
            .and_then(|table| Ok((table, client.get::<AgentInfo>("/v1/self")?)));
        let (update, pause) = match read {
            Ok((table, own)) => {
                index = table.index;
                let update = vec![Update::AgentInfo(Box::new(own)), Update::Table(table)];
                (update, TABLE_PAUSE)
            }
            Err(failure) => (vec![Update::Lost(failure.message)], RETRY_PAUSE),
        };
        for update in update {
            if sender.send(Message::Update(update)).is_err() {
                return;
            }
        }
        thread::sleep(pause);
    }
}

/// Sends the problems once a second.
fn follow_problems(client: &Client, sender: &Sender<Message>) {
    while sender
        .send(Message::Update(Update::Problems(
            problems::fetch(client).ok(),
        )))
        .is_ok()
    {
        thread::sleep(SAMPLE_PERIOD);
    }
}

/// Sends the explanation of the latest selection once a second.
fn follow_explanation(
    client: &Client,
    selections: &Receiver<Option<String>>,
    sender: &Sender<Message>,
) {
    let mut wanted = None;
    loop {
        match selections.recv_timeout(SAMPLE_PERIOD) {
            Ok(selection) => wanted = selections.try_iter().last().unwrap_or(selection),
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return,
        }
        let Some(member) = wanted.clone() else {
            continue;
        };

        let text =
            explain::fetch_text(client, &member).unwrap_or_else(|failure| escape(&failure.message));
        let update = Update::Explained { member, text };
        if sender.send(Message::Update(update)).is_err() {
            return;
        }
    }
}

/// Sends the services whenever they change.
fn follow_services(client: &Client, sender: &Sender<Message>) {
    let mut index = 0;
    loop {
        let wait = if index == 0 {
            Duration::ZERO
        } else {
            SERVICES_WAIT
        };
        let read =
            client.get_blocking::<ServiceInstances<'_>>(list::PATH, &blocking(index, wait), wait);

        let (catalog, pause) = match read {
            Ok(list) => {
                // While the agent does not know the whole cluster, index 0 makes the next query return at once. A
                // blocking query would miss the end of that state, which need not change any instance.
                index = if list.complete { list.index } else { 0 };
                let base = if list.complete {
                    TABLE_PAUSE
                } else {
                    SAMPLE_PERIOD
                };
                let count = u32::try_from(list.instances.len()).unwrap_or(u32::MAX);
                let catalog = Catalog::new(list.instances, list.complete);
                (Ok(catalog), base + PAUSE_PER_INSTANCE * count)
            }
            Err(failure) => {
                index = 0;
                (Err(failure.message), SAMPLE_PERIOD)
            }
        };

        let update = Update::Services(catalog);
        if sender.send(Message::Update(update)).is_err() {
            return;
        }
        thread::sleep(pause);
    }
}

/// Sends recent events, then follows new ones.
fn follow_events(client: &Client, sender: &Sender<Message>) {
    // The position in the event log up to which events have been read. It is `None` until the first read succeeds.
    let mut after = None;
    let mut has_shown_refusal = false;
    // Events carry shortened member names, which this expands.
    let mut names = FullNames::default();
    loop {
        let read = match after {
            None => last_events(client),
            Some(after) => watch::read(client, &[], after, PAGE, EVENTS_WAIT),
        };
        let page = match read {
            Ok(page) => page,
            Err(failure) => {
                // A refusal of the first read, as for lack of a token, is shown once in the events panel. An agent that
                // cannot be reached is reported by the header instead.
                if failure.code != EXIT_UNREACHABLE && after.is_none() && !has_shown_refusal {
                    has_shown_refusal = true;
                    let refusal = vec![Event::Refused(failure.message)];
                    let _ = sender.send(Message::Update(Update::Events(refusal)));
                }
                thread::sleep(RETRY_PAUSE);
                continue;
            }
        };

        // `reset` says that the log could not continue from `after`. That is no gap on the first read, since no earlier
        // event is on the screen.
        let missed = (after.is_some() && page.reset.is_some()).then_some(Event::Missed);
        let entries = page.events.iter().filter_map(|json| Entry::read(json).ok());
        let events =
            entries.filter_map(|entry| Event::new(&entry.with_full_names(&mut names, client)));
        let events = missed.into_iter().chain(events).collect();
        after = Some(page.next);

        let update = Update::Events(events);
        if sender.send(Message::Update(update)).is_err() {
            return;
        }
    }
}

/// Reads the latest `EVENTS_AT_START` events.
fn last_events(client: &Client) -> Result<watch::Page, Failure> {
    // A request for zero events still returns `head`, the position of the newest one.
    let head = watch::read(client, &[], 0, 0, Duration::ZERO)?.head;
    let after = head.saturating_sub(EVENTS_AT_START);
    watch::read(client, &[], after, PAGE, Duration::ZERO)
}
