//! Health checks that hang or are oversized.

use std::fs;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use serde_json::{Value, json};
use support::{Agent, BOUND, Starting, cpu, own_address, poll};

/// Registers the instance `id` with these checks.
fn register(agent: &Agent, id: &str, checks: &[Value]) -> (u16, String) {
    let body = json!({"port": 1, "checks": checks}).to_string();
    let answer = agent
        .put(&format!("/v1/self/services/{id}"), &body)
        .unwrap();
    (answer.status, answer.body)
}

/// A healthy service whose check runs five times a second.
pub(super) struct Healthy {
    address: SocketAddr,
    runs: Arc<AtomicUsize>,
    stopped: Arc<AtomicBool>,
    server: Option<JoinHandle<()>>,
}

impl Healthy {
    /// Registers the instance `healthy`, and waits until it passes.
    pub(super) fn register(agent: &Agent) -> Self {
        let listener = TcpListener::bind(own_address()).unwrap();
        let address = listener.local_addr().unwrap();
        let (runs, stopped) = (
            Arc::new(AtomicUsize::new(0)),
            Arc::new(AtomicBool::new(false)),
        );
        let (count, stop) = (Arc::clone(&runs), Arc::clone(&stopped));
        let server = thread::spawn(move || {
            let streams = listener.incoming().flatten();
            for mut stream in streams.take_while(|_| !stop.load(Ordering::SeqCst)) {
                stream.set_read_timeout(Some(BOUND)).unwrap();
                let _ = stream.read(&mut [0; 1024]);
                let _ = stream.write_all(b"HTTP/1.1 204 No Content\r\n\r\n");
                count.fetch_add(1, Ordering::SeqCst);
            }
        });
        let check = json!({"http": format!("http://{address}/"), "interval": "200ms"});
        assert_eq!(register(agent, "healthy", &[check]).0, 201);
        agent.wait_for_status("/v1/agent/health/service/id/healthy", 200);
        Healthy {
            address,
            runs,
            stopped,
            server: Some(server),
        }
    }

    /// The number of times that its check has run.
    pub(super) fn runs(&self) -> usize {
        self.runs.load(Ordering::SeqCst)
    }
}

impl Drop for Healthy {
    fn drop(&mut self) {
        self.stopped.store(true, Ordering::SeqCst);
        if let (Ok(_), Some(server)) = (
            TcpStream::connect(self.address).map(drop),
            self.server.take(),
        ) {
            let _ = server.join();
        }
    }
}

/// Registers 1,100 checks that hang for as long as the returned listener exists.
pub(super) fn hang_checks(agent: &Agent) -> TcpListener {
    let silent = TcpListener::bind(own_address()).unwrap();
    let url = format!("http://{}/", silent.local_addr().unwrap());
    let checks = vec![json!({"http": url, "interval": "1s", "timeout": "1h"}); 100];
    for number in 0..11 {
        assert_eq!(
            register(agent, &format!("hanging-{number}"), &checks).0,
            201
        );
    }
    silent
}

/// Sends a check with 25,000 headers to both registration routes, which must refuse it.
pub(super) fn register_oversized_check(agent: &Agent) {
    let headers = (0..25_000).map(|number| (format!("h{number}"), json!(["1"])));
    let (headers, url) = (Value::from_iter(headers), format!("http://{}/", agent.http));
    let native = register(
        agent,
        "oversized",
        &[json!({"http": url, "headers": headers})],
    );
    let check = json!({"Name": "oversized", "HTTP": url, "Interval": "1s", "Header": headers});
    let consul = agent
        .put("/v1/agent/check/register", &check.to_string())
        .unwrap();
    for (status, body) in [native, (consul.status, consul.body)] {
        assert_eq!(status, 400, "{body}");
        assert!(
            body.contains("25000 headers exceed the limit of 256"),
            "{body}"
        );
    }
}

