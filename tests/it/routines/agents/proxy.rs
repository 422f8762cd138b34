//! A client that behaves like a proxy. It holds a blocking query, so it also gets the answers that are
//! too short-lived for a sample, such as an agent's last one.

use std::sync::mpsc::{self, RecvTimeoutError, Sender, TryRecvError};
use std::thread;
use std::time::Duration;

use support::http::Client;

use crate::routines::observer::Observer;
use crate::routines::observer::sample::Instance;

const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// A thread that follows one service on one agent. After a drop, it ends with its current query.
pub struct Proxy {
    _stop: Sender<()>,
}

impl Proxy {
    pub fn spawn(observer: Observer, member: String, service: String, client: Client) -> Self {
        let (stop, stopped) = mpsc::channel();
        thread::spawn(move || {
            let mut blocking = String::new();
            loop {
                let answer =
                    client.json(&format!("/v1/services?passing&service={service}{blocking}"));
                if stopped.try_recv() == Err(TryRecvError::Disconnected) {
                    return;
                }

                if let Some(body) = answer {
                    blocking = format!("&index={}&wait=30s", body["index"]);
                    observer.observe_proxy(&member, &service, Instance::all_in(&body));
                } else if stopped.recv_timeout(RETRY_PAUSE) == Err(RecvTimeoutError::Timeout) {
                    blocking.clear();
                } else {
                    return;
                }
            }
        });
        Proxy { _stop: stop }
    }
}
