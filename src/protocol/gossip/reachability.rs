//! Gossips reports of blocked paths and derives their likely causes.
//!
//! Each member reports, as the *observer*, the running members that it cannot reach, the *subjects*. Only blocked paths
//! are reported, so this costs no traffic while all paths work.
//!
//! A broken path is no longer listed after one successful probe, or 100 s after its last report.

use super::Disseminator;
use super::reach_reports::{Merged, ReachReports, ReportSource};
use crate::member::{NameHash, NodeName};
use crate::protocol::context::{Context, RunState};
use crate::protocol::stats::{Rejection, labels};
use crate::time::Instant;
use crate::wire::{Extension, GenerationLow, ReachReport, Unreached, Ways};

/// The maximum size of the reports on one message. It keeps a message small when many paths are blocked.
const REPORT_BYTES_MAX: usize = 500;

labels! {
    /// The reachability of a member over one transport.
    Reach {
        /// The member answers.
        Reachable = "reachable",
        /// The member does not answer.
        Unreachable = "unreachable",
        /// The member answers small datagrams but not full-size ones.
        ShortOnly = "short-only",
        /// The transport was not tested.
        Unknown = "unknown",
    }
}

labels! {
    /// The likely cause of a blocked path, inferred from the reports of both ends.
    ReachCause {
        /// UDP is blocked in both directions, but TCP works.
        UdpBlocked = "udp-blocked",
        /// TCP is blocked, but UDP works.
        TcpBlocked = "tcp-blocked",
        /// Only the direction from the observer to the subject is blocked.
        OneWayThere = "one-way",
        /// Only the direction from the subject to the observer is blocked.
        OneWayBack = "one-way",
        /// Full-size datagrams are dropped.
        Mtu = "mtu",
        /// UDP and TCP are both blocked, although other members reach the subject.
        NoPath = "no-path",
    }
}

/// A blocked path to a member that is known to be alive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnreachedPair {
    /// The member that reports the blocked path.
    pub observer: NodeName,
    /// The member that it cannot reach.
    pub subject: NodeName,
    /// The reachability over UDP.
    pub datagram: Reach,
    /// The reachability over TCP.
    pub stream: Reach,
    /// Whether datagrams of the subject arrive at the observer.
    pub heard: bool,
    /// The time at which the path became blocked, by the local clock.
    pub since: Instant,
    /// The likely cause.
    pub cause: ReachCause,
}

impl Disseminator {
    /// The latest report of each observer.
    pub fn reach_reports(&self) -> &ReachReports {
        &self.reports
    }

    /// Publishes this node's own blocked paths.
    pub fn report_unreached(&mut self, cx: &Context, unreached: Vec<(Unreached, Instant)>) {
        // An empty list is reported only to withdraw an earlier report.
        if unreached.is_empty() && self.reports.is_empty() {
            return;
        }
        let own = (cx.local.hash, GenerationLow::of(cx.local.generation));
        let size = cx.table.size();
        self.reports.observe(cx.now, own, unreached, size);
    }

    /// Drops expired reports and those of departed members.
    pub fn sweep_reports(&mut self, cx: &Context) {
        self.reports.sweep(cx.now, |observer, generation| {
            is_current(cx, observer, generation) && is_active(cx, observer)
        });
    }

    /// The reports that fit into `room`, which is reduced accordingly.
    pub(super) fn piggyback_reports(
        &mut self,
        cx: &Context,
        room: &mut usize,
    ) -> Option<Extension> {
        if self.reports.is_empty() {
            return None;
        }

        let to_piggyback = self.reports.to_piggyback(cx.now);
        let (extension, count) = Extension::reach(&to_piggyback, (*room).min(REPORT_BYTES_MAX))?;
        for report in &to_piggyback[..count] {
            self.reports.piggybacked(report.observer);
        }
        *room -= extension.encoded_bytes().min(*room);
        Some(extension)
    }

    /// Merges the reports piggybacked on the current message.
    pub fn on_reports(&mut self, cx: &mut Context, extensions: &[Extension]) {
        for incoming in extensions.iter().filter_map(Extension::as_reach) {
            match incoming {
                Ok(reports) => reports
                    .iter()
                    .for_each(|report| self.merge_report(cx, report)),
                Err(error) => cx.reject(error.into()),
            }
        }
    }

