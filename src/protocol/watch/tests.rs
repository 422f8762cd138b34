use super::*;
use crate::protocol::context::Timer;
use crate::protocol::context::testing::{context, member};
use crate::protocol::{Effects, ExchangeId, StreamId, Transmit, WatchEnd};
use crate::time::Instant;
use crate::wire::{self, Ack, Carrier, Message};

/// One end of a watch.
struct Peer {
    cx: Context,
    watches: Watches,
    /// The latest outgoing connection.
    exchange: ExchangeId,
    /// The incoming streams that this end has closed.
    closed: Vec<u64>,
}

impl Peer {
    fn new(index: u8, size: u8) -> Self {
        Peer {
            cx: context(index, size),
            watches: Watches {
                enabled: true,
                ..Watches::default()
            },
            exchange: ExchangeId(0),
            closed: Vec::new(),
        }
    }

    /// The member `n1`, which knows only `n0`, and its first request.
    fn watcher() -> (Self, Message) {
        let mut watcher = Peer::new(1, 2);
        watcher.watches.follow_table(&mut watcher.cx);
        let hello = watcher.take_frame().unwrap();
        (watcher, hello)
    }

    fn take_frame(&mut self) -> Option<Message> {
        let mut effects = Effects::new();
        self.cx.swap_effects(&mut effects);
        for transmit in effects.outbox.transmits {
            if let Transmit::Answer { stream, .. } = transmit {
                self.closed.push(stream.0);
            }
        }
        let Notification::Watch(action) = effects.notifications.pop()? else {
            return None;
        };
        let frame = match action {
            WatchAction::Connect {
                exchange, frame, ..
            } => {
                self.exchange = exchange;
                frame
            }
            WatchAction::Confirm { frame, .. } | WatchAction::Accept { frame, .. } => frame,
            WatchAction::Close { .. } => return None,
        };
        wire::decode(self.cx.cluster, &frame, Carrier::Stream).ok()
    }

    fn serve(&mut self, stream: u64, message: &Message) -> Option<Ack> {
        let incoming = &mut self.watches.incoming;
        assert!(incoming.on_request(&mut self.cx, StreamId(stream), message));
        match self.take_frame()? {
            Message::Ack(ack) => Some(ack),
            other => panic!("{other:?}"),
        }
    }

    fn confirm(&mut self, ack: &Ack) -> Option<Message> {
        self.watches
            .outgoing
            .on_ack(&mut self.cx, self.exchange, ack);
        self.take_frame()
    }

    fn end(&mut self, end: WatchEnd) -> Option<WatchSignal> {
        let ended = self
            .watches
            .outgoing
            .on_ended(&mut self.cx, self.exchange, end);
        ended.map(|(_, signal)| signal)
    }

    /// Runs the timers until the next connection attempt.
    fn reconnect(&mut self) -> Message {
        loop {
            if let Some(hello) = self.take_frame() {
                return hello;
            }
            assert_eq!(self.cx.next_timer(), Some(Timer::Watch(member(0))));
            self.watches.outgoing.on_timer(&mut self.cx, member(0));
        }
    }
}

fn established() -> Peer {
    let (mut watcher, hello) = Peer::watcher();
    let ack = Peer::new(0, 2).serve(1, &hello).unwrap();
    watcher.confirm(&ack).unwrap();
    watcher
}

#[test]
fn the_port_is_rechecked_while_an_exiting_process_closes_its_sockets() {
    let mut watcher = established();
    assert_eq!(watcher.end(WatchEnd::Closed), Some(WatchSignal::Closed));
    for end in [WatchEnd::Failed, WatchEnd::Closed] {
        watcher.reconnect();
        assert_eq!(watcher.end(end), None);
    }
    watcher.reconnect();
    assert_eq!(watcher.end(WatchEnd::Refused), Some(WatchSignal::Refused));
    assert_eq!(watcher.cx.now, Instant::ORIGIN + Duration::from_millis(12));
}

#[test]
fn a_refusal_counts_only_after_the_fin_of_an_established_watch() {
    let (mut reset, (mut unfinished, _)) = (established(), Peer::watcher());
    assert_eq!(reset.end(WatchEnd::Failed), Some(WatchSignal::Lost));
    assert_eq!(unfinished.end(WatchEnd::Closed), None);
    for mut watcher in [reset, unfinished] {
        watcher.reconnect();
        assert_eq!(watcher.end(WatchEnd::Refused), None);
    }
}

#[test]
fn a_proxy_that_closes_every_watch_causes_no_reconnect_loop() {
    let (mut watcher, mut subject) = (established(), Peer::new(0, 2));
    for stream in 0..40 {
        watcher.end(WatchEnd::Closed);
        let ack = subject.serve(stream, &watcher.reconnect()).unwrap();
        watcher.confirm(&ack).unwrap();
    }
    assert!(watcher.cx.now > Instant::ORIGIN + Duration::from_secs(500));
}

#[test]
fn a_member_without_watches_is_asked_once() {
    let (mut watcher, hello) = Peer::watcher();
    let mut ack = Peer::new(0, 2).serve(1, &hello).unwrap();
    ack.gossip = Gossip::default();
    assert_eq!(watcher.confirm(&ack), None);
    assert_eq!(watcher.end(WatchEnd::Closed), None);
    watcher.watches.follow_table(&mut watcher.cx);
    assert_eq!(
        (watcher.take_frame(), watcher.cx.next_timer()),
        (None, None)
    );
}

#[test]
fn replayed_handshakes_neither_establish_nor_displace_a_watch() {
    let ((mut watcher, hello), mut subject) = (Peer::watcher(), Peer::new(0, 2));
    let ack = subject.serve(0, &hello).unwrap();
    let confirmation = watcher.confirm(&ack).unwrap();
    subject.serve(0, &confirmation);
    for stream in 1..=100 {
        subject.serve(stream, &hello).unwrap();
    }
    subject.serve(100, &confirmation);
    assert_eq!(subject.closed, Vec::from_iter(1..=100));

    watcher.end(WatchEnd::Failed);
    watcher.reconnect();
    assert_eq!(watcher.confirm(&ack), None);
    assert_eq!(watcher.watches.outgoing.established().count(), 0);
}

#[test]
fn a_full_pool_refuses_watches_until_handshakes_expire() {
    let mut subject = Peer::new(0, 40);
    let accepts = |subject: &mut Peer, index: u8| {
        let mut watcher = Peer::new(index, 1);
        watcher.watches.follow_table(&mut watcher.cx);
        let hello = watcher.take_frame().unwrap();
        subject.serve(index.into(), &hello).is_some()
    };
    assert!(!accepts(&mut subject, 99), "it is not a member");
    let accepted = (1..39).filter(|&index| accepts(&mut subject, index));
    assert_eq!(accepted.count(), WATCHERS_MAX);
    subject.cx.now = subject.cx.now + 2 * HANDSHAKE_TIMEOUT;
    subject.watches.incoming.sweep(&mut subject.cx);
    assert!(accepts(&mut subject, 39));
}
