//! Converts a report that one member, the *observer*, cannot reach another, the *subject*, to JSON. It adds the likely
//! cause in words.

use super::format::timestamp;
use crate::api;
use crate::node::UnreachedView;
use crate::protocol::ReachCause;
use crate::util::diagnosis::Diagnosis;

impl api::UnreachablePair {
    pub(crate) fn new(pair: &UnreachedView) -> Self {
        api::UnreachablePair {
            observer: pair.observer.to_string(),
            subject: pair.subject.to_string(),
            datagram: pair.datagram.as_str().into(),
            stream: pair.stream.as_str().into(),
            heard: pair.heard,
            since: timestamp(pair.since),
            cause: pair.cause.as_str().into(),
            detail: detail(pair),
        }
    }
}

/// The likely cause, and where to look.
fn detail(pair: &UnreachedView) -> Diagnosis {
    let (observer, subject) = (&pair.observer, &pair.subject);
    let (cause, remedy) = match pair.cause {
        ReachCause::UdpBlocked => (
            format!("UDP blocked: TCP works between {observer} and {subject} but UDP does not"),
            "check the firewall rules for UDP",
        ),
        ReachCause::TcpBlocked => (
            format!("TCP blocked: UDP works from {observer} to {subject} but TCP does not"),
            "check the firewall rules for TCP",
        ),
        ReachCause::OneWayThere => (
            format!(
                "one-way: packets from {observer} to {subject} are lost but the reverse direction works"
            ),
            "check routes and firewalls",
        ),
        ReachCause::OneWayBack => (
            format!(
                "one-way: packets from {subject} to {observer} are lost but the reverse direction works"
            ),
            "check routes and firewalls",
        ),
        ReachCause::Mtu => (
            format!(
                "MTU: small UDP packets pass between {observer} and {subject} but full-size ones do not"
            ),
            "look for a link with a smaller MTU",
        ),
        ReachCause::NoPath => (
            format!(
                "no path: neither UDP nor TCP works between {observer} and {subject}, although other \
                 members reach {subject}"
            ),
            "check routes and firewalls",
        ),
    };
    Diagnosis::new(cause, remedy)
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use super::*;
    use crate::protocol::Reach;

    #[test]
    fn every_cause_names_both_members() {
        for &cause in ReachCause::ALL {
            let pair = UnreachedView {
                observer: "db1".parse().expect("valid"),
                subject: "web7".parse().expect("valid"),
                datagram: Reach::Unreachable,
                stream: Reach::Reachable,
                heard: false,
                since: SystemTime::UNIX_EPOCH,
                cause,
            };
            let said = detail(&pair).cause;
            assert!(said.contains("db1") && said.contains("web7"), "{said}");
        }
    }
}