fn start_with_1024_files(flags: &[&str]) -> Agent {
    let limited = ["sh", "-c", r#"ulimit -n 1024 && exec "$@""#, "sh"];
    Starting::spawn_by(&limited, "n1", flags).ready()
}

fn open_files(agent: &Agent) -> usize {
    fs::read_dir(format!("/proc/{}/fd", agent.pid()))
        .unwrap()
        .count()
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn hanging_checks_leave_descriptors_for_the_api_and_for_healthy_checks() {
    let _slot = cpu::heavy();
    let agent = start_with_1024_files(&[]);
    let healthy = Healthy::register(&agent);
    let idle = open_files(&agent);
    let _silent = hang_checks(&agent);
    poll("hanging checks", || {
        (open_files(&agent) > idle + 48).then_some(())
    });
    // No hanging check times out meanwhile, so a check that queued behind them would never run.
    let wanted = healthy.runs() + 30;
    poll("runs of the healthy check", || {
        assert_eq!(agent.get("/livez").unwrap().status, 200);
        assert!(open_files(&agent) <= idle + 128);
        (healthy.runs() >= wanted).then_some(())
    });
    let events = agent.json("/v1/events?after=0&kind=service-health&name=healthy");
    let mut events = events["events"].as_array().unwrap().iter();
    assert!(events.all(|event| event["health"] == "passing"));
    agent.wait_for_status("/v1/agent/health/service/id/healthy", 200);
    assert!(agent.peak_kib() < 128 << 10);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_first_run_does_not_wait_for_those_of_another_backend() {
    let _slot = cpu::heavy();
    let agent = Agent::start("n1", &[]);
    let silent = TcpListener::bind(own_address()).unwrap();
    let url = format!("http://{}/", silent.local_addr().unwrap());
    // Their turns take over four minutes in all.
    let checks = vec![json!({"http": url, "interval": "1h", "timeout": "1h"}); 100];
    for number in 0..10 {
        assert_eq!(
            register(&agent, &format!("hanging-{number}"), &checks).0,
            201
        );
    }
    let check = json!({"tcp": agent.http.to_string(), "interval": "1h"});
    assert_eq!(register(&agent, "healthy", &[check]).0, 201);
    agent.wait_for_status("/v1/agent/health/service/id/healthy", 200);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn hanging_commands_are_limited() {
    let dir = support::Dir::new();
    let check = |number| {
        let options = "command = ['sleep', '30']\ninterval = '100ms'\ntimeout = '1h'";
        format!("[[check]]\nname = 'c{number}'\n{options}\n")
    };
    let config = dir.write("n1.toml", &(0..100).map(check).collect::<String>());
    let mut agent = start_with_1024_files(&["--config", &config]);
    let parent = agent.pid().to_string();
    let children = || {
        let processes = fs::read_dir("/proc").unwrap().flatten();
        let stats = processes.filter_map(|it| fs::read_to_string(it.path().join("stat")).ok());
        // The name is followed by the state and the parent.
        let is_running_child = |stat: &String| {
            let mut fields = stat.rsplit(") ").next().unwrap_or_default().split(' ');
            fields.next() != Some("Z") && fields.next() == Some(&parent)
        };
        stats.filter(is_running_child).count()
    };
    poll("running commands", || (children() >= 8).then_some(()));
    for _ in 0..20 {
        // Sixteen may run, and as many may have been killed but not yet ended.
        assert!(children() <= 32);
        thread::sleep(Duration::from_millis(100));
    }
    agent.signal(rustix::process::Signal::TERM);
    assert!(agent.wait_for_end().success());
}

#[test]
fn oversized_definitions_are_refused() {
    let agent = Agent::start("n1", &[]);
    register_oversized_check(&agent);
    let (status, body) = register(&agent, "many", &vec![json!({}); 150_000]);
    assert!(
        status == 413 && body.contains("150000 health checks"),
        "{body}"
    );
    assert_eq!(agent.json("/v1/self/checks"), json!([]));
}
