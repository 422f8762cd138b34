//! Sends requests through the proxies at a steady rate, however long earlier ones take.
//!
//! A *stream* is one such series of requests, which takes turns among a list of services.

use std::ops::AddAssign;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use support::BOUND;

use super::proxy::Proxy;

/// The time between the requests of one stream.
const INTERVAL: Duration = Duration::from_millis(20);

/// How many requests were sent, and how many of them failed.
#[derive(Clone, Copy, Default)]
pub struct Tally {
    pub failed: usize,
    pub sent: usize,
}

impl AddAssign for Tally {
    fn add_assign(&mut self, other: Self) {
        self.failed += other.failed;
        self.sent += other.sent;
    }
}

/// Sends each of `streams` through each proxy while `outage` runs. Returns a tally for each
/// stream and proxy.
pub fn during<const N: usize>(
    proxies: &[Proxy],
    streams: [&[&str]; N],
    outage: impl FnOnce(),
) -> [Vec<Tally>; N] {
    let done = &AtomicBool::new(false);
    thread::scope(|scope| {
        let threads = streams.map(|services| {
            let start = |proxy| scope.spawn(move || send(proxy, services, done));
            proxies.iter().map(start).collect::<Vec<_>>()
        });

        outage();
        done.store(true, Ordering::Relaxed);

        threads.map(|threads| {
            let tallies = threads.into_iter().map(|thread| thread.join());
            tallies
                .map(|tally| tally.expect("the stream ends"))
                .collect()
        })
    })
}

/// Sends one stream of requests until `done` is set.
fn send(proxy: &Proxy, services: &[&str], done: &AtomicBool) -> Tally {
    let start = Instant::now();
    thread::scope(|scope| {
        let mut requests = Vec::new();
        for (service, number) in services.iter().cycle().zip(0..) {
            thread::sleep((INTERVAL * number).saturating_sub(start.elapsed()));
            // An outage that panics never sets `done`, so the stream also has a time limit.
            if done.load(Ordering::Relaxed) || start.elapsed() > 2 * BOUND {
                break;
            }
            requests.push(scope.spawn(move || proxy.request(service)));
        }

        let sent = requests.len();
        let answers = requests
            .into_iter()
            .filter_map(|request| request.join().ok()?);
        let failed = sent - answers.count();
        Tally { failed, sent }
    })
}
