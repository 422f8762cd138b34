//! Background threads that poll the agent.

use std::cell::RefCell;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread;
use std::time::Duration;

use super::Message;
use super::model::Update;
use crate::cli::api::AgentInfo;
use crate::cli::client::Client;
use crate::cli::names::FullNames;
use crate::cli::output::escape;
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
    wanted: Sender<Option<String>>,
    current: RefCell<Option<String>>,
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
        let (wanted, selections) = channel();
        let (one, two, three) = (client.clone(), client.clone(), client.clone());
        spawn("members", sender, move |sender| follow_table(&one, sender))?;
        spawn("events", sender, move |sender| follow_events(&two, sender))?;
        spawn("explanations", sender, move |sender| {
            follow_explanation(&three, &selections, sender);
        })?;
        Ok(Feed {
            wanted,
            current: RefCell::default(),
        })
    }

    /// Selects the member whose explanation is polled.
    pub(super) fn explain(&self, member: Option<&str>) {
        let mut current = self.current.borrow_mut();
        if current.as_deref() != member {
            *current = member.map(str::to_owned);
            // If the thread has exited, its guard reports that.
            let _ = self.wanted.send(current.clone());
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

/// Sends the selected member's explanation once a second.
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
        let read = explain::fetch_text(client, &member);
        let text = read.unwrap_or_else(|failure| escape(&failure.message));
        let update = Update::Explained { member, text };
        if sender.send(Message::Update(update)).is_err() {
            return;
        }
    }
}
