//! Patches that their receiver cannot read.

use super::*;
use crate::member::{Health, ServiceChange, ServiceInstance};
use crate::wire::Extension;

/// The attachments for a node check that becomes critical. The patch changes the plain services with
/// the retired edit 2.
const RETIRED_EDIT: &[u8] = &[
    1, 0, // One attachment, for the first update.
    1, 0, // It has an empty span on the ring.
    1, 1, 1, // Its patch has one step, from version 1.
    0, // No tags change.
    1, 4, 2, b'c', b'|', // The node checks get new states.
    2, 0, 0, // The edit of the plain services, with two numbers.
    0x5a, 0x1c, 0x09, 0xe3, // The checksum.
];

fn node_check(health: Health) -> ServiceChange {
    ServiceChange::NodeChecks(
        ServiceInstance::new("disk", 1)
            .with_health(health, "")
            .checks,
    )
}

impl Cluster {
    fn change_services(&mut self, changes: &[ServiceChange]) {
        self.call(1, |node, now, effects| {
            node.change_services(now, changes, effects)
        })
        .unwrap();
    }

    /// Runs node 1 until it has sent a patch, and returns the datagram's message.
    fn next_patch(&mut self) -> wire::News {
        for _ in 0..100 {
            while let Some(message) = self.in_flight.pop_front() {
                if let Arrival::Datagram(_, payload) = message.arrival
                    && let Ok(Message::News(news)) =
                        wire::decode(ClusterTag::of("test"), &payload, Carrier::Datagram)
                    && news.gossip.extensions.has(Extension::KEYED_PATCHES)
                {
                    return news;
                }
            }
            self.now = self.now.max(self.hosts[1].node.next_deadline());
            self.feed(1, Input::Deadline);
        }
        panic!("no patch was sent");
    }
}

#[test]
fn a_patch_with_a_retired_edit_leads_to_a_fetch() {
    for (replacement, expected) in [
        (None, Event::MetadataPatched),
        (Some(RETIRED_EDIT), Event::MetadataFetched),
    ] {
        let mut cluster = Cluster::joined(2);
        let instances = (1..=20).map(|port| ServiceInstance::new(format!("web{port}"), port));
        let mut changes: Vec<_> = instances.map(ServiceChange::Put).collect();
        changes.push(node_check(Health::Passing));
        cluster.change_services(&changes);
        cluster.run(10);

        cluster.change_services(&[node_check(Health::Critical)]);
        let mut news = cluster.next_patch();
        if let Some(bytes) = replacement {
            let tag = Extension::KEYED_PATCHES;
            let bytes = bytes.to_vec().into();
            news.gossip.extensions = vec![Extension { tag, bytes }].into();
        }

        // No time passes, so anti-entropy has no part in the result.
        cluster.hosts[0].events.clear();
        let from = address(1);
        let payload = &wire::encode(ClusterTag::of("test"), &Message::News(news));
        cluster.feed(0, Input::Datagram { from, payload });
        while let Some(message) = cluster.in_flight.pop_front() {
            cluster.deliver(message);
        }

        let measurements = cluster.hosts[0]
            .events
            .iter()
            .filter(|it| it.is_measurement());
        assert_eq!(Vec::from_iter(measurements), [&expected]);
        let copy = cluster.hosts[0].node.record_of(&name(1)).unwrap();
        let copy = copy.current_metadata().unwrap();
        assert_eq!(copy, cluster.hosts[1].node.own_metadata().unwrap());
        assert_eq!(copy.service_set().serving("web1").count(), 0);
    }
}
