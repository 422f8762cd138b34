//! A stream of events that starts with the member table.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use arc_swap::ArcSwap;
use futures_core::Stream;
use tokio::sync::watch;

use crate::node::events::log::{EventLog, LogEntry};
use crate::node::snapshot::{MemberView, Snapshot};

/// Log entries read at a time. Reading in pages saves locking the log for every entry.
const PAGE_MAX: usize = 256;

/// One item of a [`Subscription`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Notice {
    /// The whole member table, sent first and after each gap. The following events may repeat
    /// changes that it already contains. A running member appears only with its metadata.
    Table(Arc<Snapshot>),
    /// An entry of the event log.
    Event(Arc<LogEntry>),
    /// Events were missed, because the subscriber fell behind the log's retention or its cursor
    /// belongs to another log. The table follows.
    Gap {
        /// The cursor before the gap.
        after: u64,
        /// The cursor after the gap.
        next: u64,
    },
}

/// Membership changes and user events, in the order of this node's log.
///
/// It starts with the table, reports gaps, and ends once the node has stopped and all events are
/// read. Use it as a [`Stream`] or call [`next`](Subscription::next). A slow subscriber never slows
/// the node; one that falls behind the log (16,384 entries or 32 MiB of payloads in memory) gets a
/// [`Notice::Gap`]. A subscription does not keep the node running.
///
/// No lock is held while you handle a notice, so you can call any method of the node, and
/// [`Node::members`](crate::node::Node::members) already reflects the change. Match on an event's `kind` to detect
/// joins and failures, because `to` is also set for updates of metadata.
///
/// `member-up` waits for the member's tags and services. A member that leaves gives its last values one probe period
/// to spread, so `member-left` follows them unless the network holds them up for longer.
///
/// To resume after a restart, save the [`cursor`](Subscription::cursor) in the same transaction as
/// the effects of the events, and pass it to
/// [`Node::subscribe_after`](crate::node::Node::subscribe_after). This needs a persistent store;
/// otherwise the subscription starts with a gap.
pub struct Subscription {
    events: EventLog,
    snapshot: Arc<ArcSwap<Snapshot>>,
    /// Closed when the node has stopped.
    running: watch::Receiver<u64>,
    cursor: u64,
    page: VecDeque<Arc<LogEntry>>,
    table_is_due: bool,
    /// Resolves to `true` when there is more to read, and to `false` when the node has stopped.
    grown: Option<Pin<Box<dyn Future<Output = bool> + Send + Sync>>>,
    ended: bool,
}

impl Subscription {
    pub(crate) fn new(
        events: EventLog,
        snapshot: Arc<ArcSwap<Snapshot>>,
        running: watch::Receiver<u64>,
        cursor: u64,
    ) -> Self {
        Subscription {
            events,
            snapshot,
            running,
            cursor,
            page: VecDeque::new(),
            table_is_due: true,
            grown: None,
            ended: false,
        }
    }

    /// Waits for the next item. Returns `None` once the node has stopped and all events are read.
    /// Cancel safe.
    pub async fn next(&mut self) -> Option<Notice> {
        poll_fn(|context| self.poll(context)).await
    }

    /// The id of the last event read or skipped, from which to resume.
    #[must_use]
    pub fn cursor(&self) -> u64 {
        self.cursor
    }

    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Option<Notice>> {
        loop {
            if let Some(notice) = self.read() {
                return Poll::Ready(Some(notice));
            }
            if self.ended {
                return Poll::Ready(None);
            }
            let head = self.events.changes();
            let running = &self.running;
            let cursor = self.cursor;
            let grown = self
                .grown
                .get_or_insert_with(|| Box::pin(grown(head, running.clone(), cursor)));
            match grown.as_mut().poll(context) {
                Poll::Pending => return Poll::Pending,
                Poll::Ready(more) => {
                    self.grown = None;
                    self.ended = !more;
                }
            }
        }
    }

    /// The next item, if one is ready.
    fn read(&mut self) -> Option<Notice> {
        if self.table_is_due {
            self.table_is_due = false;
            let mut table = self.snapshot.load_full();
            // A member is left out until its tags and services have arrived, as its `member-up` event is.
            if table.members.iter().any(MemberView::lacks_metadata) {
                Arc::make_mut(&mut table)
                    .members
                    .retain(|member| !member.lacks_metadata());
            }
            return Some(Notice::Table(table));
        }
        if self.page.is_empty() {
            let page = self.events.read(self.cursor, PAGE_MAX);
            let first = page.entries.first().map(|entry| entry.id);
            self.page = page.entries.into();
            // The cursor moves to just before the page, and advances as each entry is handed out.
            let next = first.map_or(page.next, |first| first - 1);
            if page.reset.is_some() {
                let after = std::mem::replace(&mut self.cursor, next);
                self.table_is_due = true;
                return Some(Notice::Gap { after, next });
            }
            self.cursor = next;
        }
        let entry = self.page.pop_front()?;
        self.cursor = entry.id;
        Some(Notice::Event(entry))
    }
}

