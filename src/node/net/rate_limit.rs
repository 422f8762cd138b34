//! Rate limit for datagrams from non-members.
//!
//! A flood must not keep the driver from reading members' acks. Sources are counted per IPv4
//! address or IPv6 /64, because ports and interface ids are free to choose. A member behind NAT may
//! count as a non-member, but the limit is far above what hundreds of members send.
//!
//! A forged member address bypasses the limit. Only encryption protects against forgery.

use std::collections::{HashMap, HashSet};
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use crate::time::{Instant, LeakyBucket};

/// The time that one datagram adds to its host's leaky bucket, which gives a sustained rate of 1,000 a second.
const PACE: Duration = Duration::from_millis(1);
/// The capacity of that bucket, which gives a burst of 2,000 datagrams.
const BURST: Duration = Duration::from_secs(2);
/// Maximum hosts tracked individually. All others share one allowance.
const HOSTS_MAX: usize = 4096;
/// Minimum interval between the linear scans that expire idle hosts.
const EXPIRY_PERIOD: Duration = Duration::from_secs(1);
/// Minimum interval between refreshes of the members, per member: a second for 10,000. A refresh reads all members,
/// so this keeps its share of the time constant.
const REFRESH_PAUSE: Duration = Duration::from_micros(100);

/// Per-host rate limiter that exempts members.
#[derive(Debug, Default)]
pub(in crate::node) struct RateLimiter {
    members: HashSet<SocketAddr>,
    /// The revision and time of the last refresh of `members`.
    last_refresh: Option<(u64, Instant)>,
    /// The allowance of each host. The random hasher prevents deliberate collisions.
    hosts: HashMap<IpAddr, LeakyBucket>,
    /// The time of the last scan for idle hosts.
    forgotten_at: Instant,
    /// The allowance that all untracked hosts share.
    others: LeakyBucket,
    refused: u64,
}

impl RateLimiter {
    /// Whether to process a datagram from `from`.
    pub(in crate::node) fn admit(&mut self, from: SocketAddr, now: Instant) -> bool {
        if self.has_member(from) {
            return true;
        }
        let admitted = self.host(from.ip(), now).try_add(now, PACE, BURST);
        self.refused += u64::from(!admitted);
        admitted
    }

    /// Whether `address` belonged to a member at the last refresh.
    pub(in crate::node) fn has_member(&self, address: SocketAddr) -> bool {
        self.members.contains(&address)
    }

    /// Total datagrams dropped.
    pub(in crate::node) fn refused(&self) -> u64 {
        self.refused
    }

    /// Refreshes the member addresses if their `revision` changed. A large cluster does so less
    /// often, and until then a new member is rate limited.
    pub(in crate::node) fn follow<A>(
        &mut self,
        revision: u64,
        now: Instant,
        addresses: impl FnOnce() -> A,
    ) where
        A: IntoIterator<Item = SocketAddr>,
    {
        let pause = REFRESH_PAUSE.mul_f64(self.members.len() as f64);
        let is_fresh = |(last_revision, at)| last_revision == revision || now.since(at) < pause;
        if self.last_refresh.is_some_and(is_fresh) {
            return;
        }
        self.members.clear();
        self.members.extend(addresses());
        self.last_refresh = Some((revision, now));
    }

    /// The allowance that applies to `ip`.
    fn host(&mut self, ip: IpAddr, now: Instant) -> &mut LeakyBucket {
        let host = host_of(ip);
        if self.hosts.len() >= HOSTS_MAX && !self.hosts.contains_key(&host) {
            self.forget_silent(now);
            if self.hosts.len() >= HOSTS_MAX {
                return &mut self.others;
            }
        }
        self.hosts.entry(host).or_default()
    }

    /// Forgets the hosts whose buckets have drained. That loses nothing, because a new bucket is empty too.
    fn forget_silent(&mut self, now: Instant) {
        if now.since(self.forgotten_at) >= EXPIRY_PERIOD {
            self.forgotten_at = now;
            self.hosts.retain(|_, host| !host.level(now).is_zero());
        }
    }
}

