//! Watches the member table of the first running node, so that `rumord dev` can print its changes.

use std::collections::BTreeMap;
use std::sync::mpsc::Sender;
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::Duration;

use super::{Message, samples};
use crate::cli::client::Client;
use crate::cli::{EXIT_FAILED, Failure};

/// Wait time of a blocking query. A suspended node freezes the display for this long.
const READ_WAIT: Duration = Duration::from_secs(5);
/// Pause after a failed read.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Handle to the polling thread, which exits when no node is left.
pub(super) struct Follower {
    /// The clients of the running nodes, by node number.
    clients: Arc<Mutex<BTreeMap<usize, Client>>>,
}

impl Follower {
    /// Starts following. With `services`, it reports their health too.
    ///
    /// # Errors
    /// A thread cannot be spawned.
    pub(super) fn start(
        clients: BTreeMap<usize, Client>,
        services: bool,
        sender: Sender<Message>,
    ) -> Result<Self, Failure> {
        let clients = Arc::new(Mutex::new(clients));
        let shared = clients.clone();
        let spawned = thread::Builder::new().name("follow".into()).spawn(move || {
            follow(&shared, services, &sender);
        });
        spawned
            .map(|_| Follower { clients })
            .map_err(|error| Failure::new(EXIT_FAILED, format!("cannot start a thread ({error})")))
    }

    /// Stops asking a node that has exited.
    pub(super) fn forget(&self, number: usize) {
        self.clients
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .remove(&number);
    }
}

fn first(clients: &Mutex<BTreeMap<usize, Client>>) -> Option<(usize, Client)> {
    let clients = clients.lock().unwrap_or_else(PoisonError::into_inner);
    clients
        .first_key_value()
        .map(|(number, client)| (*number, client.clone()))
}

fn follow(clients: &Mutex<BTreeMap<usize, Client>>, services: bool, sender: &Sender<Message>) {
    // A blocking query waits until the table's index differs from `after`. Indexes are local to a node, so the first
    // query to another node passes 0, which returns at once.
    let mut seen_node = 0;
    let mut seen_index = 0;
    while let Some((number, client)) = first(clients) {
        let after = if seen_node == number { seen_index } else { 0 };
        match client.table(after, READ_WAIT) {
            Ok(table) => {
                let index = table.index;
                if index != after && sender.send(Message::Changed(table)).is_err() {
                    return;
                }
                seen_node = number;
                seen_index = index;
                // A summary that cannot be read is skipped, because the next iteration asks again.
                if services && let Ok(summary) = samples::summary(&client) {
                    let _ = sender.send(Message::Services(summary));
                }
            }
            Err(_) => thread::sleep(RETRY_PAUSE),
        }
    }
}
