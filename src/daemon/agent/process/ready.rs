//! The one line that an agent prints to stdout once it listens. A script that passes port 0 learns the real ports from
//! it.

use std::fmt;
use std::net::SocketAddr;
use std::str::FromStr;

use thiserror::Error;

use crate::member::NodeName;

/// The ready line: an agent's name and listen addresses.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Ready {
    /// The member's name.
    pub name: NodeName,
    /// Where the gossip socket is bound.
    pub gossip: SocketAddr,
    /// The first address at which HTTP is served; `None` when it is off.
    pub http: Option<SocketAddr>,
    /// The first address at which DNS is served; `None` when it is off, which the line leaves out.
    pub dns: Option<SocketAddr>,
}

/// The error for text that is not a ready line.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{0:?} is not `ready name=.. gossip=.. http=..`")]
pub struct NotReady(String);

impl fmt::Display for Ready {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ready name={} gossip={} http=", self.name, self.gossip)?;
        match self.http {
            Some(address) => write!(f, "{address}")?,
            None => f.write_str("off")?,
        }
        match self.dns {
            Some(address) => write!(f, " dns={address}"),
            None => Ok(()),
        }
    }
}

/// The field that is appended to the ready line if the server `name` has several addresses, such as
/// ` http_also=[::1]:7481`. It lists all but the first.
pub(crate) fn further_addresses(name: &str, all: &[SocketAddr]) -> String {
    let further = all.get(1..).and_then(list);
    further.map_or(String::new(), |list| format!(" {name}_also={list}"))
}

/// Joins `addresses` with commas, if there are any.
pub(crate) fn list(addresses: &[SocketAddr]) -> Option<String> {
    let texts = Vec::from_iter(addresses.iter().map(SocketAddr::to_string));
    (!texts.is_empty()).then(|| texts.join(","))
}

impl FromStr for Ready {
    type Err = NotReady;

    fn from_str(line: &str) -> Result<Self, NotReady> {
        parse(line).ok_or_else(|| NotReady(line.into()))
    }
}

fn parse(line: &str) -> Option<Ready> {
    let mut words = line.split_whitespace();
    if words.next() != Some("ready") {
        return None;
    }
    let name = words.next()?.strip_prefix("name=")?.parse().ok()?;
    let gossip = words.next()?.strip_prefix("gossip=")?.parse().ok()?;
    let http = match words.next()?.strip_prefix("http=")? {
        "off" => None,
        address => Some(address.parse().ok()?),
    };
    // Later releases may append fields.
    let dns = words.find_map(|word| word.strip_prefix("dns="));
    let dns = match dns {
        Some(address) => Some(address.parse().ok()?),
        None => None,
    };
    Some(Ready {
        name,
        gossip,
        http,
        dns,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ready_line_round_trips() {
        for line in [
            "ready name=n1 gossip=127.0.0.1:7480 http=127.0.0.1:7481",
            "ready name=n1 gossip=[::1]:7480 http=off",
            "ready name=n1 gossip=127.0.0.1:7480 http=off dns=127.0.0.1:8600",
        ] {
            let ready: Ready = line.parse().expect("valid");
            assert_eq!(ready.to_string(), line);
        }
    }

    #[test]
    fn other_lines_are_refused() {
        for line in [
            "",
            "ready",
            "steady name=n1 gossip=127.0.0.1:1 http=off",
            "ready name=n1",
            "ready name=n1 gossip=127.0.0.1:1 http=off dns=x",
        ] {
            assert!(line.parse::<Ready>().is_err(), "{line:?}");
        }
    }
}