/// The IPv4 address, or the /64 of an IPv6 address.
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

    /// Offers `count` datagrams and returns how many pass.
    fn admitted(rate_limiter: &mut RateLimiter, from: SocketAddr, now: Instant, count: u32) -> u32 {
        (0..count)
            .map(|_| u32::from(rate_limiter.admit(from, now)))
            .sum()
    }

    #[test]
    fn a_host_has_its_burst_and_then_its_rate_whatever_its_ports() {
        let mut rate_limiter = RateLimiter::default();
        let ports = (1..=3000).map(|port| SocketAddr::from(([192, 0, 2, 1], port)));
        let passed = ports.filter(|from| rate_limiter.admit(*from, NOW)).count();
        assert_eq!((passed, rate_limiter.refused()), (2000, 1000));
        let later = NOW + Duration::from_millis(500);
        assert_eq!(
            admitted(&mut rate_limiter, at("192.0.2.1:9"), later, 3000),
            500
        );
        assert_eq!(
            admitted(&mut rate_limiter, at("192.0.2.2:9"), later, 3000),
            2000
        );
        let much_later = NOW + Duration::from_hours(1);
        assert_eq!(
            admitted(&mut rate_limiter, at("192.0.2.1:9"), much_later, 3000),
            2000
        );
    }

    #[test]
    fn a_network_of_ipv6_is_one_host() {
        let mut rate_limiter = RateLimiter::default();
        assert_eq!(
            admitted(&mut rate_limiter, at("[2001:db8::1]:9"), NOW, 3000),
            2000
        );
        assert_eq!(
            admitted(&mut rate_limiter, at("[2001:db8::2]:9"), NOW, 1),
            0
        );
        assert_eq!(
            admitted(&mut rate_limiter, at("[2001:db8:0:1::1]:9"), NOW, 1),
            1
        );
    }

    #[test]
    fn members_are_never_refused() {
        let mut rate_limiter = RateLimiter::default();
        let (first, second) = (at("192.0.2.1:7480"), at("192.0.2.1:7481"));
        rate_limiter.follow(1, NOW, || [first]);
        assert_eq!(admitted(&mut rate_limiter, first, NOW, 9000), 9000);
        assert_eq!(admitted(&mut rate_limiter, second, NOW, 9000), 2000);
        let later = NOW + Duration::from_secs(1);
        rate_limiter.follow(2, later, || [second]);
        assert_eq!(admitted(&mut rate_limiter, second, later, 9000), 9000);
        assert!(admitted(&mut rate_limiter, first, later, 9000) < 9000);
        let again = NOW + Duration::from_secs(9);
        rate_limiter.follow(2, again, || -> [SocketAddr; 1] {
            panic!("nothing has changed")
        });
    }

    #[test]
    fn only_a_large_cluster_delays_the_refresh_of_its_members() {
        let member = |n: u32| SocketAddr::from((n.to_be_bytes(), 7480));
        for (size, millis, is_known) in [(3, 1, true), (10_000, 999, false), (10_000, 1000, true)] {
            let mut rate_limiter = RateLimiter::default();
            rate_limiter.follow(1, NOW, || (0..size).map(member));
            let later = NOW + Duration::from_millis(millis);
            rate_limiter.follow(2, later, || (0..=size).map(member));
            assert_eq!(rate_limiter.has_member(member(size)), is_known, "{size}");
        }
    }

    /// Forged sources must not exhaust memory.
    #[test]
    fn hosts_beyond_the_limit_share_a_rate_and_silent_ones_make_room() {
        let mut rate_limiter = RateLimiter::default();
        let host = |n: u32| SocketAddr::from((n.to_be_bytes(), 9));
        let all = (1..=20_000).map(host);
        let passed = all.filter(|from| rate_limiter.admit(*from, NOW)).count();
        assert_eq!(passed, HOSTS_MAX + 2000);
        assert_eq!(rate_limiter.hosts.len(), HOSTS_MAX);
        let later = NOW + Duration::from_secs(10);
        assert_eq!(admitted(&mut rate_limiter, host(99_999), later, 3000), 2000);
        assert_eq!(rate_limiter.hosts.len(), 1);
    }

    /// Measures the cost per datagram: `cargo test --release --lib rate_limit -- --ignored
    /// --nocapture`
    #[test]
    #[ignore = "a measurement"]
    fn cost_per_datagram() {
        let mut rate_limiter = RateLimiter::default();
        let member = |n: u32| SocketAddr::from((n.to_be_bytes(), 7480));
        rate_limiter.follow(1, NOW, || (0..10_000).map(member).collect::<Vec<_>>());
        let strangers = 10_000..10_000 + 2 * HOSTS_MAX as u32;
        for (who, hosts) in [("members", 0..10_000), ("strangers", strangers)] {
            let began = std::time::Instant::now();
            let times = 100;
            for _ in 0..times {
                for n in hosts.clone() {
                    std::hint::black_box(rate_limiter.admit(member(n), NOW));
                }
            }
            let each = began.elapsed() / (times * hosts.len() as u32);
            println!("{who}: {each:?} each");
        }
    }
}
