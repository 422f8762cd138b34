//! Answers the DNS queries of all listeners.
//!
//! `Responder::start` drafts a response from the catalog, the members and services in the latest snapshot of the member
//! table. If the draft needs the recursors, the upstream name servers, it waits for them and goes to `finish`.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use tokio::sync::watch;

use super::unresolved::Unresolved;
use crate::daemon::dns::answer::{Answer, Draft, Need, prepare};
use crate::daemon::dns::context::policy::Policy;
use crate::daemon::dns::context::{Client, Context, Recursion};
use crate::daemon::dns::recursors::{Recursors, Responses, Waiting};
use crate::daemon::dns::zone::Zone;
use crate::daemon::services::cluster_catalog::{Catalog, View};
use crate::telemetry::Metrics;
use crate::telemetry::counters::DnsOutcome;

/// Maximum random choices among a service's host names, to find one whose lookup has not just failed. If half of the
/// names fail, so many draws almost never all miss.
const DRAWS_MAX: u64 = 16;

/// The zone and the source of its records.
pub(crate) struct Served {
    /// Returns the view of the latest snapshot.
    pub(crate) table: Arc<dyn Fn() -> View + Send + Sync>,
    pub(crate) zone: Zone,
    pub(crate) policy: Policy,
    pub(crate) metrics: Arc<Metrics>,
}

/// The sources of answers besides the catalog. By default there are none.
pub(crate) struct Options {
    /// The name servers for other zones, in order of preference.
    pub(crate) recursors: Vec<SocketAddr>,
    /// Whether a client's queries for other zones are forwarded. Those from loopback always are.
    pub(crate) may_forward: Box<dyn Fn(IpAddr) -> bool + Send + Sync>,
    /// The bound addresses of the HTTP API, for `consul.service.consul`.
    pub(crate) http: watch::Receiver<Vec<SocketAddr>>,
    /// Receives the results of looking up the host names of instances.
    pub(crate) unresolved: Unresolved,
}

impl Default for Options {
    fn default() -> Self {
        Options {
            recursors: Vec::new(),
            may_forward: Box::new(|_| false),
            http: watch::channel(Vec::new()).1,
            unresolved: Unresolved::default(),
        }
    }
}

pub(crate) struct Responder {
    served: Served,
    options: Options,
    recursors: Recursors,
}

/// The state of a query after the catalog has been read.
pub(crate) enum Step {
    /// The response, or `None` if the message is ignored.
    Done(Option<Vec<u8>>),
    Deferred(Box<Deferred>),
}

/// A query that waits for the recursors.
pub(crate) struct Deferred(Draft, Waiting);

/// A query whose wait has ended.
pub(crate) struct Resumed(Draft, Responses);

impl Deferred {
    pub(crate) async fn wait(self) -> Resumed {
        Resumed(self.0, self.1.responses().await)
    }
}

impl Responder {
    pub(crate) fn new(served: Served, options: Options) -> Self {
        Responder {
            recursors: Recursors::new(&options.recursors, &served.metrics),
            served,
            options,
        }
    }

    pub(crate) fn start(&self, bytes: &[u8], client: Client) -> Step {
        let cx = Context {
            zone: &self.served.zone,
            policy: self.served.policy,
            http: &self.options.http.borrow(),
            client,
            recursion: self.recursion(client.ip),
        };
        let view = (self.served.table)();
        // If randomness is unavailable, the order is fixed.
        let seed = getrandom::u64().unwrap_or_default();
        let draw = |attempt| prepare(bytes, cx, Catalog::of(&view), seed ^ attempt);
        // If a service's instances have host names as addresses, the seed picks one name as the CNAME. The first draft
        // whose name has not just failed at the recursors is used, which is normally draw 1. Draw 0 is the last resort.
        let promising = (1..DRAWS_MAX).map(draw).find(|prepared| {
            !prepared
                .as_ref()
                .is_ok_and(|draft| self.has_just_failed(draft))
        });
        let answer = match promising.unwrap_or_else(|| draw(0)) {
            Ok(draft) => match self.recursors.start(&draft) {
                Some(waiting) => return Step::Deferred(Box::new(Deferred(draft, waiting))),
                None => draft.finish(cx.zone, &[]),
            },
            Err(rejection) => rejection,
        };
        Step::Done(self.counted(answer))
    }

    pub(crate) fn finish(&self, Resumed(mut draft, responses): Resumed) -> Option<Vec<u8>> {
        // The result for an instance's host name is remembered, so that later answers can avoid a name that fails.
        if let Some((Need::Alias, [query])) = draft.need() {
            let has_failed = responses.received.is_empty() && !responses.has_ipv4;
            self.options
                .unresolved
                .record(&query.name, query.kind, has_failed);
        }

        // The AAAA lookup of an alias has failed, but the alias has IPv4 addresses, so SERVFAIL would be too harsh.
        if responses.has_ipv4 {
            draft.keep_alias();
        }
        self.counted(draft.finish(&self.served.zone, &responses.received))
    }

    fn has_just_failed(&self, draft: &Draft) -> bool {
        let unresolved = &self.options.unresolved;
        matches!(draft.need(), Some((Need::Alias, [query])) if unresolved.has_just_failed(&query.name, query.kind))
    }

    pub(super) fn count_unsent(&self) {
        self.served.metrics.counter(DnsOutcome::Unsent).increment(1);
    }

    fn recursion(&self, client: IpAddr) -> Recursion {
        if self.options.recursors.is_empty() {
            Recursion::Off
        } else if client.is_loopback() || (self.options.may_forward)(client) {
            Recursion::Full
        } else {
            Recursion::HostNames
        }
    }

    fn counted(&self, answer: Answer) -> Option<Vec<u8>> {
        self.served.metrics.counter(answer.outcome).increment(1);
        answer.bytes
    }
}
