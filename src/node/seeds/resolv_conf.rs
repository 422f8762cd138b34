//! The resolver configuration in `/etc/resolv.conf`; see resolv.conf(5).

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use crate::node::net::address::AddressSpec;

const PATH: &str = "/etc/resolv.conf";
const DNS_PORT: u16 = 53;
/// These limits match the system resolver's.
const SERVERS_MAX: usize = 3;
const SEARCH_MAX: usize = 32;
const NDOTS_MAX: usize = 15;
const ATTEMPTS_MAX: u32 = 5;
const TIMEOUT_SECONDS_MAX: u64 = 30;

/// Name servers, timeouts and search domains.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct ResolvConf {
    /// In query order; never empty.
    pub(super) servers: Vec<SocketAddr>,
    search: Vec<String>,
    /// A name with fewer dots is tried in the search domains first.
    ndots: usize,
    /// Timeout per query.
    pub(super) timeout: Duration,
    /// Queries per server.
    pub(super) attempts: u32,
}

impl ResolvConf {
    /// Reads the file afresh, since it may change between lookups. Defaults to a local server.
    pub(super) async fn read() -> Self {
        let bytes = tokio::task::spawn_blocking(|| std::fs::read(PATH)).await;
        let bytes = bytes.map_or(Vec::new(), Result::unwrap_or_default);
        // A comment in another encoding must not discard the servers.
        Self::parse(&String::from_utf8_lossy(&bytes))
    }

    /// Parses the file, skipping invalid entries as the system resolver does.
    pub(super) fn parse(text: &str) -> Self {
        let text: String = text
            .split_inclusive(char::is_whitespace)
            .map(with_numeric_zone)
            .collect();
        let (config, _invalid) = resolv_conf::Config::parse_with_errors(text.as_bytes());
        let servers = config
            .nameservers
            .iter()
            .filter_map(|ip| server(&ip.to_string()));
        let mut servers: Vec<_> = servers.take(SERVERS_MAX).collect();
        if servers.is_empty() {
            servers.push((Ipv4Addr::LOCALHOST, DNS_PORT).into());
        }
        ResolvConf {
            servers,
            search: config
                .get_last_search_or_domain()
                .take(SEARCH_MAX)
                .cloned()
                .collect(),
            ndots: (config.ndots as usize).min(NDOTS_MAX),
            timeout: Duration::from_secs(u64::from(config.timeout).clamp(1, TIMEOUT_SECONDS_MAX)),
            attempts: config.attempts.clamp(1, ATTEMPTS_MAX),
        }
    }

    /// The absolute names to try for `name`, in order.
    pub(super) fn candidates(&self, name: &str) -> Vec<String> {
        // A trailing dot makes a name absolute, so the search domains do not apply.
        if let Some(full) = name.strip_suffix('.') {
            return vec![full.to_owned()];
        }

        // The root domain adds nothing to the name itself, which is always tried.
        let domains = self.search.iter().map(|domain| domain.trim_matches('.'));
        let mut candidates: Vec<String> = domains
            .filter(|domain| !domain.is_empty())
            .map(|domain| format!("{name}.{domain}"))
            .collect();

        let is_tried_first = name.matches('.').count() >= self.ndots;
        let place = if is_tried_first { 0 } else { candidates.len() };
        candidates.insert(place, name.to_owned());
        candidates
    }
}

/// The name server at `ip`; `None` if its zone is not an interface of this host.
fn server(ip: &str) -> Option<SocketAddr> {
    ip.parse::<AddressSpec>()
        .ok()?
        .listen_address(DNS_PORT)
        .ok()
}

/// Replaces the interface name in a scoped IPv6 address by its index, so that `fe80::1%br-lan` becomes, say,
/// `fe80::1%3`. Any other word is unchanged. The `resolv_conf` crate rejects interface names with punctuation, such as
/// `br-lan` and `eth0.100`.
fn with_numeric_zone(word: &str) -> String {
    match word
        .split_once('%')
        .map(|(_, zone)| (zone.trim_end(), server(word)))
    {
        Some((zone, Some(SocketAddr::V6(address)))) => {
            word.replace(&format!("%{zone}"), &format!("%{}", address.scope_id()))
        }
        _ => word.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_is_read_as_the_system_reads_it() {
        let conf = ResolvConf::parse(
            "# generated\n; too\nnameserver 10.0.0.10\nnameserver fd00::a\nnameserver junk\n\
             domain old.example\nsearch ns.svc.cluster.local svc.cluster.local\n\
             options ndots:5 timeout:1 attempts:3 rotate timeout:x\n",
        );
        assert_eq!(
            conf.servers,
            [
                "10.0.0.10:53".parse().expect("valid"),
                "[fd00::a]:53".parse().expect("valid")
            ]
        );
        assert_eq!((conf.timeout, conf.attempts), (Duration::from_secs(1), 3));
        assert_eq!(
            conf.candidates("_gossip._tcp.rumord"),
            [
                "_gossip._tcp.rumord.ns.svc.cluster.local",
                "_gossip._tcp.rumord.svc.cluster.local",
                "_gossip._tcp.rumord"
            ]
        );
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn a_scoped_server_is_used_if_its_interface_exists() {
        let conf = ResolvConf::parse("nameserver fe80::2%gone0\nnameserver fe80::1%lo\n");
        assert_eq!(conf.servers, ["[fe80::1%1]:53".parse().expect("valid")]);
    }

    #[test]
    fn an_unknown_option_does_not_hide_later_ones() {
        let conf = ResolvConf::parse("options novel timeout:x ndots:5\n");
        assert_eq!(conf.ndots, 5);
    }

    #[test]
    fn a_full_name_is_tried_first_and_one_with_a_dot_alone() {
        let conf = ResolvConf::parse("search example.org .\n");
        assert_eq!(
            conf.candidates("_a._tcp"),
            ["_a._tcp", "_a._tcp.example.org"]
        );
        assert_eq!(conf.candidates("_a._tcp.x."), ["_a._tcp.x"]);
    }

    #[test]
    fn options_are_clamped_and_the_default_server_is_local() {
        let conf = ResolvConf::parse("options timeout:0 attempts:99 ndots:99\n");
        assert_eq!((conf.timeout, conf.attempts), (Duration::from_secs(1), 5));
        assert_eq!(conf.ndots, NDOTS_MAX);
        assert_eq!(conf.servers, ["127.0.0.1:53".parse().expect("valid")]);
    }
}
