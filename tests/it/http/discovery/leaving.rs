//! The answers of an agent that is leaving.

use std::net::UdpSocket;
use std::thread;

use domain::base::iana::{Rcode, Rtype};
use domain::base::{Message, MessageBuilder, Name};
use rustix::process::Signal;
use serde_json::json;
use support::tools::clean;
use support::{Agent, BOUND, Cluster, all_alive, member, poll};

/// Lookups that the leave of n1 empties, or from which it removes a whole service.
const REFUSED: [&str; 18] = [
    "services?passing",
    "services?passing&service=db",
    "services?nearby&service=DB",
    "services?passing&service=web&instance_tag=primary",
    "services?passing&service=mail",
    "sd/prometheus",
    "sd/prometheus?service=db",
    "health/service/db?passing",
    "health/service/mail",
    "health/service/web?tag=primary",
    "health/checks/db",
    "health/node/n1",
    "health/state/any",
    "catalog/services",
    "catalog/service/db",
    "catalog/node/n1",
    "catalog/node-services/n1",
    "coordinate/node/n1",
];

/// Lookups that have other results, or that had none before.
const ANSWERED: [&str; 12] = [
    "services?passing&service=unknown",
    "services?passing&service=db&instance_tag=unknown",
    "sd/prometheus?service=web",
    "sd/prometheus?service=unknown",
    "health/service/web?passing",
    "health/service/db?tag=unknown",
    "health/state/warning",
    "catalog/services?filter=ServiceName==web",
    "catalog/service/unknown",
    "catalog/nodes",
    "catalog/node/n2",
    "catalog/node/unknown",
];

/// The code and the number of answers.
fn resolve(agent: &Agent, name: &str, kind: Rtype) -> (Rcode, u16) {
    let mut query = MessageBuilder::new_vec().question();
    let name = Name::vec_from_str(&format!("{name}.rumord")).unwrap();
    query.push((name, kind)).unwrap();

    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    socket.set_read_timeout(Some(BOUND)).unwrap();
    socket.send_to(query.as_slice(), &agent.dns).unwrap();

    let mut bytes = [0; 512];
    let length = socket.recv(&mut bytes).unwrap();
    let response = Message::from_octets(&bytes[..length]).unwrap();
    (
        response.header().rcode(),
        response.header_counts().ancount(),
    )
}

/// n1 has the only `db`, the only healthy `mail`, and one of two `web`. n3 is paused, which holds up a leave.
fn start() -> [Agent; 3] {
    let flags = [
        "--leave-timeout=5m",
        "--pause-tolerance=5m",
        "--probe-period=1m",
        "--ack-timeout=15s",
        "--relay-timeout=15s",
        "--dns=127.0.0.1:0",
    ];
    let cluster = Cluster::new(&flags);
    let config = cluster.dir.write(
        "n1.toml",
        "log_level = 'error'\n[[service]]\nname = 'web'\nport = 3\ntags = ['primary']",
    );
    let n1 = cluster.launch(
        0,
        &["--service=db=1", "--service=mail=2", "--config", &config],
    );
    let n2 = cluster.launch(1, &["--service=web=3", "--join", &n1.gossip]);
    let n3 = cluster.launch(2, &["--join", &n1.gossip]);

    clean(&n2.command_line("service add mail --port 2 --check-ttl 1h"));
    poll("all instances", || {
        let list = n1.json("/v1/services");
        (list["complete"] == true && list["instances"].as_array()?.len() == 5).then_some(())
    });
    all_alive([&n1, &n2, &n3]);
    n3.signal(Signal::STOP);
    [n1, n2, n3]
}

fn expect_only_emptied_answers_refused(leaver: &Agent, peer: &Agent) {
    for (paths, status) in [(&REFUSED[..], 503), (&ANSWERED[..], 200)] {
        for path in paths {
            let answer = leaver.get(&format!("/v1/{path}")).expect(path);
            assert_eq!(answer.status, status, "{path}: {}", answer.body);
        }
    }

    let web = leaver.json("/v1/services?passing&service=web");
    assert_eq!(web["complete"], true);
    assert_eq!(web["instances"][0]["member"], "n2");
    assert_eq!(leaver.json("/v1/services?service=db")["complete"], false);
    assert_ne!(leaver.json("/v1/status/leader"), "");

    for (name, kind, expected) in [
        ("db.service", Rtype::A, (Rcode::SERVFAIL, 0)),
        ("db.nearby", Rtype::AAAA, (Rcode::SERVFAIL, 0)),
        ("_mail._tcp", Rtype::SRV, (Rcode::SERVFAIL, 0)),
        ("primary.web.service", Rtype::A, (Rcode::SERVFAIL, 0)),
        ("web.service", Rtype::A, (Rcode::NOERROR, 1)),
        ("web.service", Rtype::AAAA, (Rcode::NOERROR, 0)),
        ("unknown.service", Rtype::A, (Rcode::NXDOMAIN, 0)),
    ] {
        assert_eq!(resolve(leaver, name, kind), expected, "{name} {kind}");
    }

    poll("the peer to drop db", || {
        (peer.json("/v1/health/service/db") == json!([])).then_some(())
    });
}

#[test]
fn a_handover_refuses_only_the_answers_that_it_has_emptied() {
    let [n1, n2, _paused] = start();
    clean(&n1.command_line("event deploy"));
    n1.signal(Signal::TERM);
    n1.wait_for_status("/readyz", 503);

    expect_only_emptied_answers_refused(&n1, &n2);
    assert_eq!(resolve(&n1, "n1.node", Rtype::A), (Rcode::NOERROR, 1));
}

#[test]
fn an_announced_leave_refuses_only_the_answers_that_it_has_emptied() {
    let [n1, n2, _paused] = start();
    n1.signal(Signal::TERM);
    n1.wait_for("the leave", |table| member(table, "n1")["status"] == "left");

    expect_only_emptied_answers_refused(&n1, &n2);
    assert_eq!(resolve(&n1, "n1.node", Rtype::A), (Rcode::SERVFAIL, 0));
}

#[test]
fn a_leave_fails_the_blocking_queries_that_a_template_holds() {
    let [n1, n2, _paused] = start();
    clean(&n2.command_line("service report service:mail warning"));
    poll("the warning", || {
        (n1.json("/v1/health/state/warning") != json!([])).then_some(())
    });

    thread::scope(|scope| {
        for path in [
            "health/service/db",
            "health/service/mail",
            "catalog/node/n1",
        ] {
            let client = support::http::config().build().new_agent();
            let first = client
                .get(format!("http://{}/v1/{path}", n1.http))
                .call()
                .unwrap();
            let index = first.headers()["x-consul-index"].to_str().unwrap();
            let blocking = format!("/v1/{path}?index={index}&wait=50s");
            let n1 = &n1;
            scope.spawn(move || assert_eq!(n1.get(&blocking).unwrap().status, 503, "{path}"));
        }
        n1.json("/v1/self");
        n1.signal(Signal::TERM);
    });
}

#[test]
fn a_leave_does_not_hand_a_service_to_a_suspect_member() {
    let flags = [
        "--leave-timeout=5m",
        "--pause-tolerance=5m",
        "--service=web=80",
    ];
    let [n1, n2] = Cluster::new(&flags).start();
    n2.signal(Signal::STOP);
    n1.wait_for("the suspicion", |table| {
        member(table, "n2")["status"] == "suspect"
    });

    n1.signal(Signal::TERM);
    for path in ["services?passing", "health/service/web", "sd/prometheus"] {
        n1.wait_for_status(&format!("/v1/{path}"), 503);
    }
}
