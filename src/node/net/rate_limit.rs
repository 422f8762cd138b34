//! Who sends datagrams: members as many as they like, everybody else so many a second.
//!
//! A stranger's bytes cost at least a look at them, and a flood of them must not keep the driver
//! from the answers of members. Strangers are counted by host, because a host has as many ports as
//! it likes; a network of IPv6 addresses counts as one host for the same reason. A member that is
//! seen under another address than its own, behind a port mapping, counts as a stranger: the rate
//! is far above what even hundreds of members behind one address send.
//!
//! A forged source passes for whom it names. Against that only keys help.

use std::collections::{HashMap, HashSet};
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use crate::time::Instant;

/// Between two datagrams of a host that sends as much as it may: 1,000 a second.
const PACE: Duration = Duration::from_millis(1);
/// What a host that was silent may send at once: 2,000 datagrams.
const BURST: Duration = Duration::from_secs(2);
/// Hosts that are counted each by itself; those beyond share the rate of one.
const HOSTS_MAX: usize = 4096;
/// How often members are taken over, and hosts that are silent again forgotten, at most: both take
/// a look at all of them.
const RENEWAL_PERIOD: Duration = Duration::from_secs(1);

/// Sources of datagrams.
#[derive(Debug, Default)]
pub(in crate::node) struct Sources {
    members: HashSet<SocketAddr>,
    /// Of which state of the table they are, and since when.
    members_of: Option<(u64, Instant)>,
    /// When a host may send its whole burst again. The hash is keyed at random, so that nobody can
    /// choose addresses that meet.
    hosts: HashMap<IpAddr, Instant>,
    forgotten_at: Instant,
    /// The same of all hosts beyond those.
    others: Instant,
    refused: u64,
}

impl Sources {
    /// Whether a datagram that came from `from` at `now` is looked at.
    pub(in crate::node) fn admit(&mut self, from: SocketAddr, now: Instant) -> bool {
        if self.has_member(from) {
            return true;
        }
        let admitted = spend(self.host(from.ip(), now), now);
        self.refused += u64::from(!admitted);
        admitted
    }

    /// Whether a member is at `address`, as far as the table was taken over.
    pub(in crate::node) fn has_member(&self, address: SocketAddr) -> bool {
        self.members.contains(&address)
    }

    /// How many were not looked at so far.
    pub(in crate::node) fn refused(&self) -> u64 {
        self.refused
    }

    /// Takes over where members are, if the table has another `index` than before and was not taken
    /// over just now: who became a member meanwhile waits for a second, with a stranger's rate.
    pub(in crate::node) fn follow<A>(
        &mut self,
        index: u64,
        now: Instant,
        addresses: impl FnOnce() -> A,
    ) where
        A: IntoIterator<Item = SocketAddr>,
    {
        let fresh = |(of, at)| of == index || now.since(at) < RENEWAL_PERIOD;
        if self.members_of.is_some_and(fresh) {
            return;
        }
        self.members.clear();
        self.members.extend(addresses());
        self.members_of = Some((index, now));
    }

    /// What is left to the host of `ip`.
    fn host(&mut self, ip: IpAddr, now: Instant) -> &mut Instant {
        let host = host_of(ip);
        if self.hosts.len() >= HOSTS_MAX && !self.hosts.contains_key(&host) {
            self.forget_silent(now);
            if self.hosts.len() >= HOSTS_MAX {
                return &mut self.others;
            }
        }
        self.hosts.entry(host).or_insert(now)
    }

    fn forget_silent(&mut self, now: Instant) {
        if now.since(self.forgotten_at) >= RENEWAL_PERIOD {
            self.forgotten_at = now;
            self.hosts.retain(|_, whole_at| *whole_at > now);
        }
    }
}

/// Takes one datagram off what is left until `whole_at`, if that is not beyond the burst.
fn spend(whole_at: &mut Instant, now: Instant) -> bool {
    let next = (*whole_at).max(now) + PACE;
    let left = next.since(now) <= BURST;
    if left {
        *whole_at = next;
    }
    left
}

