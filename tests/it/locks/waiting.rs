//! How `rumord lock` waits for the lock and the agent, and how long it holds on.

use std::process::Stdio;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, mpsc};
use std::thread::{self, sleep};
use std::time::{Duration, Instant};

use axum::http::{Method, StatusCode};
use rustix::process::Signal;
use serde_json::Value;
use support::locks::{Api, Wrapper};
use support::system::is_running;
use support::{BOUND, Dir, Lines, Process, binary, poll};

use super::mock::{LONG_TTL, MockAgent, SHORT_TTL};
use super::start_voters;

const HELD: &str = "waiting: lock job is held";
const HOLD: &str = "echo started; exec sleep 120";

/// A mock agent that answers successive acquisitions with these statuses.
fn answering(statuses: [StatusCode; 3]) -> MockAgent {
    let count = AtomicUsize::new(0);
    MockAgent::start(LONG_TTL, 0, move |method| match *method {
        Method::POST => statuses[count.fetch_add(1, Ordering::Relaxed)],
        _ => StatusCode::OK,
    })
}

#[test]
fn a_terminated_standby_releases_a_grant_that_was_under_way() {
    // The standby is signalled before the grant, and at different stages of the command's start.
    for delay in [None, Some(0), Some(10), Some(20), Some(40), Some(80)] {
        let (gate, opened) = mpsc::channel::<()>();
        let opened = Mutex::new(opened);
        let agent = MockAgent::start(LONG_TTL, 0, move |_| {
            let _ = opened.lock().unwrap().recv_timeout(BOUND);
            StatusCode::OK
        });
        let mut standby = Wrapper::start(&agent.http, &["job"], HOLD);
        agent.await_request(&Method::POST);
        if let Some(delay) = delay {
            drop(gate);
            sleep(Duration::from_millis(delay));
            standby.signal(Signal::TERM);
        } else {
            standby.signal(Signal::TERM);
            drop(gate);
        }
        assert_eq!(standby.exit_code(), Some(143), "{delay:?}");
        agent.assert_released();
    }
}

/// The voters keep a place in the queue for a holder id whose requests wait.
#[test]
fn a_waiter_keeps_its_place_in_the_queue() {
    let agent = answering([StatusCode::CONFLICT, StatusCode::CONFLICT, StatusCode::OK]);
    let mut waiter = Wrapper::start(&agent.http, &["job"], "exit 7");
    assert_eq!(waiter.exit_code(), Some(7));

    let claims = agent.received(&Method::POST);
    assert_eq!(claims.len(), 3);
    for claim in &claims {
        assert!(
            claim.query.starts_with("wait=") && claim.body == claims[0].body,
            "{claims:?}"
        );
    }
}

#[test]
fn a_minimum_hold_outlasts_the_command() {
    let agent = MockAgent::granting(SHORT_TTL);
    let flags = ["job", "--min-hold", "1h"];
    let mut holder = Wrapper::start(&agent.http, &flags, "echo $PPID; exit 7");
    let guard = holder.pids()[0];
    poll("the guard's exit", || (!is_running(&guard)).then_some(()));
    assert!(agent.received(&Method::DELETE).is_empty());
    agent.await_request(&Method::PUT);
    holder.signal(Signal::TERM);
    assert_eq!(holder.exit_code(), Some(7));
    agent.assert_released();

    let (agent, began) = (MockAgent::granting(LONG_TTL), Instant::now());
    let mut brief = Wrapper::start(&agent.http, &["job", "--min-hold", "1s"], "true");
    assert_eq!(brief.exit_code(), Some(0));
    assert!(began.elapsed() >= Duration::from_secs(1));
    agent.assert_released();
}

#[test]
fn conflicts_have_their_own_exit_code() {
    let agent = MockAgent::start(LONG_TTL, 0, |_| StatusCode::CONFLICT);
    for (code, is_silent) in [("9", false), ("0", true)] {
        let flags = ["--wait", "0s", "--conflict-exit-code", code, "--", "false"];
        let words = [&["lock", "job", "--http", &agent.http], &flags[..]].concat();
        let output = binary::run(&words, &[]);
        assert_eq!(output.status.code(), code.parse().ok(), "{output:?}");
        assert_eq!(output.stderr.is_empty(), is_silent, "{output:?}");
    }
}

#[test]
fn a_rotated_token_is_read_again_and_a_refused_one_is_named() {
    let (_slot, cluster, agents) = start_voters();
    let write = |file: &str, letter: &str| {
        let line = format!("job:{}\n", letter.repeat(32));
        cluster.dir.secret(file, &line)
    };
    let (accepted, own, stale) = (write("all", "a"), write("own", "a"), write("stale", "a"));
    let flags = ["--join", &agents[0].gossip, "--http-token-file", &accepted];
    let agent = cluster.launch(3, &flags);
    let start = |name: &str, ttl: &str, file: &str, script: &str| {
        let flags = [name, "--ttl", ttl, "--token-file", file];
        Wrapper::start(&agent.http, &flags, script)
    };
    let mut holder = start("job", "40s", &own, "echo started; read _; exit 7");
    holder.line();
    let mut standby = start("job", "5m", &own, "exit 8");
    standby.await_message(HELD);
    let mut forgotten = start("other", "10s", &stale, HOLD);
    forgotten.line();

    write("all", "b");
    agent.signal(Signal::HUP);
    standby.await_message("invalid token");
    let api = Api::new(&agents[0].http);
    let revision = || api.get("/v1/locks/job")["revision"].as_u64();
    let before = revision();
    write("own", "b");
    let message = forgotten.await_message("the command was stopped");
    assert!(message.contains("invalid token"), "{message}");
    assert_eq!(forgotten.exit_code(), Some(69));
    poll("a renewal", || (revision() > before).then_some(()));
    holder.write_line("");
    assert_eq!(
        [holder.exit_code(), standby.exit_code()],
        [Some(7), Some(8)]
    );
}

