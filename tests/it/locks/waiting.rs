//! How `rumord lock` waits for the lock and the agent, and how long it holds on.

use std::process::Stdio;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use axum::http::{StatusCode, Uri};
use axum::routing::{MethodRouter, post};
use rustix::process::Signal;
use serde_json::{Value, json};
use support::locks::{Api, Wrapper};
use support::{Agent, Lines, Process, binary, poll};

use super::start_group;

const HELD: &str = "waiting: lock job is held";
const HOLD: &str = "echo started; exec sleep 120";

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_terminated_standby_releases_a_grant_that_was_under_way() {
    let (_, agents) = start_group();
    let (http, flags) = (&agents[3].http, ["job", "--ttl", "5m"]);
    // The standby is signalled at different stages of the handover.
    for delay in [0, 50, 100, 110, 120, 130, 140, 160] {
        let mut holder = Wrapper::start(http, &flags, HOLD);
        holder.line();
        let mut standby = Wrapper::start(http, &flags, HOLD);
        standby.await_message(HELD);
        holder.signal(Signal::TERM);
        std::thread::sleep(Duration::from_millis(delay));
        standby.signal(Signal::TERM);
        assert_eq!([holder.exit_code(), standby.exit_code()], [Some(143); 2]);
        assert_eq!(Api::new(http).get("/v1/locks/job"), Value::Null, "{delay}");
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn waiters_run_in_order_of_arrival() {
    let (_, agents) = start_group();
    let script = "echo $RUMORD_LOCK_TOKEN; read _";
    let mut holder = Wrapper::start(&agents[3].http, &["job"], script);
    holder.line();
    let mut waiters = agents.each_ref().map(|agent| {
        let mut waiter = Wrapper::start(&agent.http, &["job"], script);
        waiter.await_message(HELD);
        waiter.write_line("");
        waiter
    });
    holder.write_line("");
    let tokens = waiters.each_mut().map(Wrapper::line);
    assert!(tokens.is_sorted(), "{tokens:?}");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn an_explicit_wait_covers_an_absent_agent() {
    let (cluster, mut agents) = start_group();
    let http = agents[3].http.clone();
    agents[3].kill();
    for flags in [&[][..], &["--wait", "300ms", "-E", "9"]] {
        let words = [&["lock", "job", "--http", &http], flags, &["--", "true"]].concat();
        let output = binary::run(&words, &[]);
        assert_eq!(output.status.code(), Some(75), "{output:?}");
        assert!(String::from_utf8_lossy(&output.stderr).contains("cannot reach an agent"));
    }
    let mut wrapper = Wrapper::start(&http, &["job", "--wait", "2m"], "exit 7");
    wrapper.await_message("waiting: cannot reach an agent");
    cluster.restart(&mut agents, 3);
    assert_eq!(wrapper.exit_code(), Some(7));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_minimum_hold_outlasts_the_command_and_conflicts_have_their_own_code() {
    let (_, agents) = start_group();
    let (http, api) = (&agents[3].http, Api::new(&agents[3].http));
    let flags = ["job", "--ttl", "8s", "--min-hold", "1h"];
    let mut holder = Wrapper::start(http, &flags, "echo started; exit 7");
    holder.line();
    poll("a renewal", || {
        let lock = api.get("/v1/locks/job");
        (lock["revision"] != lock["token"]).then_some(())
    });
    for (code, is_silent) in [("9", false), ("0", true)] {
        let flags = ["--wait", "0s", "--conflict-exit-code", code, "--", "false"];
        let output = binary::run(
            &[&["lock", "job", "--http", http], &flags[..]].concat(),
            &[],
        );
        assert_eq!(output.status.code(), code.parse().ok(), "{output:?}");
        assert_eq!(output.stderr.is_empty(), is_silent, "{output:?}");
    }
    holder.signal(Signal::TERM);
    assert_eq!(holder.exit_code(), Some(7));
    assert_eq!(api.get("/v1/locks/job"), Value::Null);

    let began = Instant::now();
    let mut brief = Wrapper::start(http, &["job", "--min-hold", "1s"], "true");
    assert_eq!(brief.exit_code(), Some(0));
    assert!(began.elapsed() >= Duration::from_secs(1));
    assert_eq!(api.get("/v1/locks/job"), Value::Null);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_rotated_token_is_read_again_and_a_refused_one_is_named() {
    let (cluster, agents) = start_group();
    let write = |file: &str, letter: &str| {
        let line = format!("job:{}\n", letter.repeat(32));
        cluster.dir.secret(file, &line)
    };
    let (accepted, own, stale) = (write("all", "a"), write("own", "a"), write("stale", "a"));
    let flags = ["--join", &agents[0].gossip, "--http-token-file", &accepted];
    let agent: Agent = cluster.launch(4, &flags);
    let start = |name: &str, file: &str, script: &str| {
        let flags = [name, "--ttl", "8s", "--token-file", file];
        Wrapper::start(&agent.http, &flags, script)
    };
    let mut holder = start("job", &own, "echo started; read _; exit 7");
    let mut forgotten = start("other", &stale, HOLD);
    holder.line();
    forgotten.line();
    let mut standby = start("job", &own, "exit 8");
    standby.await_message(HELD);

    write("all", "b");
    agent.signal(Signal::HUP);
    standby.await_message("invalid token");
    write("own", "b");
    let message = forgotten.await_message("the command was stopped");
    assert!(message.contains("invalid token"), "{message}");
    assert_eq!(forgotten.exit_code(), Some(69));
    poll("the old lease to expire", || {
        let lock = Api::new(&agents[3].http).get("/v1/locks/other");
        lock.is_null().then_some(())
    });
    holder.write_line("");
    assert_eq!(
        [holder.exit_code(), standby.exit_code()],
        [Some(7), Some(8)]
    );
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_waiting_request_ends_when_its_token_is_revoked() {
    let (cluster, agents) = start_group();
    let tokens = cluster.dir.secret("tokens", "job:first-token\n");
    let flags = ["--join", &agents[0].gossip, "--http-token-file", &tokens];
    let agent = cluster.launch(4, &flags);
    let mut holder = Wrapper::start(&agents[3].http, &["job"], "echo started; read _");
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
    std::thread::scope(|scope| {
        let waiter = scope.spawn(|| claim("10m"));
        assert_eq!(claim("500ms"), Some(409));
        cluster.dir.secret("tokens", "job:second-token\n");
        agent.signal(Signal::HUP);
        assert_eq!(waiter.join().unwrap(), Some(401));
    });
    holder.write_line("");
    assert_eq!(holder.exit_code(), Some(0));
    assert_eq!(Api::new(&agent.http).get("/v1/locks/job"), Value::Null);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn only_a_signal_that_ends_the_command_cancels_the_minimum_hold() {
    let (_, agents) = start_group();
    let http = &agents[3].http;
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

/// Starts a mock agent that serves the lock `job`, and returns its address. The first `unanswered`
/// connections are closed when their request arrives.
async fn serve_job(methods: MethodRouter, unanswered: usize) -> String {
    let agent = axum::Router::new().route("/v1/locks/job", methods);
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let http = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        for _ in 0..unanswered {
            listener.accept().await?.0.readable().await?;
        }
        axum::serve(listener, agent).await
    });
    http
}

fn grant_of_job(ttl_ms: u64) -> String {
    let lock = json!({
        "name": "job", "token": 41, "revision": 41, "ttl_ms": ttl_ms, "value": "", "member": "n1",
    });
    lock.to_string()
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn a_late_grant_that_cannot_be_renewed_is_released_when_the_wait_ends() {
    let (sender, releases) = std::sync::mpsc::channel();
    let grant = || async {
        // Later than both the end of the wait and the time to renew.
        tokio::time::sleep(Duration::from_millis(1100)).await;
        grant_of_job(5000)
    };
    let release = move |uri: Uri| {
        sender.send(uri.to_string()).unwrap();
        async { StatusCode::NO_CONTENT }
    };
    let methods = post(grant)
        .put(|| async { StatusCode::SERVICE_UNAVAILABLE })
        .delete(release);
    let http = serve_job(methods, 0).await;

    let mut waiter = Wrapper::start(&http, &["job", "--wait", "1s"], "true");
    assert_eq!(waiter.exit_code(), Some(75));
    let released = releases.try_recv().expect("a release");
    assert!(released.ends_with("&token=41"), "{released}");
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn only_an_unknown_outcome_is_repeated_after_the_wait_has_ended() {
    let (granted, held) = (StatusCode::OK, StatusCode::CONFLICT);
    let unknown = StatusCode::SERVICE_UNAVAILABLE;
    for (statuses, code, requests) in [
        ([unknown, granted, granted], 7, 2),
        ([unknown, held, granted], 9, 2),
        ([unknown, unknown, granted], 75, 2),
        ([held, granted, granted], 9, 1),
    ] {
        let claims = Arc::new(Mutex::new(Vec::new()));
        let received = Arc::clone(&claims);
        let answer = move |claim: String| {
            let mut received = received.lock().unwrap();
            let status = statuses[received.len()];
            received.push(claim);
            async move { (status, grant_of_job(60_000)) }
        };
        let methods = post(answer)
            .put(|| async { grant_of_job(60_000) })
            .delete(|| async { StatusCode::NO_CONTENT });
        let http = serve_job(methods, 0).await;

        let mut wrapper = Wrapper::start(&http, &["job", "--wait", "0s", "-E", "9"], "exit 7");
        assert_eq!(wrapper.exit_code(), Some(code), "{statuses:?}");
        let claims = claims.lock().unwrap().clone();
        assert_eq!(claims, vec![claims[0].clone(); requests], "{statuses:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn an_unanswered_first_request_is_repeated_once_without_a_wait() {
    for (unanswered, code) in [(1, 0), (2, 75)] {
        let methods = post(|| async { grant_of_job(60_000) })
            .put(|| async { grant_of_job(60_000) })
            .delete(|| async { StatusCode::NO_CONTENT });
        let http = serve_job(methods, unanswered).await;
        let output = binary::run(&["lock", "job", "--http", &http, "--", "true"], &[]);
        assert_eq!(output.status.code(), Some(code), "{output:?}");
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_holder_follows_its_settings_to_a_new_address() {
    let (cluster, mut agents) = start_group();
    let point_to = |agent: &Agent| {
        cluster
            .dir
            .write("rumord.toml", &format!("http = '{}'", agent.http))
    };
    let mut command = binary::command();
    command.args([
        "lock",
        "job",
        "--wait",
        "2m",
        "--config",
        &point_to(&agents[3]),
    ]);
    // The command outlasts its first lease.
    command.args([
        "--ttl",
        "15s",
        "--",
        "sh",
        "-c",
        "echo started; sleep 16; exit 7",
    ]);
    let mut holder = Process::spawn(command.stdout(Stdio::piped()));
    Lines::of(&mut holder.stdout).wait_for("the command", |line| line.contains("started"));

    point_to(&agents[0]);
    agents[3].kill();
    assert_eq!(holder.wait_for_end().code(), Some(7));
}
