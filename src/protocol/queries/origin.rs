//! Sends queries, retries them and collects the results.
//!
//! The *origin*, the node that sends a query, controls how much can arrive at once, so that a large cluster cannot
//! flood it with replies. At most [`WINDOW`] UDP requests await a reply, and at most [`PUSH_CREDITS`] members hold a
//! *push credit*, which lets them send their result unprompted. The other members are polled. Messages that exceed a
//! datagram use at most [`STREAMS_MAX`] TCP connections. All open queries share these limits and take turns.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use crate::member::{Generation, NameHash, NodeName, QueryError, QueryOutcome, QueryReply};
use crate::protocol::context::{Context, Exchange, RunState, Timer};
use crate::protocol::interface::effects::Event;
use crate::time::{Instant, TokenBucket};
use crate::util::sorted::{SortedMap, SortedSet};
use crate::wire::{Message, QueryBody, QueryHeader, QueryRequest, QueryState, QueryStatus, Target};

/// The maximum number of open queries.
pub const OPEN_MAX: usize = 32;
/// The rate limit of new queries: this many may start without a pause, and then [`QUERIES_PER_SECOND`].
pub const BURST: u32 = 100;
const QUERIES_PER_SECOND: u32 = 20;
/// The maximum number of UDP requests that await a reply.
pub const WINDOW: usize = 128;
/// The maximum number of recipients that may send their result without being polled.
pub const PUSH_CREDITS: usize = 128;
/// Queries may use half of the connections that the tokio driver opens at once. The rest are left for membership.
const STREAMS_MAX: usize = 32;
const STREAM_TIMEOUT: Duration = Duration::from_secs(5);
/// The bounds of the retry interval, which is a quarter of the query's age, so that a slow handler is polled less and
/// less often.
const RETRY_MIN: Duration = Duration::from_millis(100);
const RETRY_MAX: Duration = Duration::from_millis(500);
/// After this many unanswered requests, the next is also sent over TCP in case UDP is blocked.
const UDP_ATTEMPTS: u32 = 4;
/// The maximum size of a request without its name and payload.
const REQUEST_OVERHEAD: usize = 64;

/// A query id and a recipient.
type Key = (u64, NameHash);

/// A member whose result is outstanding.
#[derive(Clone, Debug)]
struct Recipient {
    name: NodeName,
    /// Its generation when the query began. A restart changes that, and makes the recipient unreachable. It is 0 for an
    /// unknown member, which is unreachable too.
    generation: Generation,
    has_acked: bool,
    /// Whether its result is too large for a datagram, and must be fetched over TCP.
    is_truncated: bool,
    /// The number of UDP requests since the last reply or TCP attempt.
    unanswered: u32,
    /// The time of the entry in [`Origin::retries`], if there is one.
    retry_at: Option<Instant>,
}

#[derive(Clone, Debug)]
struct OpenQuery {
    origin: Target,
    body: QueryBody,
    started: Instant,
    deadline: Instant,
    recipients: BTreeMap<NameHash, Recipient>,
    /// Recipients that wait for room in the window.
    udp_queue: VecDeque<NameHash>,
    /// Recipients that wait for a connection.
    tcp_queue: VecDeque<NameHash>,
}

/// The sending side of queries.
#[derive(Clone, Debug)]
pub struct Origin {
    last_id: u64,
    rate: TokenBucket,
    open: SortedMap<u64, OpenQuery>,
    /// The ids of the queries that last took a recipient from their UDP and TCP queues.
    udp_turn: u64,
    tcp_turn: u64,
    retries: BTreeSet<(Instant, Key)>,
    /// The recipients that hold a share of each of the three limits.
    window: SortedSet<Key>,
    push_credits: SortedSet<Key>,
    streams: SortedSet<Key>,
}

