//! The tests and results of a path diagnosis, which checks on request that UDP and TCP work in both directions between
//! this node and each member.

use std::net::SocketAddr;
use std::time::Duration;

use crate::member::NodeName;

/// One test of a path.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Inquiry {
    /// A short ping.
    Datagram,
    /// A full-size ping with a full-size ack.
    Largest,
    /// A ping of this many bytes with a small ack.
    Sized(u16),
    /// A ping over TCP.
    Stream,
    /// A ping over TCP that fills several segments, as does its ack.
    FullStream,
    /// A request to ping this node at its advertised address over UDP.
    Back,
    /// The same request for TCP.
    BackByStream,
}

/// The diagnosis of the path to one member.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PathReport {
    /// The member's name.
    pub member: NodeName,
    /// The tested address.
    pub address: SocketAddr,
    /// The round-trip time of a small datagram, or `None` without a reply.
    pub datagram: Option<Duration>,
    /// The size of the largest datagram that arrived, or 0 if none did.
    pub largest_bytes: usize,
    /// Whether full-size datagrams pass in both directions.
    pub largest_answered: bool,
    /// The round-trip time over TCP including the connect, or `None` without a reply.
    pub stream: Option<Duration>,
    /// Whether the member reaches this node's advertised address over UDP.
    pub back: bool,
    /// Whether it does over TCP.
    pub back_by_stream: bool,
    /// Whether any datagram from the member arrived during the diagnosis.
    pub heard: bool,
    /// The seconds by which its wall clock is ahead of the local one, if known.
    pub clock_ahead: Option<i32>,
}

/// The result of a path diagnosis.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct PathsReport {
    /// The tested paths, sorted by member name.
    pub paths: Vec<PathReport>,
    /// The number of other active members.
    pub others: usize,
    /// The size of the largest datagram that this node sends.
    pub datagram_bytes: usize,
}
