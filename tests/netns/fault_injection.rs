//! Tests the fault injection itself, with plain sockets in place of agents.

use std::net::UdpSocket;
use std::thread;
use std::time::{Duration, Instant};

use rumord_scenario::Input;
use support::netns::{Host, Lab, v4};

use crate::chaos::network::Network;
use crate::chaos::relay::{GOSSIP, Relay, Running};
use crate::chaos::scenario::Scenario;

/// Datagrams per case. They fit the receive buffer even with duplicates.
const DATAGRAMS: u16 = 200;
/// Longer than any delay on a busy machine.
const READ_TIMEOUT: Duration = Duration::from_secs(3);

/// A received payload and its latency.
type Arrival = (Vec<u8>, Duration);

/// Sends datagrams from the second host to the first, and returns them in arrival order.
fn pass(hosts: &[Host]) -> Vec<Arrival> {
    let [receiver, sender] = [1, 2].map(|number| {
        let bind = move || UdpSocket::bind((v4(number), GOSSIP)).unwrap();
        hosts[number - 1].inside(bind)
    });
    receiver.set_read_timeout(Some(READ_TIMEOUT)).unwrap();
    let begun = Instant::now();
    thread::scope(|scope| {
        scope.spawn(|| {
            for number in 0..DATAGRAMS {
                let sent = u32::try_from(begun.elapsed().as_micros()).unwrap();
                let bytes = [&number.to_be_bytes()[..], &sent.to_be_bytes()].concat();
                sender.send_to(&bytes, (v4(1), GOSSIP)).unwrap();
                thread::sleep(Duration::from_micros(500));
            }
        });
        let (mut arrived, mut bytes) = (Vec::new(), [0; 64]);
        while let Ok((length, from)) = receiver.recv_from(&mut bytes) {
            assert_eq!(
                from,
                (v4(2), GOSSIP).into(),
                "the source address must be preserved"
            );
            let sent = bytes[2..6].try_into().map(u32::from_be_bytes);
            let sent = Duration::from_micros(sent.unwrap().into());
            let under_way = begun.elapsed().saturating_sub(sent);
            arrived.push((bytes[..length].to_vec(), under_way));
        }
        arrived
    })
}

/// The numbers of datagrams, in the order of their arrival.
fn numbers(arrived: &[Arrival]) -> Vec<u16> {
    let number = |(bytes, _): &Arrival| u16::from_be_bytes([bytes[0], bytes[1]]);
    arrived.iter().map(number).collect()
}

/// Applies each fault alone, then checks that the network is clean again.
pub fn each_datagram_fault_has_its_effect() {
    let lab = Lab::new(2);
    let relays = [Relay::new(), Relay::new()];
    let (host, relay) = (&lab.hosts[0], &relays[0]);
    thread::scope(|scope| {
        let running = Running(&relays);
        let arriving = host.inside(|| Relay::bind(v4(1)));
        scope.spawn(move || host.inside(|| relay.run(&arriving, 1)));
        let network = Network::new(&lab.hosts, &relays);
        let during = |fault: &str| {
            let text = format!("nodes = 2\nfaults = [{{ at = 0, nodes = 'n1', fault = {fault} }}]");
            let name = fault.to_owned();
            let scenario = Scenario::parse(&Input { name, text }).unwrap();
            network.begin(0, &scenario.timeline.faults[0]);
            let arrived = pass(&lab.hosts);
            network.end(0);
            arrived
        };
        let late = during("'delay', ms = 50, jitter_ms = 40");
        assert_eq!(late.len(), usize::from(DATAGRAMS));
        let least = late.iter().map(|(_, under_way)| *under_way).min();
        assert!(least >= Some(Duration::from_millis(50)), "{least:?}");
        assert!(!numbers(&late).is_sorted(), "jitter must reorder datagrams");
        let twice = during("'twice', percent = 30");
        assert!((225..300).contains(&twice.len()), "{}", twice.len());
        let lossy = during("'loss', percent = 30");
        assert!((100..180).contains(&lossy.len()), "{}", lossy.len());
        let flipped = during("'flip', percent = 100");
        let plain = pass(&lab.hosts);
        assert_eq!(numbers(&plain), (0..DATAGRAMS).collect::<Vec<_>>());
        assert_ne!(numbers(&flipped), numbers(&plain));
        drop(running);
    });
}
