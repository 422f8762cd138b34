//! Looks up host names on a bounded number of threads.
//!
//! The system's resolver blocks, and cannot be cancelled. Callers therefore share one lookup per
//! name, and further names wait in a queue, so that a silent name server costs a fixed number of
//! threads and descriptors.

use std::collections::{BTreeMap, VecDeque};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use std::{io, thread};

use tokio::sync::watch;
use tokio::time::timeout;

/// Maximum concurrent lookups.
const THREADS_MAX: usize = 32;
/// Maximum names that are being looked up or whose addresses are remembered.
const NAMES_MAX: usize = 4096;
/// The time after which a lookup is overdue. A healthy name server answers sooner, so a caller that accepts stale
/// addresses waits no longer.
const PATIENCE: Duration = Duration::from_millis(200);
/// Maximum age of the addresses that replace an overdue lookup.
const STALE_AGE_MAX: Duration = Duration::from_hours(1);

/// Addresses with port 0, or the resolver's error.
type Answer = Result<Vec<SocketAddr>, String>;

/// Whether a name's previous addresses may replace an overdue lookup, as in RFC 8767.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stale {
    Refuse,
    Accept,
}

/// A pool of lookup threads with its queue. Work that must not wait behind other lookups has a resolver of its own.
pub(crate) struct Resolver {
    look_up: fn(&str) -> Answer,
    state: Mutex<State>,
}

struct State {
    names: BTreeMap<String, Name>,
    /// The names whose lookup awaits a thread.
    queue: VecDeque<String>,
    threads: usize,
}

#[derive(Default)]
struct Name {
    /// The last addresses, and when they were found.
    known: Option<(Instant, Vec<SocketAddr>)>,
    lookup: Option<Lookup>,
}

struct Lookup {
    requested: Instant,
    answer: watch::Sender<Option<Answer>>,
}

/// A caller's share in a lookup.
struct Ticket {
    answer: watch::Receiver<Option<Answer>>,
    /// The time until the lookup is overdue.
    patience: Duration,
    /// The addresses that may replace an overdue lookup.
    previous: Option<Vec<SocketAddr>>,
}

impl Resolver {
    pub(crate) const fn new() -> Self {
        Self::using(ask_system)
    }

    const fn using(look_up: fn(&str) -> Answer) -> Self {
        let state = Mutex::new(State {
            names: BTreeMap::new(),
            queue: VecDeque::new(),
            threads: 0,
        });
        Resolver { look_up, state }
    }

    /// The addresses of `host`, a name or an IP address. The caller sets the timeout.
    pub(crate) async fn resolve(&'static self, host: &str, port: u16, stale: Stale) -> Answer {
        if let Ok(ip) = host.parse::<IpAddr>() {
            return Ok(vec![(ip, port).into()]);
        }
        let mut ticket = self.request(host)?;
        let answered = async {
            let answer = ticket.answer.wait_for(Option::is_some).await;
            let answer = answer.ok().and_then(|answer| answer.clone());
            answer.unwrap_or_else(|| Err("the lookup was abandoned".into()))
        };
        let mut addresses = match ticket.previous {
            Some(previous) if stale == Stale::Accept => {
                (timeout(ticket.patience, answered).await).unwrap_or(Ok(previous))
            }
            _ => answered.await,
        }?;
        addresses
            .iter_mut()
            .for_each(|address| address.set_port(port));
        Ok(addresses)
    }

    /// Joins the lookup of `host`, or queues one.
    fn request(&'static self, host: &str) -> Result<Ticket, String> {
        let mut state = self.state();
        let State { names, queue, .. } = &mut *state;
        if names.len() >= NAMES_MAX && !names.contains_key(host) {
            let idle = names.iter().filter(|(_, name)| name.lookup.is_none());
            let oldest =
                idle.min_by_key(|(_, name)| name.known.as_ref().map(|&(found_at, _)| found_at));
            let (oldest, _) = oldest.ok_or("too many lookups await the name server")?;
            names.remove(&oldest.clone());
        }
        let name = names.entry(host.to_owned()).or_default();
        let previous = name.recent().or_else(|| loopback(host));
        let lookup = name.lookup.get_or_insert_with(|| {
            queue.push_back(host.to_owned());
            Lookup {
                requested: Instant::now(),
                answer: watch::Sender::new(None),
            }
        });
        let ticket = Ticket {
            answer: lookup.answer.subscribe(),
            patience: PATIENCE.saturating_sub(lookup.requested.elapsed()),
            previous,
        };
        self.start_worker(&mut state)
            .map_err(|error| format!("cannot start a thread ({error})"))?;
        Ok(ticket)
    }

    /// Starts a thread for the queue, within the limit.
    fn start_worker(&'static self, state: &mut State) -> io::Result<()> {
        if !state.queue.is_empty() && state.threads < THREADS_MAX {
            let thread = thread::Builder::new().name("rumord-lookup".into());
            thread.spawn(|| self.work())?;
            state.threads += 1;
        }
        Ok(())
    }

    /// Runs lookups until the queue is empty.
    fn work(&self) {
        let mut state = self.state();
        while let Some(host) = state.queue.pop_front() {
            drop(state);
            let started = Instant::now();
            let answer = (self.look_up)(&host);
            state = self.state();
            if let Some(name) = state.names.get_mut(&host) {
                name.settle(answer, started.elapsed());
            }
        }
        state.threads -= 1;
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Name {
    fn recent(&self) -> Option<Vec<SocketAddr>> {
        let (found, addresses) = self.known.as_ref()?;
        (found.elapsed() < STALE_AGE_MAX).then(|| addresses.clone())
    }

    fn settle(&mut self, answer: Answer, took: Duration) {
        match &answer {
            Ok(addresses) => self.known = Some((Instant::now(), addresses.clone())),
            // A quick failure is the name server's answer, so the old addresses are wrong. A slow one may be a
            // timeout, so they are kept.
            Err(_) if took < PATIENCE => self.known = None,
            Err(_) => {}
        }
        if let Some(lookup) = self.lookup.take() {
            lookup.answer.send_replace(Some(answer));
        }
    }
}

fn ask_system(host: &str) -> Answer {
    let addresses = (host, 0).to_socket_addrs();
    Ok(addresses.map_err(|error| error.to_string())?.collect())
}

/// The addresses of `localhost`, which are known without a lookup (RFC 6761).
fn loopback(host: &str) -> Option<Vec<SocketAddr>> {
    let is_local = host.trim_end_matches('.').eq_ignore_ascii_case("localhost");
    let (v6, v4) = (Ipv6Addr::LOCALHOST, Ipv4Addr::LOCALHOST);
    is_local.then(|| vec![(v6, 0).into(), (v4, 0).into()])
}

#[cfg(test)]
mod tests;