/// Resolves to `true` when the log grows beyond `cursor`, and to `false` when the node stops.
async fn grown(
    mut head: watch::Receiver<u64>,
    mut running: watch::Receiver<u64>,
    cursor: u64,
) -> bool {
    let stopped = async { while running.changed().await.is_ok() {} };
    tokio::select! {
        biased;
        more = head.wait_for(|&head| head > cursor) => more.is_ok(),
        () = stopped => false,
    }
}

impl Stream for Subscription {
    type Item = Notice;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Notice>> {
        self.get_mut().poll(context)
    }
}

impl std::fmt::Debug for Subscription {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Subscription")
            .field("cursor", &self.cursor)
            .field("ended", &self.ended)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use super::*;
    use crate::member::{Delivery, EventName, Generation, UserEvent};
    use crate::node::events::log::{EVENTS_MAX, Logged};
    use crate::node::snapshot::tests::empty;

    fn happen(log: &EventLog, sequence: u64) {
        let event = UserEvent {
            origin: "n1".parse().expect("valid"),
            generation: Generation(1),
            delivery: Delivery::AtLeastOnce,
            sequence,
            key: None,
            unix_ms: 0,
            name: EventName::new("tick").expect("valid"),
            payload: Vec::new(),
        };
        log.append(SystemTime::UNIX_EPOCH, Logged::User(Arc::new(event)));
    }

    fn begin(log: &EventLog) -> (Subscription, watch::Sender<u64>) {
        let (sender, receiver) = watch::channel(0);
        let slot = Arc::new(ArcSwap::from_pointee(empty()));
        let subscription = Subscription::new(log.clone(), slot, receiver, log.head());
        (subscription, sender)
    }

    fn id(notice: Option<Notice>) -> u64 {
        match notice {
            Some(Notice::Event(entry)) => entry.id,
            other => panic!("no event: {other:?}"),
        }
    }

    #[tokio::test]
    async fn a_subscription_yields_the_table_then_events_then_ends() {
        let log = EventLog::new(Generation(0), Vec::new(), Some(5));
        let (mut subscription, running) = begin(&log);
        std::assert_matches!(subscription.next().await, Some(Notice::Table(_)));
        happen(&log, 1);
        assert_eq!(id(subscription.next().await), 5);
        let later = log.clone();
        let waiting = tokio::spawn(async move { (subscription.next().await, subscription) });
        tokio::task::yield_now().await;
        happen(&later, 2);
        let (notice, mut subscription) = waiting.await.expect("it runs");
        assert_eq!(id(notice), 6);
        happen(&log, 3);
        drop(running);
        assert_eq!(id(subscription.next().await), 7, "what came before the end");
        assert!(subscription.next().await.is_none());
        assert!(subscription.next().await.is_none(), "it stays so");
        assert_eq!(subscription.cursor(), 7);
    }

    #[tokio::test]
    async fn a_slow_subscriber_gets_a_gap_and_the_table() {
        let log = EventLog::new(Generation(0), Vec::new(), Some(1));
        happen(&log, 1);
        let (mut subscription, _running) = begin(&log);
        std::assert_matches!(subscription.next().await, Some(Notice::Table(_)));
        (0..EVENTS_MAX as u64 + 3).for_each(|n| happen(&log, n + 2));
        match subscription.next().await {
            Some(Notice::Gap { after: 1, next: 4 }) => {}
            other => panic!("{other:?}"),
        }
        std::assert_matches!(subscription.next().await, Some(Notice::Table(_)));
        assert_eq!(id(subscription.next().await), 5);
    }

    #[tokio::test]
    async fn next_is_cancel_safe() {
        let log = EventLog::new(Generation(0), Vec::new(), Some(1));
        let (mut subscription, _running) = begin(&log);
        std::assert_matches!(subscription.next().await, Some(Notice::Table(_)));
        for n in 1..=3 {
            tokio::select! {
                biased;
                notice = subscription.next() => panic!("nothing has happened: {notice:?}"),
                () = tokio::task::yield_now() => {}
            }
            happen(&log, n);
            assert_eq!(id(subscription.next().await), n);
        }
    }
}
