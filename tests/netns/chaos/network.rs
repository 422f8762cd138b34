//! Translates the active network faults into each host's packet filter.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use rumord_scenario::{Fault, Kind, Percent, Transport, has};
use support::netns::{Host, v4};

use super::relay::{Impairment, Relay};

/// The network between hosts.
pub struct Network<'a> {
    hosts: &'a [Host],
    relays: &'a [Relay],
    /// Active faults by id.
    faults: Mutex<BTreeMap<usize, Fault>>,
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
    pub fn begin(&self, id: usize, fault: &Fault) {
        self.change(|faults| {
            faults.insert(id, fault.clone());
        });
    }

    /// Ends fault `id`.
    pub fn end(&self, id: usize) {
        self.change(|faults| {
            faults.remove(&id);
        });
    }

    /// Changes the active faults and reconfigures all hosts concurrently.
    fn change(&self, change: impl FnOnce(&mut BTreeMap<usize, Fault>)) {
        let mut faults = self.faults.lock().unwrap_or_else(PoisonError::into_inner);
        let before: Vec<_> = self.all().map(|host| self.setting(host, &faults)).collect();
        change(&mut faults);
        std::thread::scope(|scope| {
            for (host, before) in self.all().zip(before) {
                let after = self.setting(host, &faults);
                if before != after {
                    scope.spawn(move || self.set(host, &before, &after));
                }
            }
        });
    }

    fn all(&self) -> std::ops::RangeInclusive<usize> {
        1..=self.hosts.len()
    }

    /// The setting of one host under `faults`.
    fn setting(&self, host: usize, faults: &BTreeMap<usize, Fault>) -> Setting {
        let mut setting = Setting::default();
        for fault in faults.values() {
            setting.add(host - 1, self.hosts.len(), fault);
        }
        setting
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
#[derive(Default, PartialEq, Eq)]
struct Setting {
    rules: String,
    way: Impairment,
}

impl Setting {
    /// Applies `fault` to the member with the index `at`, in a cluster of `size` members.
    fn add(&mut self, at: usize, size: usize, fault: &Fault) {
        let concerned = has(&fault.nodes, at);
        let senders = match fault.senders.len() == size {
            true => "iifname \"eth0\"".to_owned(),
            false => format!("ip saddr {}", addresses(&fault.senders)),
        };
        let way = &mut self.way;
        match fault.kind {
            Kind::Partition {} => {
                let side = addresses(&fault.nodes);
                self.drop(&match concerned {
                    true => format!("ip saddr != {side} iifname \"eth0\""),
                    false => format!("ip saddr {side}"),
                });
            }
            _ if !concerned => {}
            Kind::Loss { percent, .. } => self.drop(&format!(
                "{senders} meta l4proto {{ udp, tcp }} numgen random mod 100 < {}",
                whole(percent)
            )),
            Kind::Delay { ms, jitter_ms } => {
                way.delay += Duration::from_millis(ms.into());
                way.jitter += Duration::from_millis(jitter_ms.into());
            }
            Kind::Twice { percent } => way.twice = way.twice.saturating_add(whole(percent)),
            Kind::Flip { percent } => way.flipped = way.flipped.saturating_add(whole(percent)),
            Kind::Block { only, .. } => self.drop(&match only {
                Some(Transport::Udp) => format!("{senders} meta l4proto udp"),
                Some(Transport::Tcp) => format!("{senders} meta l4proto tcp"),
                None => senders,
            }),
            _ => {}
        }
    }

    /// Adds a drop rule.
    fn drop(&mut self, matching: &str) {
        let _ = writeln!(self.rules, "{matching} drop");
    }
}

fn whole(percent: Percent) -> u8 {
    (percent.share * 100.0).round() as u8
}

/// The members' addresses as an nftables set.
fn addresses(members: &[usize]) -> String {
    let all = Vec::from_iter(members.iter().map(|member| v4(member + 1).to_string()));
    format!("{{ {} }}", all.join(", "))
}
