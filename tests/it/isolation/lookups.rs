//! A silent name server.

use std::net::{TcpListener, UdpSocket};

use serde_json::{Value, json};
use support::usage::field;
use support::{Agent, Dir, accept, namespace, poll};

/// Checks on distinct host names.
const NAMES: usize = 80;
/// The resolver's 32 threads, the agent's own, and some for file operations.
const THREADS_MAX: f64 = 64.0;

/// Runs `test` in private namespaces whose name server never answers.
pub(super) fn with_silent_resolver(test: impl FnOnce()) {
    namespace::isolate(|| {
        let _server = UdpSocket::bind("127.0.0.1:53").unwrap();
        test();
    });
}

fn register(agent: &Agent, name: &str, checks: Vec<Value>) {
    let body = json!({"port": 80, "checks": checks}).to_string();
    let answer = agent.put(&format!("/v1/self/services/{name}?persist"), &body);
    let answer = answer.expect("the registration is answered");
    assert!(answer.status < 300, "{}", answer.body);
}

fn tcp_check(id: &str, address: &str) -> Value {
    json!({"id": id, "tcp": address, "interval": "1s", "timeout": "900ms"})
}

/// Registers checks on host names.
pub(super) fn check_host_names(agent: &Agent) {
    let check = |n| tcp_check(&format!("name-{n}"), &format!("host-{n}.example.org:80"));
    register(agent, "named", (0..NAMES).map(check).collect());
}

fn routable(agent: &Agent, service: &str) -> usize {
    let instances = agent.json(&format!("/v1/health/service/{service}?passing"));
    instances.as_array().map_or(0, Vec::len)
}

#[test]
#[ignore = "needs namespaces"]
fn a_silent_resolver_stops_neither_local_checks_nor_registrations() {
    with_silent_resolver(|| {
        let dir = Dir::new();
        let agent = Agent::start("n1", &["--data-dir", &dir.path("data")]);
        check_host_names(&agent);
        let backend = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = format!("localhost:{}", backend.local_addr().unwrap().port());
        register(&agent, "local", vec![tcp_check("local", &address)]);
        poll("the local service", || {
            (routable(&agent, "local") == 1).then_some(())
        });
        // Every check runs once for each of these connections.
        for _ in 0..8 {
            accept(&backend);
            assert_eq!(routable(&agent, "local"), 1);
            let threads = field(&format!("/proc/{}/status", agent.pid()), "Threads:", 0);
            assert!(threads <= THREADS_MAX, "{threads} threads");
        }
        assert_eq!(routable(&agent, "named"), 0);
        register(&agent, "late", Vec::new());
        assert_eq!(routable(&agent, "late"), 1);
    });
}
