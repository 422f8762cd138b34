//! Background threads that poll the agent.

use std::cell::RefCell;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread;
use std::time::Duration;

use super::Message;
use super::model::Update;
use crate::api::ServiceInstances;
use crate::cli::api::AgentInfo;
use crate::cli::client::Client;
use crate::cli::names::FullNames;
use crate::cli::output::escape;
use crate::cli::service::list;
use crate::cli::{EXIT_FAILED, Failure, explain, watch};

/// The agent refreshes phi and RTT at this interval. Table changes arrive immediately.
const SAMPLE_PERIOD: Duration = Duration::from_secs(1);
/// Minimum interval between table updates.
const TABLE_PAUSE: Duration = Duration::from_millis(100);
/// Delay before retrying an unreachable agent.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// Wait time of each blocking query for events.
const EVENTS_WAIT: Duration = Duration::from_secs(20);
/// Number of past events shown at startup.
const EVENTS_AT_START: u64 = 50;
/// Maximum events per request.
const PAGE: u64 = 200;

/// Handle to the polling threads.
pub(super) struct Feed {
    explanation: Demand<String>,
    services: Demand<()>,
}

/// Tells a thread what to poll, if anything.
struct Demand<T> {
    wanted: Sender<Option<T>>,
    current: RefCell<Option<T>>,
}

/// Reports a thread's exit, even after a panic.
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
        let (one, two) = (client.clone(), client.clone());
        spawn("members", sender, move |sender| follow_table(&one, sender))?;
        spawn("events", sender, move |sender| follow_events(&two, sender))?;
        let explanation =
            Demand::start("explanations", client, sender, |client, member: String| {
                let text = explain::fetch_text(client, &member)
                    .unwrap_or_else(|failure| escape(&failure.message));
                Update::Explained { member, text }
            })?;
        let services = Demand::start("services", client, sender, |client, ()| {
            let read = client.get::<ServiceInstances<'_>>(list::PATH);
            Update::Services(
                read.map(|list| list.instances)
                    .map_err(|failure| failure.message),
            )
        })?;
        Ok(Feed {
            explanation,
            services,
        })
    }

    /// Selects the member whose explanation is polled.
    pub(super) fn explain(&self, member: Option<&str>) {
        self.explanation.set(member.map(str::to_owned));
    }

    /// Starts or stops polling the services.
    pub(super) fn show_services(&self, shown: bool) {
        self.services.set(shown.then_some(()));
    }
}

impl<T: Clone + PartialEq + Send + 'static> Demand<T> {
    /// Starts a thread that calls `fetch` once a second while something is wanted.
    fn start(
        name: &'static str,
        client: &Client,
        sender: &Sender<Message>,
        fetch: fn(&Client, T) -> Update,
    ) -> Result<Self, Failure> {
        let (wanted, selections) = channel::<Option<T>>();
        let client = client.clone();
        spawn(name, sender, move |sender| {
            let mut wanted = None;
            loop {
                match selections.recv_timeout(SAMPLE_PERIOD) {
                    Ok(selection) => wanted = selections.try_iter().last().unwrap_or(selection),
                    Err(RecvTimeoutError::Timeout) => {}
                    Err(RecvTimeoutError::Disconnected) => return,
                }
                if let Some(wanted) = wanted.clone()
                    && sender
                        .send(Message::Update(fetch(&client, wanted)))
                        .is_err()
                {
                    return;
                }
            }
        })?;
        Ok(Demand {
            wanted,
            current: RefCell::default(),
        })
    }

    fn set(&self, wanted: Option<T>) {
        if self.current.replace(wanted.clone()) != wanted {
            // If the thread has exited, its guard reports that.
            let _ = self.wanted.send(wanted);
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

/// Sends recent events, then follows new ones.
fn follow_events(client: &Client, sender: &Sender<Message>) {
    let mut after = None;
    let mut names = FullNames::default();
    loop {
        let read = match after {
            None => last_events(client),
            Some(after) => watch::read(client, &[], after, PAGE, EVENTS_WAIT),
        };
        let Ok(mut page) = read else {
            thread::sleep(RETRY_PAUSE);
            continue;
        };
        names.expand_events(client, &mut page.events);
        let mut lines: Vec<String> = Vec::new();
        if after.is_some() && page.reset.is_some() {
            lines.push("-- some events were missed --".into());
        }
        lines.extend(page.events.iter().filter_map(|event| {
            let line = watch::line(event).ok()?;
            // The time of day is enough.
            Some(line.get("2026-01-01T".len()..).unwrap_or(&line).to_owned())
        }));
        after = Some(page.next);
        if sender.send(Message::Update(Update::Events(lines))).is_err() {
            return;
        }
    }
}

fn last_events(client: &Client) -> Result<watch::Page, Failure> {
    let head = watch::read(client, &[], 0, 0, Duration::ZERO)?.head;
    let after = head.saturating_sub(EVENTS_AT_START);
    watch::read(client, &[], after, PAGE, Duration::ZERO)
}
