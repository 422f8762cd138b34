//! The behaviour of health checks. Most cases also run against a real Consul agent, at the same time.

mod certificates;
mod pages;

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde_json::{Value, json};
use support::http::Client;
use support::tools::require;
use support::{Agent, BOUND, Dir, own_address, poll};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::runtime::{Builder, Runtime};

use super::comparison::Pair;

const OK: &str = "200 OK\r\nContent-Length: 0\r\n\r\n";
const UNAVAILABLE: &str = "503 Unavailable\r\nContent-Length: 0\r\n\r\n";

/// The agent API of rumord or Consul, and its process id.
#[derive(Clone)]
struct Api(Client, u32);

impl Api {
    fn of(agent: &Agent) -> Self {
        Api(agent.client(), agent.pid())
    }

    fn put(&self, path: &str, body: &Value) {
        let answer = self.0.put(&format!("/v1/agent/{path}"), &body.to_string());
        assert_eq!(answer.as_ref().map(|it| it.status), Some(200), "{answer:?}");
    }

    fn register(&self, name: &str, check: &Value) {
        self.put("service/register", &json!({"Name": name, "Check": check}));
    }

    /// The check of the service `name`, or null.
    fn check(&self, name: &str) -> Value {
        self.0.json("/v1/agent/checks").unwrap()[format!("service:{name}")].take()
    }

    /// Waits until a run gives this status, and returns its output.
    fn wait_for(&self, name: &str, status: &str) -> String {
        poll(&format!("{name} to be {status}"), || {
            let check = self.check(name);
            let output = check["Output"].as_str().filter(|it| !it.is_empty())?;
            (check["Status"] == status).then(|| output.to_owned())
        })
    }
}

fn with_both(case: impl Fn(&Api) + Sync) {
    with_both_by(&["env"], case);
}

/// Starts the agents through `wrapper`.
fn with_both_by(wrapper: &[&str], case: impl Fn(&Api) + Sync) {
    let definitions = Dir::new();
    let program = require("consul");
    let pair = Pair::start_by(wrapper, &program, &definitions);
    thread::scope(|scope| {
        for (name, server) in ["Consul", "rumord"].into_iter().zip(&pair.servers) {
            let run = || case(&Api(Client::new(&server.http), server.pid));
            let thread = thread::Builder::new().name(name.into());
            thread.spawn_scoped(scope, run).unwrap();
        }
    });
}

/// A server that handles one request at a time, and leaves closing the connection to the client.
struct Backend {
    address: SocketAddr,
    _runtime: Runtime,
}

impl Backend {
    /// `respond` maps a request to its response, from the status code on.
    fn start(mut respond: impl FnMut(&str) -> &'static str + Send + 'static) -> Self {
        let runtime = Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build();
        let runtime = runtime.unwrap();
        let listener = runtime.block_on(TcpListener::bind(own_address())).unwrap();
        let address = listener.local_addr().unwrap();
        runtime.spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let mut request = [0; 4096];
                let length = stream.read(&mut request).await.unwrap_or(0);
                let request = String::from_utf8_lossy(&request[..length]).to_lowercase();
                let response = format!("HTTP/1.1 {}", respond(&request));
                let response = response.replacen("\r\n", "\r\nConnection: close\r\n", 1);
                let _ = stream.write_all(response.as_bytes()).await;
                tokio::spawn(async move { stream.read(&mut [0]).await.ok() });
            }
        });
        Backend {
            address,
            _runtime: runtime,
        }
    }

    /// A backend that is unavailable until the flag is set.
    fn starting() -> (Self, Arc<AtomicBool>) {
        let is_up = Arc::new(AtomicBool::new(false));
        let flag = Arc::clone(&is_up);
        let respond = move |_: &str| {
            if flag.load(Ordering::SeqCst) {
                OK
            } else {
                UNAVAILABLE
            }
        };
        (Backend::start(respond), is_up)
    }

    fn url(&self, path: &str) -> String {
        format!("http://{}/{path}", self.address)
    }
}