impl Origin {
    pub(super) fn new() -> Self {
        Origin {
            last_id: 0,
            // The bucket lets one query more than its size pass.
            rate: TokenBucket::new(QUERIES_PER_SECOND, BURST - 1),
            open: SortedMap::new(),
            udp_turn: 0,
            tcp_turn: 0,
            retries: BTreeSet::new(),
            window: SortedSet::new(),
            push_credits: SortedSet::new(),
            streams: SortedSet::new(),
        }
    }

    /// Registers a query and returns its id. [`Self::advance`] sends it.
    pub(super) fn open(
        &mut self,
        cx: &Context,
        body: QueryBody,
        members: &[NodeName],
        timeout: Duration,
    ) -> Result<u64, QueryError> {
        if cx.run_state != RunState::Ready {
            return Err(QueryError::NotReady);
        }
        let origin = cx.target(cx.local.hash).ok_or(QueryError::NotReady)?;
        if self.open.len() >= OPEN_MAX || !self.rate.wait(cx.now).is_zero() {
            return Err(QueryError::RateLimited);
        }
        self.rate.take(cx.now, 1);

        let recipient = |name: &NodeName| Recipient {
            name: name.clone(),
            generation: cx
                .target(name.hash())
                .map_or(Generation(0), |target| target.generation),
            has_acked: false,
            is_truncated: false,
            unanswered: 0,
            retry_at: None,
        };
        let recipients: BTreeMap<_, _> = members
            .iter()
            .map(|name| (name.hash(), recipient(name)))
            .collect();

        let query = OpenQuery {
            origin,
            body,
            started: cx.now,
            deadline: cx.now + timeout,
            udp_queue: recipients
                .keys()
                .copied()
                .filter(|&member| member != origin.member)
                .collect(),
            tcp_queue: VecDeque::new(),
            recipients,
        };
        self.last_id += 1;
        self.open.insert(self.last_id, query);
        Ok(self.last_id)
    }

    /// The request for this node itself, if it is a recipient.
    pub(super) fn local_request(&self, cx: &Context, id: u64) -> Option<QueryRequest> {
        // The local result crosses no network, so it needs no push credit.
        let may_push = true;
        self.request(cx, (id, cx.local.hash), may_push)
    }

    /// Handles a recipient's ack or result. Duplicates are ignored.
    pub fn on_status(&mut self, cx: &mut Context, status: QueryStatus) {
        let key = (status.header.id, status.header.recipient.member);
        if self.header(key) != Some(status.header) {
            return;
        }
        match status.state {
            QueryState::Running => self.on_ack(cx, key, false),
            QueryState::Truncated => self.on_ack(cx, key, true),
            QueryState::NoHandler => self.finish(cx, key, QueryOutcome::NoHandler),
            QueryState::Evicted => {
                let reason = "newer queries displaced this one; send fewer at once";
                self.finish(cx, key, QueryOutcome::Failed(reason.into()));
            }
            QueryState::Failed(reason) => {
                let reason = String::from_utf8_lossy(&reason).into_owned();
                self.finish(cx, key, QueryOutcome::Failed(reason));
            }
            QueryState::Response(bytes) => {
                self.finish(cx, key, QueryOutcome::Response(bytes.into_vec()))
            }
        }
        self.advance(cx);
    }

    /// Handles a recipient's confirmation that it has the query. That frees its slot in the window, and its scheduled
    /// retry becomes a poll for the result.
    fn on_ack(&mut self, cx: &Context, key: Key, is_truncated: bool) {
        self.window.remove(&key);
        let Some(recipient) = self.recipient(key) else {
            return;
        };
        recipient.has_acked = true;
        recipient.unanswered = 0;
        recipient.is_truncated |= is_truncated;
        // The result is ready, so the retry that fetches it over TCP is due at once.
        if is_truncated && let Some(at) = &mut recipient.retry_at {
            let scheduled = std::mem::replace(at, cx.now);
            self.retries.remove(&(scheduled, key));
            self.retries.insert((cx.now, key));
        }
    }

