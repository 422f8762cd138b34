//! Unencrypted gossip across a middlebox that corrupts payloads and repairs the UDP checksum.

use std::net::UdpSocket;
use std::time::Instant;

use support::netns::v4;
use support::{BOUND, member, poll};

use crate::cluster::{all_alive, cluster};

/// Tag updates from n1 to n2 are diverted, and delivered with one bit of the tag value flipped.
pub fn a_flipped_bit_never_reaches_the_member_table() {
    let lab = cluster(2);
    let (sender, receiver) = (&lab.hosts[0], &lab.hosts[1]);
    let middlebox = receiver.inside(|| UdpSocket::bind((v4(2), 7000)).unwrap());
    middlebox.set_read_timeout(Some(BOUND)).unwrap();
    receiver.filter(
        "iifname eth0 udp dport 7480 udp dport set 7000\niifname eth0 meta l4proto tcp drop",
    );
    assert!(
        sender
            .client(&["tags", "set", "zone=original"])
            .status
            .success()
    );

    let started = Instant::now();
    let mut buffer = [0; 1500];
    let (bytes, value) = loop {
        assert!(started.elapsed() < BOUND, "the tag was never sent");
        let bytes = middlebox.recv(&mut buffer).unwrap();
        if let Some(value) = buffer[..bytes]
            .windows(8)
            .position(|text| text == b"original")
        {
            break (bytes, value);
        }
    };
    buffer[value] ^= 1;
    middlebox.send_to(&buffer[..bytes], (v4(2), 7480)).unwrap();
    poll("the frame is rejected", || {
        let rejected = receiver.ask(|agent| agent.metric("rumord_", &["reason=\"malformed\""]));
        (rejected > 0.0).then_some(())
    });
    assert!(member(&receiver.table(), "n1")["tags"]["zone"].is_null());

    receiver.clear_filter();
    receiver.wait_for("the correct tag", |table| {
        member(table, "n1")["tags"]["zone"] == "original"
    });
    all_alive(&lab);
}
