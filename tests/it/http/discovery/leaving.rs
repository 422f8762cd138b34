//! The answers of an agent that is leaving.

use std::net::UdpSocket;
use std::thread;
use std::time::{Duration, Instant};

use domain::base::iana::{Rcode, Rtype};
use domain::base::{Message, MessageBuilder, Name};
use rustix::process::Signal;
use serde_json::{Value, json};
use support::tools::clean;
use support::{Agent, BOUND, Cluster, all_alive, member, poll};

/// Lookups that would be empty but for the instances that n1 has withdrawn, each with a part of its answer.
const KEPT: [(&str, &str); 13] = [
    ("services?details&service=db", r#""routable":false"#),
    ("services?passing", r#""doubt":"leaving""#),
    ("services?passing&service=db", r#""doubt":"leaving""#),
    ("services?details&service=db", r#""doubt":"leaving""#),
    ("services?nearby&service=DB", r#""doubt":"leaving""#),
    (
        "services?passing&service=web&instance_tag=primary",
        r#""doubt":"leaving""#,
    ),
    ("services?passing&service=mail", r#""doubt":"leaving""#),
    ("health/service/db?passing", OWN),
    ("health/service/mail", OWN),
    ("health/service/web?tag=primary", OWN),
    ("catalog/service/db", OWN),
    ("catalog/service/mail", OWN),
    ("catalog/services", r#""db""#),
];
const OWN: &str = r#""Node":"n1""#;

/// Lookups in which n2 replaces n1.
const REPLACED: [&str; 5] = [
    "services?passing&service=web",
    "services?details&service=web",
    "health/service/web",
    "health/service/web?passing",
    "catalog/service/web",
];

/// Monitoring that the leave of n1 empties, or from which it removes a whole service.
const REFUSED: [&str; 7] = [
    "sd/prometheus",
    "sd/prometheus?service=db",
    "health/checks/db",
    "health/node/n1",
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
    "health/state/any",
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

fn expect_no_answer_emptied(leaver: &Agent, peer: &Agent) {
    for (paths, status) in [(&REFUSED[..], 503), (&ANSWERED[..], 200)] {
        for path in paths {
            let answer = leaver.get(&format!("/v1/{path}")).expect(path);
            assert_eq!(answer.status, status, "{path}: {}", answer.body);
        }
    }

    for (path, part) in KEPT {
        let answer = leaver.json(&format!("/v1/{path}")).to_string();
        assert!(answer.contains(part), "{path}: {answer}");
    }
    for path in REPLACED {
        let answer = leaver.json(&format!("/v1/{path}")).to_string();
        assert!(
            answer.contains("n2") && !answer.contains("n1"),
            "{path}: {answer}"
        );
    }

    let web = leaver.json("/v1/services?passing&service=web");
    assert_eq!(web["complete"], true);
    assert_eq!(web["instances"][0]["member"], "n2");
    assert_eq!(leaver.json("/v1/services?service=db")["complete"], false);
    assert_eq!(
        leaver.json("/v1/services?service=db&details")["known_members"],
        json!(["n1", "n2", "n3"])
    );
    assert_ne!(leaver.json("/v1/status/leader"), "");

    for (name, kind, expected) in [
        ("db.service", Rtype::A, (Rcode::NOERROR, 1)),
        ("db.nearby", Rtype::AAAA, (Rcode::NOERROR, 0)),
        ("_mail._tcp", Rtype::SRV, (Rcode::NOERROR, 1)),
        ("primary.web.service", Rtype::A, (Rcode::NOERROR, 1)),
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
fn a_handover_empties_no_answer() {
    let [n1, n2, _paused] = start();
    clean(&n1.command_line("event deploy"));
    n1.signal(Signal::TERM);
    n1.wait_for_status("/readyz", 503);

    expect_no_answer_emptied(&n1, &n2);
    assert_eq!(resolve(&n1, "n1.node", Rtype::A), (Rcode::NOERROR, 1));
}

#[test]
fn an_announced_leave_empties_no_answer() {
    let [n1, n2, _paused] = start();
    n1.signal(Signal::TERM);
    n1.wait_for("the leave", |table| member(table, "n1")["status"] == "left");

    expect_no_answer_emptied(&n1, &n2);
    assert_eq!(resolve(&n1, "n1.node", Rtype::A), (Rcode::NOERROR, 1));
}

#[test]
fn a_leaver_keeps_the_services_of_a_peer_that_leaves_with_it_but_not_before_it() {
    for is_together in [true, false] {
        let [n1, n2, _paused] = start();
        // The handover of this event keeps n2 a member, so that it hears of the other leave.
        clean(&n2.command_line("event deploy"));
        let stop_observer = || {
            n2.signal(Signal::TERM);
            n2.wait_for_status("/readyz", 503);
        };

        if is_together {
            stop_observer();
        }
        n1.signal(Signal::TERM);
        n2.wait_for("the leave", |table| member(table, "n1")["status"] == "left");
        if !is_together {
            stop_observer();
        }

        for (path, part) in [
            ("health/service/db?passing", OWN),
            ("catalog/services", r#""db""#),
        ] {
            let answer = n2.json(&format!("/v1/{path}")).to_string();
            assert_eq!(answer.contains(part), is_together, "{path}: {answer}");
        }
    }
}

#[test]
fn a_leave_does_not_hand_a_template_only_instances_with_a_warning() {
    let [n1, n2, _paused] = start();
    clean(&n2.command_line("service report service:mail warning"));
    poll("the warning", || {
        (n1.json("/v1/health/state/warning") != json!([])).then_some(())
    });

    n1.signal(Signal::TERM);
    n1.wait_for_status("/readyz", 503);
    assert!(n1.json("/v1/health/service/mail").to_string().contains(OWN));
}

/// Repeats a blocking query until the agent exits. It must keep blocking, or its clients would spin.
fn follow_until_exit(agent: &Agent, path: &str) {
    let client = agent.client();
    let next = |list: &Value| client.json(&format!("{path}&index={}&wait=50s", list["index"]));
    let answers = std::iter::successors(client.json(path), next);
    assert!(answers.take(20).count() < 20, "{path}");
}

/// The time for which an agent with `web` answers after SIGTERM, while a client follows `service`.
fn answering_time(flags: &[&str], service: &str, then: impl Fn(&Agent)) -> Duration {
    let mut agent = Agent::start("n1", &[&["--service=web=80"], flags].concat());
    let stopped = thread::scope(|scope| {
        scope.spawn(|| {
            follow_until_exit(&agent, &format!("/v1/services?passing&service={service}"))
        });
        scope.spawn(|| follow_until_exit(&agent, "/v1/members?name=n1"));
        thread::sleep(Duration::from_millis(200));

        let stopped = Instant::now();
        agent.signal(Signal::TERM);
        then(&agent);
        stopped
    });

    let time = stopped.elapsed();
    agent.wait_for_end();
    time
}

/// Each case is repeated until it holds, because a busy machine can delay the query or the exit.
#[test]
fn a_leaver_outlasts_a_blocking_query_that_it_wakes_by_a_second() {
    let signal_again = |agent: &Agent| {
        poll("the leave", || {
            agent
                .get("/readyz")
                .is_none_or(|answer| answer.status == 503)
                .then_some(())
        });
        agent.signal(Signal::TERM);
    };
    let expect = |what, waits: bool, attempt: &dyn Fn() -> Duration| {
        poll(what, || {
            ((attempt() >= Duration::from_secs(1)) == waits).then_some(())
        });
    };

    expect("the wait", true, &|| answering_time(&[], "web", |_| {}));
    expect("no wait for another service", false, &|| {
        answering_time(&[], "db", |_| {})
    });
    expect("the leave timeout", false, &|| {
        answering_time(&["--leave-timeout=100ms"], "web", |_| {})
    });
    expect("the second signal", false, &|| {
        answering_time(&[], "web", signal_again)
    });
}

#[test]
fn the_response_to_a_leave_follows_that_second() {
    poll("a late response", || {
        let agent = Agent::start("n1", &["--service=web=80"]);
        thread::scope(|scope| {
            scope.spawn(|| follow_until_exit(&agent, "/v1/services?passing"));
            thread::sleep(Duration::from_millis(200));

            let asked = Instant::now();
            assert_eq!(agent.post("/v1/leave", "{}").unwrap().status, 202);
            (asked.elapsed() >= Duration::from_secs(1)).then_some(())
        })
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
    n1.wait_for_status("/v1/sd/prometheus", 503);
    for path in ["services?passing", "health/service/web?passing"] {
        let answer = n1.json(&format!("/v1/{path}")).to_string();
        assert!(
            answer.contains("n1") && !answer.contains("n2"),
            "{path}: {answer}"
        );
    }
}
