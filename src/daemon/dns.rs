//! An authoritative DNS server for members and services.
//!
//! The zone, `rumord.` by default, contains:
//!
//! - `NAME.node`: A or AAAA for a member that has not left, whatever its status, and its tags as TXT;
//! - `SERVICE.service` and `TAG.SERVICE.service`: A, AAAA and SRV for the healthy instances, in
//!   random order, or a CNAME if they all have host names;
//! - `_SERVICE._tcp` and `_SERVICE._TAG`, with or without `.service`: SRV only (RFC 2782);
//! - the same names with `nearby` in place of `service`: only the instances nearest to this node;
//! - `HEX.addr`: an address of a member or instance, used as an SRV target that has no other name;
//! - `ns`: this node, the zone's name server;
//! - `consul.service`, in the zone `consul`: this agent's HTTP API, unless a service has that name.
//!
//! The cluster's name may precede the zone. The SRV targets in the answer then have it too.
//!
//! Host names within the zone are followed, for answers and for the addresses of SRV targets.
//! PTR queries are answered for the addresses of members and instances.
//!
//! With recursors, host names outside the zone are resolved too, and queries for other zones are
//! forwarded for loopback and permitted clients. If no recursor responds, a recursive query for
//! addresses gets SERVFAIL.
//!
//! A service with no healthy instance returns NODATA, and an unknown one NXDOMAIN. Each response
//! comes from one snapshot. The server returns SERVFAIL while the node is not
//! ready, and when an answer would be empty only because the node is isolated.
//!
//! UDP responses are limited to 512 bytes, or to the client's size with EDNS. To limit
//! amplification, only members and private addresses get more than 4096 bytes, ANY queries get a
//! minimal response (RFC 8482), other zones are refused by default, and responses are ignored.
//! Source addresses can still be spoofed, so expose the port only to a trusted network.
//!
//! A *recursor* is an upstream name server from the setting `recursors`.
//!
//! # Differences from Consul 1.7.3
//!
//! | Case | rumord |
//! |---|---|
//! | All instances critical | NODATA, not NXDOMAIN, except in the form `_web._tcp` |
//! | Unknown datacenter | NXDOMAIN, not SERVFAIL. A resolver can forward to other clusters |
//! | Too large for UDP | Marked as truncated, or with `dns_trim` a subset that fits |
//! | Tagged addresses such as `lan_ipv6` | Not used |
//! | TTLs | One, `dns_ttl`. It also applies to an empty answer for a name that has addresses |
//! | SRV and PTR targets | Omit the datacenter, unless an SRV query names it; both forms resolve |
//! | A service with IP addresses and host names in the zone | The addresses of both |
//! | An SRV target that is an alias | The addresses are listed under the alias itself, without CNAMEs. An alias in the zone that points outside it gets no addresses |
//! | `HEX.addr` | Only addresses in the catalog |
//! | Other zones, and PTR for unknown addresses | Forwarded only for loopback and `dns_forward_from`, and without EDNS options |
//! | Zone transfers, and classes other than IN | REFUSED, never forwarded |
//! | A or AAAA for an outside host name while all recursors fail | SERVFAIL, not a bare CNAME |
//! | AAAA for an outside host name | Its IPv6 addresses, not its A records |
//! | ANY in the zone | A minimal response (RFC 8482) |

mod answer;
mod completion;
mod context;
mod fuzz;
mod lookup;
mod message;
mod question;
mod recursors;
mod resolver;
mod server;
mod upstream;
mod zone;

#[cfg(test)]
mod tests;

pub(crate) use self::context::policy::Policy;
pub use self::fuzz::{answer_untrusted, relay_untrusted};
pub(super) use self::server::responder::{Options, Served};
pub(super) use self::server::unresolved::Unresolved;
pub(crate) use self::server::{Sockets, serve};
pub use self::zone::{Zone, ZoneError};
