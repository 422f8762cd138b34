//! Injects faults: suspends and resumes processes, and cuts or degrades the network between them.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use super::{Scheduled, World};
use crate::engine::process::{Condition, ConditionEpoch, ProcessId};
use crate::engine::queue::Class;
use crate::net::bottleneck::Bottleneck;
use crate::net::link::Link;
use crate::net::rules::{Effect, Hosts, Rule, RuleId, TransportFilter};

/// A host whose firewall refuses connections.
pub(super) struct RejectingHost {
    address: SocketAddr,
    /// The rule whose removal ends the refusals.
    rule: RuleId,
}

impl World {
    /// Suspends a process for `length`. It then handles queued packets, followed by its timers.
    pub fn pause(&mut self, id: ProcessId, length: Duration) {
        self.impair(id, Condition::Paused, length);
    }

    /// Suspends a process for `length` and drops its incoming packets.
    pub fn outage(&mut self, id: ProcessId, length: Duration) {
        self.impair(id, Condition::Outage, length);
    }

    /// Keeps a process from sending and receiving for `length`, while its timers run. Messages in both
    /// directions are queued until then.
    pub fn block_io(&mut self, id: ProcessId, length: Duration) {
        self.impair(id, Condition::IoBlocked, length);
    }

    /// Puts a process into `condition` and schedules its return to normal after `length`.
    pub(super) fn impair(&mut self, id: ProcessId, condition: Condition, length: Duration) {
        let process = &mut self.processes[id.0];
        if !process.is_up() {
            return;
        }

        process.condition = condition;
        process.epoch.advance();
        let verb = match condition {
            Condition::Outage => "outage",
            Condition::IoBlocked => "block",
            _ => "pause",
        };
        self.trace
            .note(self.now, Some(process), verb, format_args!("{length:?}"));

        let resume = Scheduled::Resume(id, process.epoch);
        self.queue.push(self.now + length, Class::Fault, resume);
        self.request_condition_check();
    }

    /// Ends a process's stall or starvation immediately.
    pub fn resume(&mut self, id: ProcessId) {
        let process = &mut self.processes[id.0];
        process.starved_until = None;
        let epoch = process.epoch;
        if process.condition != Condition::Running {
            self.on_resume(id, epoch);
        }
    }

    /// Resumes a process, unless its condition has changed since `epoch`.
    pub(super) fn on_resume(&mut self, id: ProcessId, epoch: ConditionEpoch) {
        let process = &mut self.processes[id.0];
        if process.epoch != epoch || !process.is_up() {
            return;
        }

        process.condition = Condition::Running;
        process.epoch.advance();
        let unsent = std::mem::take(&mut process.unsent);
        let inbox = std::mem::take(&mut process.inbox);
        self.trace
            .note(self.now, Some(process), "resume", format_args!(""));

        for transmit in unsent {
            self.transmit(id, transmit);
        }
        for arrival in inbox {
            self.deliver(id, arrival);
        }

        // Timers fire only after the queued input has been handled.
        self.schedule_deadline(id);
        self.schedule_sync(id);
        self.schedule_stall(id);
        self.request_condition_check();
    }

    /// Adds a network rule.
    pub fn add_rule(&mut self, rule: Rule) -> RuleId {
        self.trace
            .note(self.now, None, "lay", format_args!("{rule:?}"));
        self.network.add_rule(rule)
    }

    /// Removes a rule and releases the packets it held.
    pub fn remove_rule(&mut self, rule: RuleId) {
        self.trace
            .note(self.now, None, "lift", format_args!("{rule:?}"));
        self.rejecting_hosts.retain(|host| host.rule != rule);
        for packet in self.network.remove_rule(rule) {
            let to = packet.to;
            let sending = self.network.resend(self.now, packet);
            self.schedule_arrivals(sending, to);
        }
    }

    /// Blocks traffic in one direction between two processes.
    pub fn cut(&mut self, from: ProcessId, to: ProcessId, carried: TransportFilter) -> RuleId {
        self.add_rule(Rule {
            from: Hosts::one(self.address(from)),
            to: Hosts::one(self.address(to)),
            carried,
            effect: Effect::Lose(1.0),
        })
    }

    /// Blocks a process's incoming traffic.
    pub fn block_inbound(&mut self, id: ProcessId, carried: TransportFilter) -> RuleId {
        self.add_rule(Rule {
            from: Hosts::All,
            to: Hosts::one(self.address(id)),
            carried,
            effect: Effect::Lose(1.0),
        })
    }

    /// Blocks a process's outgoing traffic.
    pub fn block_outbound(&mut self, id: ProcessId, carried: TransportFilter) -> RuleId {
        self.add_rule(Rule {
            from: Hosts::one(self.address(id)),
            to: Hosts::All,
            carried,
            effect: Effect::Lose(1.0),
        })
    }

    /// Drops `share` of a process's incoming and outgoing packets. Returns one rule per direction.
    pub fn lose(&mut self, id: ProcessId, share: f64) -> [RuleId; 2] {
        let host = Hosts::one(self.address(id));
        [(host.clone(), Hosts::All), (Hosts::All, host)].map(|(from, to)| {
            self.add_rule(Rule {
                from,
                to,
                carried: TransportFilter::Everything,
                effect: Effect::Lose(share),
            })
        })
    }

    /// Partitions `side` from all other processes. Returns one rule per direction.
    pub fn partition(&mut self, side: &[ProcessId]) -> [RuleId; 2] {
        let addresses: BTreeSet<SocketAddr> = side.iter().map(|&id| self.address(id)).collect();
        let inside = Hosts::Only(addresses.clone());
        let outside = Hosts::AllBut(addresses);
        [(&inside, &outside), (&outside, &inside)].map(|(from, to)| {
            self.add_rule(Rule {
                from: from.clone(),
                to: to.clone(),
                carried: TransportFilter::Everything,
                effect: Effect::Lose(1.0),
            })
        })
    }

    /// Like a [`partition`](Self::partition) of one host, whose firewall also refuses new connections in
    /// both directions.
    pub fn reject(&mut self, id: ProcessId) -> [RuleId; 2] {
        let rules = self.partition(&[id]);
        self.rejecting_hosts.push(RejectingHost {
            address: self.address(id),
            rule: rules[0],
        });
        rules
    }

    /// Whether a firewall at either end refuses connections between two addresses.
    pub(super) fn is_rejected(&self, from: SocketAddr, to: SocketAddr) -> bool {
        let is_on_path = |host: &RejectingHost| host.address == from || host.address == to;
        let leaves_host = from != to;
        leaves_host && self.rejecting_hosts.iter().any(is_on_path)
    }

    /// Replaces the links of limited capacity. A datagram uses the first that matches it.
    pub fn set_bottlenecks(&mut self, bottlenecks: Vec<Bottleneck>) {
        self.network.set_bottlenecks(bottlenecks);
    }

    /// Replaces the default link.
    pub fn set_usual_link(&mut self, link: Link) {
        self.network.set_usual_link(link);
    }

    /// Replaces the link in one direction.
    pub fn set_link(&mut self, from: Hosts, to: Hosts, link: Link) {
        self.network.set_link(from, to, link);
    }
}