    fn merge_report(&mut self, cx: &mut Context, report: &ReachReport) {
        let observer = report.observer;
        if !is_current(cx, observer, report.generation) || cx.run_state != RunState::Ready {
            return;
        }

        // This node knows its own paths best, so its next report must outrank this copy.
        if observer == cx.local.hash {
            self.reports.supersede(report.number);
            return;
        }
        if !cx.table.is_active(observer) {
            return;
        }

        let source = if cx.current_sender == Some(observer) {
            ReportSource::Direct
        } else {
            ReportSource::Forwarded
        };
        let size = cx.table.size();
        if self.reports.merge(cx.now, report, source, size) == Merged::Refused {
            cx.reject(Rejection::Limit);
        }
    }

    /// The pairs of active members with a reported blocked path, sorted by name.
    pub fn unreached(&self, cx: &Context) -> Vec<UnreachedPair> {
        let mut pairs = Vec::new();
        for (observer, report) in self.reports.iter() {
            for (incoming, since) in &report.unreached {
                let known = active_name(cx, observer).zip(active_name(cx, incoming.subject));
                if let Some((observer_name, subject)) = known
                    && incoming.subject != observer
                {
                    pairs.push(UnreachedPair {
                        observer: observer_name,
                        subject,
                        datagram: datagram_reach(incoming.ways),
                        stream: stream_reach(incoming.ways),
                        heard: incoming.ways.heard,
                        since: *since,
                        cause: self.cause(observer, incoming),
                    });
                }
            }
        }

        pairs.sort_by(|a, b| (&a.observer, &a.subject).cmp(&(&b.observer, &b.subject)));
        pairs
    }

    /// Infers the cause from the reports of both ends.
    fn cause(&self, observer: NameHash, incoming: &Unreached) -> ReachCause {
        let ways = incoming.ways;
        let reverse_path = self.reports.get(incoming.subject).and_then(|report| {
            let about = |(back, _): &&(Unreached, Instant)| back.subject == observer;
            report.unreached.iter().find(about)
        });
        let observer_hears_subject = ways.heard;
        let subject_hears_observer = reverse_path.is_some_and(|(back, _)| back.ways.heard);

        // A probe needs both directions, so the end that still hears the other shows which one works.
        match (ways.datagrams_lost, ways.streams_lost) {
            (true, _) if observer_hears_subject => ReachCause::OneWayThere,
            (true, _) if subject_hears_observer => ReachCause::OneWayBack,
            (true, true) => ReachCause::NoPath,
            (true, false) => ReachCause::UdpBlocked,
            (false, true) => ReachCause::TcpBlocked,
            // Only blocked paths are reported, and small datagrams and TCP both pass, so it must be the large datagrams
            // that are lost.
            (false, false) => ReachCause::Mtu,
        }
    }
}

/// Whether the table lists `observer` in this `generation`.
fn is_current(cx: &Context, observer: NameHash, generation: GenerationLow) -> bool {
    let entry = cx.table.get(observer);
    entry.is_some_and(|entry| GenerationLow::of(entry.record.claim.generation) == generation)
}

/// Whether `member` is this node or an active peer.
fn is_active(cx: &Context, member: NameHash) -> bool {
    member == cx.local.hash || cx.table.is_active(member)
}

fn active_name(cx: &Context, member: NameHash) -> Option<NodeName> {
    let entry = cx.table.get(member).filter(|_| is_active(cx, member))?;
    Some(entry.record.name.clone())
}

fn datagram_reach(ways: Ways) -> Reach {
    if ways.datagrams_lost {
        Reach::Unreachable
    } else if ways.large_lost {
        Reach::ShortOnly
    } else {
        Reach::Reachable
    }
}

fn stream_reach(ways: Ways) -> Reach {
    if ways.streams_lost {
        Reach::Unreachable
    } else if ways.streams_pass {
        Reach::Reachable
    } else {
        Reach::Unknown
    }
}