    /// Handles the end of the connection to `member`.
    pub fn on_stream_ended(&mut self, cx: &mut Context, id: u64, member: NameHash) {
        self.streams.remove(&(id, member));
        self.advance(cx);
    }

    /// Times out all open queries and forgets their connections.
    pub(super) fn expire_all(&mut self, cx: &mut Context) {
        self.open
            .values_mut()
            .for_each(|query| query.deadline = cx.now);
        self.streams = SortedSet::new();
        self.advance(cx);
    }

    /// Applies timeouts, sends what the limits allow, ends complete queries and sets the timer.
    pub fn advance(&mut self, cx: &mut Context) {
        self.expire(cx);
        self.queue_retries(cx);

        while self.window.len() < WINDOW
            && let Some(key) = take_turn(&mut self.open, &mut self.udp_turn, |query| {
                &mut query.udp_queue
            })
        {
            self.contact(cx, key);
        }
        while self.streams.len() < STREAMS_MAX
            && let Some(key) = take_turn(&mut self.open, &mut self.tcp_turn, |query| {
                &mut query.tcp_queue
            })
        {
            self.send_tcp(cx, key);
            self.schedule_retry(cx, key);
        }

        self.open.retain(|&id, query| {
            if query.recipients.is_empty() {
                cx.emit(Event::QueryFinished { id });
            }
            !query.recipients.is_empty()
        });

        let deadlines = self.open.values().map(|query| query.deadline);
        let retry = self.retries.first().map(|&(at, _)| at);
        cx.timers
            .arm(Timer::Queries, cx.now, deadlines.chain(retry).min());
    }

    fn expire(&mut self, cx: &mut Context) {
        let mut expired = Vec::new();
        let is_due = |(_, query): &(&u64, &OpenQuery)| query.deadline <= cx.now;
        for (&id, query) in self.open.iter().filter(is_due) {
            for (&member, recipient) in &query.recipients {
                expired.push(((id, member), recipient.has_acked));
            }
        }

        for (key, has_acked) in expired {
            let outcome = if has_acked {
                QueryOutcome::TimedOut
            } else {
                QueryOutcome::Unreachable
            };
            self.finish(cx, key, outcome);
        }
    }

    /// Queues the recipients whose retry is due. All enter the UDP queue, and `send` passes on those that need TCP.
    fn queue_retries(&mut self, cx: &Context) {
        while let Some(&(at, key @ (id, member))) = self.retries.first()
            && at <= cx.now
        {
            self.retries.pop_first();
            self.window.remove(&key);
            if let Some(query) = self.open.get_mut(&id)
                && let Some(recipient) = query.recipients.get_mut(&member)
            {
                recipient.retry_at = None;
                query.udp_queue.push_back(member);
            }
        }
    }

    /// Sends the next request to a recipient, unless the table shows that it cannot reply.
    fn contact(&mut self, cx: &mut Context, key @ (_, member): Key) {
        let Some(header) = self.header(key) else {
            return;
        };
        if !cx.table.is_active(member) || cx.target(member) != Some(header.recipient) {
            return self.finish(cx, key, QueryOutcome::Unreachable);
        }
        self.send(cx, key);
    }

    fn send(&mut self, cx: &mut Context, key @ (id, member): Key) {
        let Some(query) = self.open.get_mut(&id) else {
            return;
        };
        let Some(recipient) = query.recipients.get_mut(&member) else {
            return;
        };

        let bytes = REQUEST_OVERHEAD + query.body.name.as_str().len() + query.body.payload.len();
        // A request omits the payload once the recipient has acknowledged it, and then fits into a datagram.
        if recipient.is_truncated || (!recipient.has_acked && bytes > cx.datagram_budget()) {
            return query.tcp_queue.push_back(member);
        }

        recipient.unanswered += 1;
        // This fallback stops at half of the connections, so that crashed members cannot occupy them all.
        if recipient.unanswered > UDP_ATTEMPTS && self.streams.len() < STREAMS_MAX / 2 {
            recipient.unanswered = 0;
            self.send_tcp(cx, key);
        }

        if let (Some(address), Some(message)) = (cx.address_of(member), self.message(cx, key)) {
            cx.send(address, &message);
            self.window.insert(key);
        }
        self.schedule_retry(cx, key);
    }