#[test]
#[ignore = "needs consul"]
fn unusual_urls_and_responses_pass() {
    with_both(|api| {
        let backend = Backend::start(|request| match request.split(' ').nth(1) {
            Some("/a/up") => "302 Found\r\nLocation: ../ok\r\nContent-Length: 0\r\n\r\n",
            Some("/raw") => "302 Found\r\nLocation: /grüß\r\nContent-Length: 0\r\n\r\n",
            Some("/ok" | "/gr%c3%bc%c3%9f" | "/a%20b") => OK,
            Some("/folded") => "200 OK\r\nA: b,\r\n c\r\nContent-Length: 0\r\n\r\n",
            Some("/names") => "200 OK\r\nA : b\r\nC D: e\r\nContent-Length: 0\r\n\r\n",
            Some("/many") => format!("200 OK\r\n{}\r\n", "A: b\r\n".repeat(500)).leak(),
            Some("/post") if request.contains("content-length: 0") => OK,
            Some("/slow") => "200 OK\r\nContent-Length: 1000\r\n\r\nthe start",
            _ => UNAVAILABLE,
        });
        let cases = [
            ("a/up", "GET"),
            ("raw", "GET"),
            ("a b", "GET"),
            ("grüß", "GET"),
            ("folded", "GET"),
            ("names", "GET"),
            ("many", "GET"),
            ("post", "POST"),
            ("slow", "GET"),
        ];
        for (path, method) in cases {
            let url = backend.url(path);
            let check = json!({"HTTP": url, "Method": method, "Interval": "1s", "Timeout": "1s"});
            api.register(path, &check);
        }
        for (path, _) in cases {
            api.wait_for(path, "passing");
        }
    });
}

#[test]
#[ignore = "needs consul"]
fn checks_of_one_backend_are_spread() {
    with_both(|api| {
        let (served, requests) = mpsc::channel();
        let backend = Backend::start(move |_| {
            thread::sleep(Duration::from_millis(50));
            let _ = served.send(());
            OK
        });
        let check = json!({"HTTP": backend.url(""), "Interval": "10s", "Timeout": "1s"});
        api.put(
            "service/register",
            &json!({"Name": "web", "Checks": vec![check; 50]}),
        );
        // More than the first run of each.
        for _ in 0..75 {
            requests.recv_timeout(BOUND).unwrap();
        }
        poll("all checks to pass", || {
            let health = api.0.get("/v1/agent/health/service/id/web")?;
            (health.status == 200).then_some(())
        });
    });
}

#[test]
#[ignore = "needs consul"]
fn a_service_with_an_explicit_status_may_listen_late() {
    with_both(|api| {
        let (backend, is_up) = Backend::starting();
        // Consul makes its first run at a random time within the interval.
        let check = json!({
            "HTTP": backend.url(""), "Interval": "300h",
            "Status": "passing", "FailuresBeforeCritical": 3,
        });
        api.register("web", &check);
        thread::sleep(Duration::from_millis(300));
        is_up.store(true, Ordering::SeqCst);
        assert_eq!(api.check("web")["Status"], "passing");
    });
}

/// Asserts that a check keeps its status for three opposite results, after `agreeing` equal ones.
fn assert_three_results_change_a_status(api: &Api, agreeing: usize) {
    for (initial, [same, opposite], result) in [
        ("passing", [OK, UNAVAILABLE], "critical"),
        ("critical", [UNAVAILABLE, OK], "passing"),
    ] {
        let (client, (report, seen)) = (api.clone(), mpsc::channel());
        let mut responses = std::iter::repeat_n(same, agreeing);
        let backend = Backend::start(move |_| {
            let _ = report.send(client.check(initial)["Status"].take());
            responses.next().unwrap_or(opposite)
        });
        let check = json!({
            "HTTP": backend.url(""), "Interval": "1s", "Timeout": "1m",
            "Status": initial, "FailuresBeforeCritical": 3, "SuccessBeforePassing": 3,
        });
        api.register(initial, &check);
        for status in std::iter::repeat_n(initial, agreeing + 3).chain([result]) {
            assert_eq!(seen.recv_timeout(BOUND).unwrap(), status);
        }
        api.put(&format!("service/deregister/{initial}"), &json!({}));
    }
}

#[test]
#[ignore = "needs consul"]
fn a_status_changes_after_the_counts() {
    with_both(|api| assert_three_results_change_a_status(api, 1));
}