#[test]
fn a_waiting_request_ends_when_its_token_is_revoked() {
    let (_slot, cluster, agents) = start_voters();
    let tokens = cluster.dir.secret("tokens", "job:first-token\n");
    let flags = ["--join", &agents[0].gossip, "--http-token-file", &tokens];
    let agent = cluster.launch(3, &flags);
    let mut holder = Wrapper::start(
        &agents[2].http,
        &["job", "--ttl", "5m"],
        "echo started; read _",
    );
    holder.line();
    let claim = |wait: &str| {
        let headers = [support::http::JSON, ("Authorization", "Bearer first-token")];
        let (path, body) = (
            format!("/v1/locks/job?wait={wait}"),
            r#"{"holder": "the-waiter-000001"}"#,
        );
        agent
            .client()
            .send("POST", &path, &headers, Some(body))
            .map(|it| it.status)
    };
    poll("the group", || claim("0s").filter(|&it| it == 409));
    thread::scope(|scope| {
        let waiter = scope.spawn(|| poll("an outcome", || claim("10m").filter(|&it| it != 503)));
        poll("a shorter wait", || claim("500ms").filter(|&it| it == 409));
        cluster.dir.secret("tokens", "job:second-token\n");
        agent.signal(Signal::HUP);
        assert_eq!(waiter.join().unwrap(), 401);
    });
    holder.write_line("");
    assert_eq!(holder.exit_code(), Some(0));
    assert_eq!(Api::new(&agent.http).get("/v1/locks/job"), Value::Null);
}

#[test]
fn only_a_signal_that_ends_the_command_cancels_the_minimum_hold() {
    let agent = MockAgent::granting(LONG_TTL);
    let http = &agent.http;
    let script = "trap 'exit 7' USR1; trap 'echo got' HUP; echo started; \
                  while :; do sleep 0.05; done";
    let began = Instant::now();
    let mut survivor = Wrapper::start(http, &["job", "--min-hold", "3s"], script);
    survivor.line();
    survivor.signal(Signal::HUP);
    assert_eq!(survivor.line(), "got");
    survivor.signal(Signal::USR1);
    assert_eq!(survivor.exit_code(), Some(7));
    assert!(began.elapsed() >= Duration::from_secs(3));

    for (signal, code) in [(Signal::HUP, 129), (Signal::TERM, 143)] {
        let mut ended = Wrapper::start(http, &["job", "--min-hold", "1h"], HOLD);
        ended.line();
        ended.signal(signal);
        assert_eq!(ended.exit_code(), Some(code));
    }
}

#[test]
fn a_late_grant_that_cannot_be_renewed_is_released_when_the_wait_ends() {
    let agent = MockAgent::start(Duration::from_secs(5), 0, |method| {
        if method == Method::PUT {
            return StatusCode::SERVICE_UNAVAILABLE;
        }
        // Later than both the end of the wait and the time to renew.
        sleep(Duration::from_millis(1100));
        StatusCode::OK
    });
    let mut waiter = Wrapper::start(&agent.http, &["job", "--wait", "1s"], "true");
    assert_eq!(waiter.exit_code(), Some(75));
    agent.assert_released();
}

#[test]
fn only_an_unknown_outcome_is_repeated_after_the_wait_has_ended() {
    let (granted, held) = (StatusCode::OK, StatusCode::CONFLICT);
    let unknown = StatusCode::SERVICE_UNAVAILABLE;
    for (statuses, code, requests) in [
        ([unknown, granted, granted], 7, 2),
        ([unknown, held, granted], 9, 2),
        ([unknown, unknown, granted], 75, 2),
        ([held, granted, granted], 9, 1),
    ] {
        let agent = answering(statuses);
        let flags = ["job", "--wait", "0s", "-E", "9"];
        let mut wrapper = Wrapper::start(&agent.http, &flags, "exit 7");
        assert_eq!(wrapper.exit_code(), Some(code), "{statuses:?}");
        let claims = agent.received(&Method::POST);
        assert_eq!(claims.len(), requests, "{statuses:?}");
        assert!(
            claims.iter().all(|it| it.body == claims[0].body),
            "{claims:?}"
        );
    }
}

#[test]
fn an_unanswered_first_request_is_repeated_once_without_a_wait() {
    for (unanswered, code) in [(1, 0), (2, 75)] {
        let agent = MockAgent::start(LONG_TTL, unanswered, |_| StatusCode::OK);
        let output = binary::run(&["lock", "job", "--http", &agent.http, "--", "true"], &[]);
        assert_eq!(output.status.code(), Some(code), "{output:?}");
    }
}

#[test]
fn a_holder_follows_its_settings_to_a_new_address() {
    let [old, new] = [SHORT_TTL, LONG_TTL].map(MockAgent::granting);
    let dir = Dir::new();
    let point_to =
        |agent: &MockAgent| dir.write("rumord.toml", &format!("http = '{}'", agent.http));
    let mut command = binary::command();
    command.args(["lock", "job", "--config", &point_to(&old)]);
    command.args(["--", "sh", "-c", "echo started; read _; exit 7"]);
    let mut holder = Process::spawn(command.stdin(Stdio::piped()).stdout(Stdio::piped()));
    Lines::of(&mut holder.stdout).wait_for("the command", |line| line.contains("started"));

    point_to(&new);
    drop(old);
    // The command outlasts the last lease from the old address.
    sleep(SHORT_TTL * 9 / 10);
    drop(holder.stdin.take());
    assert_eq!(holder.wait_for_end().code(), Some(7));
    new.assert_released();
}