/// An address of IPv4, or the network of one of IPv6.
fn host_of(ip: IpAddr) -> IpAddr {
    match ip.to_canonical() {
        IpAddr::V6(v6) => {
            let network = v6.to_bits() >> 64 << 64;
            IpAddr::V6(Ipv6Addr::from_bits(network))
        }
        v4 => v4,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Instant = Instant::from_nanos(1 << 40);

    fn at(text: &str) -> SocketAddr {
        text.parse().expect("an address")
    }

    /// How many of `count` are looked at.
    fn admitted(sources: &mut Sources, from: SocketAddr, now: Instant, count: u32) -> u32 {
        (0..count)
            .map(|_| u32::from(sources.admit(from, now)))
            .sum()
    }

    #[test]
    fn a_host_has_its_burst_and_then_its_rate_whatever_its_ports() {
        let mut sources = Sources::default();
        let ports = (1..=3000).map(|port| SocketAddr::from(([192, 0, 2, 1], port)));
        let passed = ports.filter(|from| sources.admit(*from, NOW)).count();
        assert_eq!((passed, sources.refused()), (2000, 1000));
        let later = NOW + Duration::from_millis(500);
        assert_eq!(admitted(&mut sources, at("192.0.2.1:9"), later, 3000), 500);
        assert_eq!(admitted(&mut sources, at("192.0.2.2:9"), later, 3000), 2000);
        let much_later = NOW + Duration::from_secs(3600);
        assert_eq!(
            admitted(&mut sources, at("192.0.2.1:9"), much_later, 3000),
            2000
        );
    }

    #[test]
    fn a_network_of_ipv6_is_one_host() {
        let mut sources = Sources::default();
        assert_eq!(
            admitted(&mut sources, at("[2001:db8::1]:9"), NOW, 3000),
            2000
        );
        assert_eq!(admitted(&mut sources, at("[2001:db8::2]:9"), NOW, 1), 0);
        assert_eq!(admitted(&mut sources, at("[2001:db8:0:1::1]:9"), NOW, 1), 1);
    }

    #[test]
    fn members_are_never_refused_and_known_a_second_after_they_joined() {
        let mut sources = Sources::default();
        let (first, second) = (at("192.0.2.1:7480"), at("192.0.2.1:7481"));
        sources.follow(1, NOW, || [first]);
        assert_eq!(admitted(&mut sources, first, NOW, 9000), 9000);
        assert_eq!(admitted(&mut sources, second, NOW, 9000), 2000);
        let soon = NOW + Duration::from_millis(999);
        sources.follow(2, soon, || -> [SocketAddr; 1] { panic!("asked too often") });
        let later = NOW + Duration::from_secs(1);
        sources.follow(2, later, || [second]);
        assert_eq!(admitted(&mut sources, second, later, 9000), 9000);
        assert!(admitted(&mut sources, first, later, 9000) < 9000);
        let again = NOW + Duration::from_secs(9);
        sources.follow(2, again, || -> [SocketAddr; 1] {
            panic!("nothing has changed")
        });
    }

    /// Sources can be forged: they fill no memory, and of silent ones nothing is left.
    #[test]
    fn hosts_beyond_the_limit_share_a_rate_and_silent_ones_make_room() {
        let mut sources = Sources::default();
        let host = |n: u32| SocketAddr::from((n.to_be_bytes(), 9));
        let all = (1..=20_000).map(host);
        let passed = all.filter(|from| sources.admit(*from, NOW)).count();
        assert_eq!(passed, HOSTS_MAX + 2000);
        assert_eq!(sources.hosts.len(), HOSTS_MAX);
        let later = NOW + Duration::from_secs(10);
        assert_eq!(admitted(&mut sources, host(99_999), later, 3000), 2000);
        assert_eq!(sources.hosts.len(), 1);
    }

    /// What a look at the source of a datagram costs, beside what reading it from the socket does.
    /// `cargo test --release --lib sources -- --ignored --nocapture`
    #[test]
    #[ignore = "a measurement"]
    fn what_it_costs() {
        let mut sources = Sources::default();
        let member = |n: u32| SocketAddr::from((n.to_be_bytes(), 7480));
        sources.follow(1, NOW, || (0..10_000).map(member).collect::<Vec<_>>());
        let strangers = 10_000..10_000 + 2 * HOSTS_MAX as u32;
        for (who, hosts) in [("members", 0..10_000), ("strangers", strangers)] {
            let began = std::time::Instant::now();
            let times = 100;
            for _ in 0..times {
                for n in hosts.clone() {
                    std::hint::black_box(sources.admit(member(n), NOW));
                }
            }
            let each = began.elapsed() / (times * hosts.len() as u32);
            println!("{who}: {each:?} each");
        }
    }
}
