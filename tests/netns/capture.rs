//! Packet captures of gossip with and without encryption.

use std::io::Read;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use serde_json::json;
use socket2::{Domain, Protocol, Socket, Type};
use support::netns::{Host, Lab, Namespace, v4};
use support::{Dir, SetOnDrop, count, keygen, member, poll, write_keys};

/// `ETH_P_ALL` in network byte order.
const ALL_PROTOCOLS: i32 = (3_u16.to_be()) as i32;
/// The largest packet, allowing for segmentation offload.
const PACKET_BYTES_MAX: usize = 1 << 17;
/// Read timeout between checks of the stop flag.
const READ_TIMEOUT: Duration = Duration::from_millis(50);
/// Receive buffer size.
const BUFFER_BYTES: usize = 32 << 20;
/// Several probe periods, so that every message type is captured.
const LISTENED_FOR: Duration = Duration::from_secs(4);

/// Padding that forces a tag or payload onto TCP.
const PADDING_BYTES: usize = 20_000;

/// Markers placed in a name, tags, a service, an event name and payloads.
const SECRETS: [&str; 7] = [
    "alpha-name-7f3a",
    "tag-value-51c9",
    "large-tag-value-08bd",
    "service-name-c2e4",
    "event-name-9a17",
    "payload-e6d0",
    "large-payload-3b58",
];

/// Captures packets until `is_over`. It runs on the hub, which HTTP client traffic does not cross.
fn capture(hub: &Namespace, ready: &AtomicBool, is_over: &AtomicBool) -> Vec<u8> {
    hub.inside(|| {
        let protocol = Some(Protocol::from(ALL_PROTOCOLS));
        let mut socket = Socket::new(Domain::PACKET, Type::RAW, protocol).unwrap();
        socket.set_recv_buffer_size(BUFFER_BYTES).unwrap();
        socket.set_read_timeout(Some(READ_TIMEOUT)).unwrap();
        ready.store(true, Ordering::Relaxed);
        let (mut all, mut packet) = (Vec::new(), vec![0; PACKET_BYTES_MAX]);
        while !is_over.load(Ordering::Relaxed) {
            if let Ok(length) = socket.read(&mut packet) {
                all.extend_from_slice(&packet[..length]);
            }
        }
        all
    })
}

/// Gossips all secrets among three agents and returns the capture.
fn gossip_secrets(arguments: &[&str]) -> Vec<u8> {
    let mut lab = Lab::new(3);
    let (ready, is_over) = (AtomicBool::new(false), AtomicBool::new(false));
    let first = v4(1).to_string();
    let [own, other, talking] = &mut lab.hosts[..] else {
        unreachable!("there are three")
    };
    thread::scope(|scope| {
        let (hub, ready, is_over) = (&lab.hub, &ready, &is_over);
        let captured = scope.spawn(move || capture(hub, ready, is_over));
        let ending = SetOnDrop(is_over);
        poll("the capture to start", || {
            ready.load(Ordering::Relaxed).then_some(())
        });
        let [tag, service] = [
            format!("small={}", SECRETS[1]),
            format!("{}=80", SECRETS[3]),
        ];
        let named = ["--join", &first, "--tag", &tag, "--service", &service];
        own.start("n1", arguments);
        other.start("n2", &[arguments, &["--join", &first]].concat());
        talking.start(SECRETS[0], &[arguments, &named].concat());
        speak(own, talking);
        drop(ending);
        captured.join().unwrap()
    })
}

/// Publishes the secrets on one host and waits until the other has them.
fn speak(hearer: &Host, speaker: &Host) {
    hearer.wait_for("three alive", |table| count(table, "alive") == 3);
    let padding = ".".repeat(PADDING_BYTES);
    let tags = json!({ "small": SECRETS[1], "large": format!("{}{padding}", SECRETS[2]) });
    let event = |payload: String| json!({ "name": SECRETS[4], "payload": payload }).to_string();
    let (small, large) = (SECRETS[5].to_owned(), format!("{}{padding}", SECRETS[6]));
    speaker.ask(|agent| {
        let changed = agent.put("/v1/self/tags", &tags.to_string());
        assert_eq!(changed.unwrap().status, 200);
        for payload in [small, large] {
            let sent = agent.post("/v1/events", &event(payload));
            assert_eq!(sent.unwrap().status, 201);
        }
    });
    hearer.wait_for("its tags", |table| {
        member(table, SECRETS[0])["tags"]["large"].is_string()
    });
    poll("the events", || {
        let events = hearer.get("/v1/events?kind=user");
        events.body.contains(SECRETS[6]).then_some(())
    });
    thread::sleep(LISTENED_FOR);
}

/// The secrets that occur in `captured`.
fn seen(captured: &[u8]) -> Vec<&'static str> {
    let is_in = |secret: &str| {
        let mut windows = captured.windows(secret.len());
        windows.any(|window| window == secret.as_bytes())
    };
    SECRETS.into_iter().filter(|secret| is_in(secret)).collect()
}

/// The control case: the capture does find unencrypted data.
pub fn without_a_key_everything_is_seen() {
    let captured = gossip_secrets(&[]);
    assert_eq!(seen(&captured), SECRETS, "of {} bytes", captured.len());
}

/// hashicorp/consul#15325: operators could not verify that gossip was encrypted.
pub fn with_a_key_nothing_is_seen() {
    let dir = Dir::new();
    let (file, key) = (dir.path("keys"), keygen());
    write_keys(&file, &[&key]);
    let captured = gossip_secrets(&["--key-file", &file]);
    // The data did cross the network.
    assert!(captured.len() > PADDING_BYTES * 2, "{}", captured.len());
    assert_eq!(seen(&captured), [""; 0], "of {} bytes", captured.len());
}
