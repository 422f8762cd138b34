//! Discovery on an agent that has lost most or all of its peers.

use std::net::{SocketAddr, TcpStream};

use rustix::process::Signal;
use socket2::{Domain, Socket, Type};
use support::tools::{clean, require, run};
use support::{Agent, Cluster, all_alive, count, poll};

use super::{offer, offering};

#[test]
#[ignore = "needs dig"]
fn an_isolated_agent_returns_errors_until_it_reaches_a_peer() {
    let mut agents = offering(3, &[]);
    let agent = agents.remove(0);
    // Only the peers keep the tag `green`.
    let untagged = agent.put("/v1/self/services/web", r#"{"port": 80}"#);
    assert_eq!(untagged.unwrap().status, 200);
    // Refused connections would show that the network works.
    agents.iter().for_each(|peer| peer.signal(Signal::STOP));

    let passing = "/v1/health/service/web?passing&tag=green";
    agent.wait_for_status(passing, 503);
    agent.wait_for_status("/v1/sd/prometheus?passing", 503);
    let routable = "/v1/services?passing&instance_tag=green";
    agent.wait_for_status(routable, 503);
    let own = agent.json("/v1/services?passing");
    assert_eq!(
        (&own["complete"], &own["instances"][0]["member"]),
        (&false.into(), &"n1".into())
    );

    require("dig");
    let (ip, port) = agent.dns.rsplit_once(':').unwrap();
    let query = [&format!("@{ip}"), "-p", port, "green.web.service.rumord."];
    let response = clean(&run("dig", &query, ""));
    assert!(response.contains("status: SERVFAIL"), "{response}");

    let _peer = offer("n4", Some(&agent.gossip), &[]);
    agent.wait_for_status(passing, 200);
    agent.wait_for_status(routable, 200);
    agent.wait_for_status("/v1/sd/prometheus?passing", 200);
}

#[test]
fn lookups_offer_the_instances_in_doubt_but_monitoring_does_not() {
    let cluster = Cluster::new(&[]);
    let agent = cluster.launch(0, &["--tag=zone=a", "--doubt-timeout=1h"]);
    let far = cluster.launch(1, &["--join", &agent.gossip, "--tag=zone=b"]);
    let near =
        [2, 3, 4].map(|index| cluster.launch(index, &["--join", &agent.gossip, "--tag=zone=a"]));
    let _backends = [
        Backend::add(&far, "web"),
        Backend::add(&near[0], "web"),
        Backend::add(&near[1], "web"),
        Backend::add(&near[2], "web"),
    ];
    let _databases = near.each_ref().map(|peer| Backend::add(peer, "db"));
    all_alive(near.iter().chain([&agent, &far]));
    clean(&agent.command_line("wait --service web --healthy 4"));
    clean(&agent.command_line("wait --service db --healthy 3"));

    near.iter().for_each(|peer| peer.signal(Signal::STOP));
    let table = agent.wait_for("the deaths", |table| count(table, "dead") == 3);
    assert_eq!(table["in_doubt"], serde_json::json!(["n3", "n4", "n5"]));

    let db = agent.json("/v1/services?passing&service=db");
    assert_eq!(db["complete"], true);
    let last = &db["instances"][2];
    assert_eq!(
        [&last["doubt"], &last["health"]],
        ["unreachable", "critical"]
    );
    assert_eq!(last["routable"], false);

    let nearby = agent.json("/v1/services?nearby&service=web");
    assert_eq!(nearby["instances"][0]["member"], "n2");
    assert!(nearby["instances"][1].is_null(), "{nearby}");

    for (path, check, status) in [
        ("service/db", "/0/Checks/0", "passing"),
        ("service/web", "/1/Checks/0", "critical"),
        ("checks/db", "/0", "critical"),
        ("node/n3", "/0", "critical"),
        ("state/any", "/2", "critical"),
    ] {
        let answer = agent.json(&format!("/v1/health/{path}"));
        let check = answer.pointer(check).expect(path);
        assert_eq!(
            [&check["Node"], &check["CheckID"], &check["Status"]],
            ["n3", "serfHealth", status],
            "{path}"
        );
    }
    assert_eq!(
        agent
            .get("/v1/sd/prometheus?passing&service=db")
            .unwrap()
            .body
            .trim(),
        "[]"
    );
    assert!(
        !agent
            .command_line("wait --service db --timeout 1s")
            .status
            .success()
    );

    let explanation =
        "offered as a last resort, because most members are unreachable but it accepts";
    for line in ["service list db", "service summary db", "doctor"] {
        let output = String::from_utf8(agent.command_line(line).stdout).unwrap();
        let words = Vec::from_iter(output.split_whitespace()).join(" ");
        assert!(words.contains(explanation), "{line}: {output}");
    }

    // No lookup offers the lost instances beside a healthy one, so nothing may say that.
    clean(&agent.command_line("service add db --port 5432 --weight 5"));
    let listing = agent.json("/v1/services?service=db").to_string();
    assert!(
        listing.contains("unreachable") && !listing.contains("resort"),
        "{listing}"
    );
    for line in ["service list db", "service summary db"] {
        let output = format!("{:?}", agent.command_line(line));
        assert!(!output.contains("resort"), "{line}: {output}");
    }

    clean(&agent.command_line("service disable db"));
    let own = agent.json("/v1/services?service=db&name=n1")["instances"][0].take();
    assert!(own["health"] == "critical" && own["weight"] == 5, "{own}");
}

#[test]
fn doctor_names_the_last_resort_of_an_isolated_agent() {
    let cluster = Cluster::new(&["--profile=local"]);
    let agent = cluster.launch(0, &["--doubt-timeout=1h"]);
    let peers = [1, 2].map(|index| cluster.launch(index, &["--join", &agent.gossip]));
    let _backend = Backend::add(&peers[0], "db");
    all_alive(peers.iter().chain([&agent]));
    clean(&agent.command_line("wait --service db"));

    peers.iter().for_each(|peer| peer.signal(Signal::STOP));
    agent.wait_for("the deaths", |table| count(table, "dead") == 2);
    let output = String::from_utf8(agent.command_line("doctor").stdout).unwrap();
    let words = Vec::from_iter(output.split_whitespace()).join(" ");
    assert!(words.contains("offer db as a last resort"), "{output}");
}

#[test]
fn an_open_port_vouches_only_for_its_own_instance() {
    let cluster = Cluster::new(&["--profile=local"]);
    let agent = cluster.launch(0, &["--doubt-timeout=1h"]);
    let peers = [1, 2, 3, 4].map(|index| cluster.launch(index, &["--join", &agent.gossip]));

    // The lowest port is tried first. The UDP ports refuse, or drop connections as a firewall would.
    let mut ports = [(); 15].map(|()| Backend::closed());
    ports.sort_by_key(Backend::port);
    let [udp @ .., tcp, stopped, stopped_too] = &ports;
    let _backlogs = Vec::from_iter(udp[1..].iter().map(Backend::fill_backlog));
    tcp.0.listen(8).unwrap();

    for (backend, number) in udp.iter().zip(10..) {
        backend.register(&peers[1], &format!("udp-{number}"));
    }
    tcp.register(&peers[1], "web");
    stopped.register(&peers[2], "web");
    stopped_too.register(&peers[3], "db");
    for line in ["web --healthy 2", "db"] {
        clean(&agent.command_line(&format!("wait --service {line}")));
    }
    all_alive(peers.iter().chain([&agent]));

    peers[1..].iter().for_each(|peer| peer.signal(Signal::STOP));
    let closed = udp.iter().map(|port| format!("127.0.0.1:{}", port.port()));
    let unreachable = serde_json::json!({"n3": Vec::from_iter(closed)});
    agent.wait_for("the doubt", |table| {
        count(table, "dead") == 3
            && table["in_doubt"] == serde_json::json!(["n3"])
            && table["unreachable_ports"] == unreachable
    });

    let offered = agent.json("/v1/services?passing");
    let offered = offered["instances"].as_array().unwrap().iter();
    let offered = Vec::from_iter(offered.map(|instance| instance["port"].clone()));
    assert_eq!(offered, [tcp.port()]);
}

/// Starts an agent with this `--doubt-timeout`, and four peers with an instance each.
fn five_members(timeout: &str) -> (Agent, [Agent; 4], [Backend; 4]) {
    let cluster = Cluster::new(&["--profile=local"]);
    let agent = cluster.launch(0, &["--doubt-timeout", timeout]);
    let peers = [1, 2, 3, 4].map(|index| cluster.launch(index, &["--join", &agent.gossip]));
    let backends = peers.each_ref().map(|peer| Backend::add(peer, "web"));
    all_alive(peers.iter().chain([&agent]));
    clean(&agent.command_line("wait --service web --healthy 4"));
    (agent, peers, backends)
}

#[test]
fn only_the_loss_of_a_majority_opens_connections() {
    let (agent, peers, backends) = five_members("1h");
    peers[0].signal(Signal::STOP);
    agent.wait_for("one death", |table| count(table, "dead") == 1);
    assert!(!backends.iter().any(Backend::accept));

    peers[1..3]
        .iter()
        .for_each(|peer| peer.signal(Signal::STOP));
    for backend in &backends[..3] {
        poll("a connection", || backend.accept().then_some(()));
    }
}

#[test]
fn a_doubt_timeout_of_zero_opens_no_connection() {
    let (agent, peers, backends) = five_members("0s");
    peers[..3].iter().for_each(|peer| peer.signal(Signal::STOP));
    agent.wait_for("three deaths", |table| count(table, "dead") == 3);
    assert!(!backends.iter().any(Backend::accept));
}

#[test]
fn restarts_and_leaves_of_most_members_open_no_connection() {
    let cluster = Cluster::new(&[]).persistent();
    let agent = cluster.launch(0, &["--doubt-timeout=1h"]);
    let mut peers = [1, 2].map(|index| cluster.launch(index, &["--join", &agent.gossip]));
    let backends = peers.each_ref().map(|peer| Backend::add(peer, "web"));
    clean(&agent.command_line("wait --service web --healthy 2"));

    for signal in [Signal::USR2, Signal::TERM] {
        peers.iter().for_each(|peer| peer.signal(signal));
        for (peer, index) in peers.iter_mut().zip(1..) {
            peer.wait_for_end();
            *peer = cluster.launch(index, &["--bind", &peer.gossip, "--join", &agent.gossip]);
        }
        all_alive(peers.iter().chain([&agent]));
        assert!(!backends.iter().any(Backend::accept), "{signal:?}");
    }
}

/// A loopback port that the test holds.
struct Backend(Socket);

impl Backend {
    /// A port that refuses connections.
    fn closed() -> Self {
        let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
        socket
            .bind(&SocketAddr::from(([127, 0, 0, 1], 0)).into())
            .unwrap();
        socket.set_nonblocking(true).unwrap();
        Backend(socket)
    }

    /// Registers a port that accepts connections.
    fn add(agent: &Agent, service: &str) -> Self {
        let backend = Backend::closed();
        backend.0.listen(128).unwrap();
        backend.register(agent, service);
        backend
    }

    /// Makes Linux drop further connections, while the result is kept.
    fn fill_backlog(&self) -> TcpStream {
        self.0.listen(0).unwrap();
        TcpStream::connect(("127.0.0.1", self.port())).unwrap()
    }

    fn port(&self) -> u16 {
        self.0.local_addr().unwrap().as_socket().unwrap().port()
    }

    fn register(&self, agent: &Agent, service: &str) {
        let port = self.port();
        clean(&agent.command_line(&format!(
            "service add {service} --address 127.0.0.1 --port {port}"
        )));
    }

    /// Takes a connection, if one has arrived.
    fn accept(&self) -> bool {
        self.0.accept().is_ok()
    }
}
