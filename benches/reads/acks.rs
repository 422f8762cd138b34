//! Measures how long an agent takes to answer probes.

use std::net::UdpSocket;
use std::thread;
use std::time::{Duration, Instant};

use rumord::internals::wire::{
    self, Carrier, ClusterTag, Gossip, Message, PeriodPhase, Ping, ProbeSeq, Sender, Target,
};
use rumord::member::{Generation, NodeName, Version};
use support::{Agent, BOUND};

/// The pause between pings, which keeps them within the rate limit for non-members.
const PAUSE: Duration = Duration::from_millis(2);

/// Pings `agent` while `work` runs. Returns the result of `work` and the sorted round trips.
pub fn during<T: Send>(agent: &Agent, work: impl FnOnce() -> T + Send) -> (T, Vec<Duration>) {
    let socket = UdpSocket::bind("127.0.0.1:0").expect("a free port");
    socket.connect(&agent.gossip).expect("a local address");
    socket.set_read_timeout(Some(BOUND)).expect("a timeout");
    let cluster = ClusterTag::of("default");
    let ping = wire::encode(cluster, &ping(agent));

    let mut buffer = [0; 2048];
    let mut delays = Vec::new();
    let result = thread::scope(|scope| {
        let worker = scope.spawn(work);
        while !worker.is_finished() {
            let sent = Instant::now();
            socket.send(&ping).expect("send a ping");
            let bytes = socket.recv(&mut buffer).expect("receive the ack");
            delays.push(sent.elapsed());
            let reply = wire::decode(cluster, &buffer[..bytes], Carrier::Datagram);
            assert!(matches!(reply, Ok(Message::Ack(_))), "{reply:?}");
            thread::sleep(PAUSE);
        }
        worker.join().expect("the load panicked")
    });

    delays.sort();
    (result, delays)
}

/// A ping from a non-member to the agent `n1`.
fn ping(agent: &Agent) -> Message {
    let hash = |name: &str| name.parse::<NodeName>().expect("a valid name").hash();
    let generation = agent.json("/v1/members/n1")["generation"].as_u64();
    Message::Ping(Ping {
        sender: Sender {
            member: hash("prober"),
            generation: Generation(1),
            version: Version(1),
        },
        seq: ProbeSeq(1),
        target: Target {
            member: hash("n1"),
            generation: Generation(generation.expect("the agent's generation")),
        },
        period: PeriodPhase::default(),
        gossip: Gossip::default(),
    })
}
