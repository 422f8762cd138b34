//! The hosts of an in-memory network, and the faults of the links between them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::ops::RangeInclusive;
use std::time::Duration;

use rand::rngs::Xoshiro256PlusPlus;
use rand::{RngExt, SeedableRng};

/// The address of the first host. It is a loopback address, so that a program under test that opens a real
/// connection to a member's address stays on this machine.
const FIRST_HOST: Ipv4Addr = Ipv4Addr::new(127, 77, 0, 1);

/// A sender and a receiver.
pub(super) type Link = (IpAddr, IpAddr);

/// Decides the fate of every packet.
#[derive(Debug)]
pub(in crate::node) struct Fabric {
    pub(in crate::node) rng: Xoshiro256PlusPlus,
    hosts: BTreeMap<String, IpAddr>,
    pub(in crate::node) crashed: BTreeSet<IpAddr>,
    pub(in crate::node) blocked: BTreeSet<Link>,
    pub(in crate::node) loss: f64,
    pub(in crate::node) delay: RangeInclusive<Duration>,
}

impl Fabric {
    pub(super) fn new(seed: u64) -> Self {
        Fabric {
            rng: SeedableRng::seed_from_u64(seed),
            hosts: BTreeMap::new(),
            crashed: BTreeSet::new(),
            blocked: BTreeSet::new(),
            loss: 0.0,
            delay: Duration::from_millis(1)..=Duration::from_millis(3),
        }
    }

    /// The address of `host`, which exists from its first mention on.
    pub(in crate::node) fn address_of(&mut self, host: &str) -> IpAddr {
        let next = Ipv4Addr::from_bits(FIRST_HOST.to_bits() + self.hosts.len() as u32);
        *self
            .hosts
            .entry(host.to_ascii_lowercase())
            .or_insert(next.into())
    }

    /// The delay of the next packet on `link`, or `None` if it is lost.
    pub(super) fn draw(&mut self, link: Link) -> Option<Duration> {
        let (from, to) = link;
        let is_lost = self.crashed.contains(&from)
            || self.crashed.contains(&to)
            || self.blocked.contains(&link)
            || self.rng.random_bool(self.loss);
        (!is_lost).then(|| self.rng.random_range(self.delay.clone()))
    }
}
