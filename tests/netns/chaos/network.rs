//! Translates the active network faults into each host's packet filter.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use support::netns::{Host, v4};

use super::relay::{Impairment, Relay};
use super::scenario::{Kind, Transport, number};

/// The network between hosts.
pub struct Network<'a> {
    hosts: &'a [Host],
    relays: &'a [Relay],
    /// Active faults by id.
    faults: Mutex<BTreeMap<usize, Kind>>,
}

impl<'a> Network<'a> {
    /// A fault-free network with one relay per host.
    pub fn new(hosts: &'a [Host], relays: &'a [Relay]) -> Self {
        assert_eq!(hosts.len(), relays.len());
        Network {
            hosts,
            relays,
            faults: Mutex::new(BTreeMap::new()),
        }
    }

    /// Begins fault `id`.
    pub fn begin(&self, id: usize, kind: &Kind) {
        self.change(|faults| {
            faults.insert(id, kind.clone());
        });
    }

    /// Ends fault `id`.
    pub fn end(&self, id: usize) {
        self.change(|faults| {
            faults.remove(&id);
        });
    }

    /// Changes the active faults and reconfigures all hosts concurrently.
    fn change(&self, change: impl FnOnce(&mut BTreeMap<usize, Kind>)) {
        let mut faults = self.faults.lock().unwrap_or_else(PoisonError::into_inner);
        let before: Vec<_> = self.all().map(|host| setting(host, &faults)).collect();
        change(&mut faults);
        std::thread::scope(|scope| {
            for (host, before) in self.all().zip(before) {
                let after = setting(host, &faults);
                if before != after {
                    scope.spawn(move || self.set(host, &before, &after));
                }
            }
        });
    }

    fn all(&self) -> std::ops::RangeInclusive<usize> {
        1..=self.hosts.len()
    }

    /// Applies `after` to one host.
    fn set(&self, host: usize, before: &Setting, after: &Setting) {
        let (place, relay) = (&self.hosts[host - 1], &self.relays[host - 1]);
        if before.rules != after.rules {
            place.filter(&after.rules);
        }
        relay.set(after.way);
        match (
            before.way == Impairment::default(),
            after.way == Impairment::default(),
        ) {
            (true, false) => place.nft(&Relay::rules()),
            (false, true) => place.nft("delete table inet ways\n"),
            _ => {}
        }
    }
}

/// A host's treatment of incoming packets.
#[derive(PartialEq, Eq)]
struct Setting {
    rules: String,
    way: Impairment,
}

/// The setting of host `at` under `faults`.
fn setting(at: usize, faults: &BTreeMap<usize, Kind>) -> Setting {
    let mut setting = Setting {
        rules: String::new(),
        way: Impairment::default(),
    };
    for fault in faults.values() {
        setting.add(at, fault);
    }
    setting
}

impl Setting {
    fn add(&mut self, at: usize, fault: &Kind) {
        let way = &mut self.way;
        match fault {
            Kind::Loss { percent, nodes } if concerns(nodes, at) => self.drop(&format!(
                "iifname \"eth0\" meta l4proto {{ udp, tcp }} numgen random mod 100 < {percent}"
            )),
            Kind::Delay {
                ms,
                jitter_ms,
                nodes,
            } if concerns(nodes, at) => {
                way.delay += Duration::from_millis(*ms);
                way.jitter += Duration::from_millis(*jitter_ms);
            }
            Kind::Twice { percent, nodes } if concerns(nodes, at) => way.twice += percent,
            Kind::Flip { percent, nodes } if concerns(nodes, at) => way.flipped += percent,
            Kind::Block { from, to, only } if concerns(to, at) => {
                let transport = match only {
                    Some(Transport::Udp) => " meta l4proto udp",
                    Some(Transport::Tcp) => " meta l4proto tcp",
                    None => "",
                };
                self.drop(&match from.is_empty() {
                    true => format!("iifname \"eth0\"{transport}"),
                    false => format!("ip saddr {}{transport}", addresses(from)),
                });
            }
            Kind::Partition { side } if concerns(side, at) => {
                self.drop(&format!("ip saddr != {} iifname \"eth0\"", addresses(side)));
            }
            Kind::Partition { side } => self.drop(&format!("ip saddr {}", addresses(side))),
            _ => {}
        }
    }

    /// Adds a drop rule.
    fn drop(&mut self, matching: &str) {
        let _ = writeln!(self.rules, "{matching} drop");
    }
}

/// Whether `nodes` includes node `at`. An empty list means all nodes.
fn concerns(nodes: &[String], at: usize) -> bool {
    nodes.is_empty() || nodes.iter().any(|name| number(name) == at)
}

/// The nodes' addresses as an nftables set.
fn addresses(nodes: &[String]) -> String {
    let all: Vec<_> = nodes
        .iter()
        .map(|name| v4(number(name)).to_string())
        .collect();
    format!("{{ {} }}", all.join(", "))
}
