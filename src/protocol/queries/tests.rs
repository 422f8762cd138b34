use super::origin::{PUSH_CREDITS, WINDOW};
use super::*;
use crate::member::{Generation, QueryOutcome};
use crate::protocol::Event;
use crate::protocol::Transmit;
use crate::protocol::context::testing::{context, identity, member};
use crate::wire::{self, Carrier, QueryHeader, Target};

const TIMEOUT: Duration = Duration::from_secs(10);

fn setup(size: u8) -> (Context, Queries) {
    let cx = context(0, size);
    let mut queries = Queries::new();
    queries.responder.enable();
    (cx, queries)
}

fn names(indexes: std::ops::Range<u8>) -> Vec<NodeName> {
    indexes.map(|index| identity(index).name).collect()
}

/// A request from member 1 to member 0.
fn request(id: u64) -> QueryRequest {
    let [origin, recipient] = [1, 0].map(|index| Target {
        member: member(index),
        generation: Generation(1),
    });
    QueryRequest {
        header: QueryHeader {
            origin,
            id,
            recipient,
        },
        remaining_ms: 1000,
        may_push: false,
        body: validate("load", b"", TIMEOUT).ok(),
    }
}

fn take_requests(cx: &mut Context) -> Vec<QueryRequest> {
    let transmits = cx.take_effects().outbox.transmits;
    let decode = |transmit| {
        if let Transmit::Datagram { payload, .. } = &transmit
            && let Ok(Message::QueryRequest(request)) =
                wire::decode(cx.cluster, payload, Carrier::Datagram)
        {
            return request;
        }
        panic!("unexpected {transmit:?}");
    };
    transmits.into_iter().map(decode).collect()
}

fn outcomes(events: &[Event]) -> Vec<&QueryOutcome> {
    std::assert_matches!(events.last(), Some(Event::QueryFinished { .. }));
    events
        .iter()
        .filter_map(|it| match it {
            Event::QueryReplied { reply, .. } => Some(&reply.outcome),
            _ => None,
        })
        .collect()
}

#[test]
fn replayed_requests_never_reach_the_handler_again() {
    let (mut cx, mut queries) = setup(2);
    for expected in [1000, 0] {
        for id in 1..=1000 {
            queries.responder.on_request(&mut cx, request(id));
            queries.responder.on_request(&mut cx, request(id));
            queries.answer(
                &mut cx,
                QueryToken(request(id).header),
                QueryAnswer::NoHandler,
            );
        }
        let effects = cx.take_effects();
        assert_eq!(effects.notifications.len(), expected);
        assert_eq!(effects.outbox.transmits, [], "pushing needs a credit");
        cx.now = cx.now + 2 * QUERY_TIMEOUT_MAX;
        queries.responder.expire(&cx);
        queries.reset(&mut cx);
    }
}

#[test]
fn replayed_requests_stop_drawing_larger_replies() {
    let (mut cx, mut queries) = setup(2);
    queries.responder.on_request(&mut cx, request(1));
    queries.answer(
        &mut cx,
        QueryToken(request(1).header),
        QueryAnswer::Response(vec![0; 1000]),
    );
    let bytes = wire::encode(cx.cluster, &Message::QueryRequest(request(1))).len();
    let source = RequestSource::Datagram {
        from: identity(9).address,
        bytes,
    };
    for _ in 0..20 {
        queries.on_request(&mut cx, source, request(1));
        cx.now = cx.now + Duration::from_millis(100);
        queries.responder.expire(&cx);
    }
    let mut larger = Vec::new();
    for transmit in cx.take_effects().outbox.transmits {
        if let Transmit::Datagram { to, payload } = transmit
            && payload.len() > bytes
        {
            larger.push(to);
        }
    }
    assert_eq!(larger, [identity(1).address; 3]);
}

#[test]
fn requests_from_strangers_or_for_another_generation_are_ignored() {
    let (mut cx, mut queries) = setup(2);
    let (mut stranger, mut outdated) = (request(1), request(2));
    stranger.header.origin.member = member(9);
    outdated.header.recipient.generation = Generation(0);
    for request in [stranger, outdated] {
        assert_eq!(queries.responder.on_request(&mut cx, request), None);
    }
    assert_eq!(cx.take_effects().notifications, []);
}

#[test]
fn queries_beyond_the_running_limit_fail() {
    let (mut cx, mut queries) = setup(2);
    for id in 0..=RUNNING_MAX {
        let status = queries
            .responder
            .on_request(&mut cx, request(id as u64))
            .unwrap();
        assert_eq!(
            matches!(status.state, QueryState::Failed(_)),
            id == RUNNING_MAX
        );
    }
}

#[test]
fn open_queries_share_the_window_and_the_push_credits() {
    let (mut cx, mut queries) = setup(250);
    for _ in 0..2 {
        queries
            .start(&mut cx, "load", b"", &names(1..250), TIMEOUT)
            .unwrap();
    }
    let first = take_requests(&mut cx);
    assert_eq!(first.len(), WINDOW);
    for &QueryRequest { header, .. } in &first {
        queries.origin.on_status(
            &mut cx,
            QueryStatus {
                header,
                state: QueryState::Running,
            },
        );
    }
    let second = take_requests(&mut cx);
    assert_eq!(second.len(), WINDOW);
    assert_eq!(
        second.iter().filter(|it| it.header.id == 2).count(),
        WINDOW / 2
    );
    assert_eq!(
        first.iter().chain(&second).filter(|it| it.may_push).count(),
        PUSH_CREDITS
    );
}

#[test]
fn the_rate_and_the_number_of_open_queries_are_limited() {
    for (members, limit) in [(names(0..0), BURST as usize), (names(1..2), OPEN_MAX)] {
        let (mut cx, mut queries) = setup(2);
        for count in 0..=limit {
            let started = queries.start(&mut cx, "load", b"", &members, TIMEOUT);
            assert_eq!(
                started.err(),
                (count == limit).then_some(QueryError::RateLimited)
            );
        }
    }
}

#[test]
fn a_node_whose_driver_serves_no_queries_says_that_it_has_no_handler() {
    let mut cx = context(0, 2);
    let status = Queries::new().responder.on_request(&mut cx, request(1));
    assert_eq!(
        status.map(|status| status.state),
        Some(QueryState::NoHandler)
    );
    assert_eq!(cx.take_effects().notifications, []);
}

#[test]
fn a_reset_ends_open_queries() {
    let (mut cx, mut queries) = setup(2);
    queries
        .start(&mut cx, "load", b"", &names(1..2), TIMEOUT)
        .unwrap();
    queries.reset(&mut cx);
    assert_eq!(outcomes(&cx.take_events()), [&QueryOutcome::Unreachable]);
    assert_eq!(cx.next_timer(), None);
}
