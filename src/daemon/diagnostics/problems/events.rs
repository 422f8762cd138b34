//! Events that do not reach members, handlers or webhooks.

use crate::api::{Problem, ProblemKind as Kind};
use crate::protocol::EventStall;
use crate::store::FailingCalls;

pub(crate) fn stalled(stall: &EventStall) -> Problem {
    match stall {
        EventStall::Delivery(member) => Problem::new(
            Kind::EventsStalled,
            format!("Event delivery to {member} is stalled"),
            "it is alive, but does not acknowledge this node's events",
            "run `rumord doctor` there, and check its disk and its UDP and TCP paths",
        )
        .about(member),
        EventStall::Fetch(origin) => Problem::new(
            Kind::EventsStalled,
            format!("Events from {origin} are stalled"),
            "its events cannot be fetched, and its later ones wait for them",
            "check this node's TCP paths to the other members",
        )
        .about(origin),
    }
}

pub(crate) fn failing(calls: FailingCalls) -> Problem {
    let subject = if calls.count == 1 {
        "delivery is"
    } else {
        "deliveries are"
    };
    let state = if calls.are_parked {
        "parked"
    } else {
        "being retried"
    };
    let title = format!("{} handler {subject} {state}", calls.count);
    Problem::new(
        Kind::DeliveriesFailing,
        title,
        format!("{} has failed", calls.target),
        "see `rumord outbox list`",
    )
}