/// Consul applies the first result at once.
#[test]
fn an_explicit_status_obeys_the_counts() {
    assert_three_results_change_a_status(&Api::of(&Agent::start("n1", &[])), 0);
}

#[test]
fn registering_again_runs_a_failing_check_at_once() {
    let agent = Agent::start("n1", &[]);
    let (api, (backend, is_up)) = (Api::of(&agent), Backend::starting());
    let check = json!({"HTTP": backend.url(""), "Interval": "300h"});
    api.register("web", &check);
    api.wait_for("web", "critical");
    is_up.store(true, Ordering::SeqCst);
    api.register("web", &check);
    api.wait_for("web", "passing");
}

#[test]
#[ignore = "needs consul"]
fn registering_again_restarts_a_ttl() {
    with_both(|api| {
        let check = json!({"TTL": "4s", "Status": "passing"});
        api.register("web", &check);
        thread::sleep(Duration::from_secs(1));
        let again = Instant::now();
        api.register("web", &check);
        api.wait_for("web", "critical");
        assert!(again.elapsed() >= Duration::from_secs(4));
    });
}

#[test]
#[ignore = "needs consul"]
fn deregistering_works_when_no_file_can_be_written() {
    with_both_by(&["sh", "-c", r#"trap '' XFSZ; exec "$@""#, "sh"], |api| {
        api.register("web", &json!({"TTL": "1h", "Status": "passing"}));
        let wait_for_instances = |count: usize| {
            poll("the catalog", || {
                let instances = api.0.json("/v1/health/service/web?passing")?;
                (instances.as_array()?.len() == count).then_some(())
            });
        };
        wait_for_instances(1);
        support::system::limit_file_size(api.1, Some(0));
        api.put("service/deregister/web", &json!({}));
        wait_for_instances(0);
    });
}

#[test]
#[ignore = "needs consul"]
fn a_reload_restores_configured_services_and_checks() {
    let definitions = json!({
        "services": [
            {"name": "web", "check": {"ttl": "1h"}},
            {"name": "db", "check": {"ttl": "1h"}},
        ],
        "checks": [{"id": "service:disk", "name": "disk", "ttl": "1h"}],
    });
    let assert_restored = |api: &Api, reload: &dyn Fn()| {
        api.put("service/deregister/web", &json!({}));
        api.put("check/deregister/service:db", &json!({}));
        api.put("check/deregister/service:disk", &json!({}));
        assert_eq!(api.0.json("/v1/agent/checks"), Some(json!({})));
        reload();
        for name in ["web", "db", "disk"] {
            poll(name, || api.check(name).is_object().then_some(()));
        }
    };
    let dir = Dir::new();
    let file = dir.write("services.json", &definitions.to_string());
    let agent = Agent::start("n1", &["--config", &file]);
    assert_restored(&Api::of(&agent), &|| agent.signal(Signal::HUP));

    let program = require("consul");
    let pair = Pair::start(&program, &dir);
    let api = Api(Client::new(&pair.servers[0].http), pair.servers[0].pid);
    assert_restored(&api, &|| api.put("reload", &json!({})));
}

#[test]
fn repeated_registrations_run_a_failing_check_at_most_once_a_second() {
    let agent = Agent::start("n1", &[]);
    let api = Api::of(&agent);
    let (sender, runs) = mpsc::channel();
    let backend = Backend::start(move |_| {
        let _ = sender.send(());
        UNAVAILABLE
    });

    let started = Instant::now();
    for _ in 0..4 {
        api.register("web", &json!({"HTTP": backend.url(""), "Interval": "1h"}));
        runs.recv_timeout(BOUND).unwrap();
    }
    assert!(started.elapsed() >= Duration::from_secs(3));

    // A changed check does not wait, so two runs can follow each other within that second.
    let mut versions = 0..;
    poll("two prompt runs", || {
        let started = Instant::now();
        for version in versions.by_ref().take(2) {
            let url = backend.url(&version.to_string());
            api.register("web", &json!({"HTTP": url, "Interval": "1h"}));
            runs.recv_timeout(BOUND).unwrap();
        }
        (started.elapsed() < Duration::from_secs(1)).then_some(())
    });
}