    fn send_tcp(&mut self, cx: &mut Context, key @ (id, member): Key) {
        if !self.streams.contains(&key)
            && let (Some(address), Some(message)) = (cx.address_of(member), self.message(cx, key))
        {
            self.streams.insert(key);
            let exchange = cx.new_exchange_id();
            let purpose = Exchange::Query { id, member };
            cx.open_exchange(exchange, purpose, address, &[message], STREAM_TIMEOUT);
        }
    }

    fn schedule_retry(&mut self, cx: &Context, key @ (id, member): Key) {
        if let Some(query) = self.open.get_mut(&id)
            && let Some(recipient) = query.recipients.get_mut(&member)
        {
            let at = cx.now + (cx.now.since(query.started) / 4).clamp(RETRY_MIN, RETRY_MAX);
            recipient.retry_at = Some(at);
            self.retries.insert((at, key));
        }
    }

    /// Reports a recipient's outcome and frees its share of the limits.
    fn finish(&mut self, cx: &mut Context, key @ (id, member): Key, outcome: QueryOutcome) {
        if let Some(query) = self.open.get_mut(&id)
            && let Some(recipient) = query.recipients.remove(&member)
        {
            self.window.remove(&key);
            self.push_credits.remove(&key);
            if let Some(at) = recipient.retry_at {
                self.retries.remove(&(at, key));
            }
            let reply = QueryReply {
                member: recipient.name,
                outcome,
                elapsed: cx.now.since(query.started),
            };
            cx.emit(Event::QueryReplied { id, reply });
        }
    }

    /// The next request, with a push credit if one is available.
    fn message(&mut self, cx: &Context, key: Key) -> Option<Message> {
        let may_push = self.push_credits.len() < PUSH_CREDITS || self.push_credits.contains(&key);
        let request = self.request(cx, key, may_push)?;
        if may_push {
            self.push_credits.insert(key);
        }
        Some(Message::QueryRequest(request))
    }

    fn request(
        &self,
        cx: &Context,
        key @ (id, member): Key,
        may_push: bool,
    ) -> Option<QueryRequest> {
        let query = self.open.get(&id)?;
        Some(QueryRequest {
            header: self.header(key)?,
            remaining_ms: query.deadline.since(cx.now).as_micros().div_ceil(1000) as u32,
            may_push,
            body: (!query.recipients.get(&member)?.has_acked).then(|| query.body.clone()),
        })
    }

    /// The header of the messages for `key`, while its result is outstanding.
    fn header(&self, (id, member): Key) -> Option<QueryHeader> {
        let query = self.open.get(&id)?;
        let generation = query.recipients.get(&member)?.generation;
        Some(QueryHeader {
            origin: query.origin,
            id,
            recipient: Target { member, generation },
        })
    }

    fn recipient(&mut self, (id, member): Key) -> Option<&mut Recipient> {
        self.open.get_mut(&id)?.recipients.get_mut(&member)
    }
}

/// Takes a recipient from the first non-empty queue after that of the query `turn`, cyclically.
fn take_turn(
    open: &mut SortedMap<u64, OpenQuery>,
    turn: &mut u64,
    queue: fn(&mut OpenQuery) -> &mut VecDeque<NameHash>,
) -> Option<Key> {
    let (id, queue) = open
        .iter_mut()
        .map(|(&id, query)| (id, queue(query)))
        .filter(|(_, queue)| !queue.is_empty())
        // `false` sorts first, so the ids above `turn` come before the others.
        .min_by_key(|&(id, _)| (id <= *turn, id))?;
    *turn = id;
    Some((id, queue.pop_front()?))
}
