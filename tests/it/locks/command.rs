//! `rumord lock` and its guard.

use rustix::process::{Signal, kill_process};
use serde_json::Value;
use support::locks::{Api, Wrapper};
use support::poll;
use support::system::is_running;

use super::start_group;

/// Ignores SIGTERM, has a child, and prints the ids of the guard and both processes.
const STUBBORN: &str = "trap '' TERM; sleep 120 & echo $PPID $$ $!; wait";

#[test]
fn commands_take_turns_and_keep_their_input_signals_and_status() {
    let (cluster, mut agents) = start_group();
    let http = agents[3].http.clone();
    let flags = ["job", "--ttl", "1m"];
    let mut first = Wrapper::start(
        &http,
        &flags,
        "echo $RUMORD_LOCK_TOKEN; read code; exit $code",
    );
    let token = first.line();
    assert_eq!(
        Wrapper::start(&http, &["job", "--wait", "0s"], "true").exit_code(),
        Some(75)
    );
    let mut waiters =
        [(); 2].map(|()| Wrapper::start(&http, &flags, "echo $RUMORD_LOCK_TOKEN; exec sleep 120"));
    for waiter in &mut waiters {
        waiter.await_message("waiting: lock job is held");
    }
    let [mut cancelled, mut second] = waiters;
    cancelled.signal(Signal::TERM);
    assert_eq!(cancelled.exit_code(), Some(143));

    agents[3].kill();
    cluster.restart(&mut agents, 3);
    assert_eq!(
        Api::new(&http).get("/v1/locks/job")["token"].as_u64(),
        token.parse().ok()
    );
    first.write_line("7");
    assert_eq!(first.exit_code(), Some(7));
    assert!(second.line() > token);
    second.signal(Signal::USR1);
    assert_eq!(second.exit_code(), Some(138));

    let mut parent = Wrapper::start(&http, &flags, "sleep 120 & echo $$ $!");
    let pids = parent.pids();
    poll("the shell's exit", || (!is_running(&pids[0])).then_some(()));
    assert_ne!(
        Api::new(&http).get("/v1/locks/job"),
        Value::Null,
        "a child is still running"
    );
    kill_process(pids[1], Signal::TERM).unwrap();
    assert_eq!(parent.exit_code(), Some(0));
    assert_eq!(Api::new(&http).get("/v1/locks/job"), Value::Null);
}

#[test]
fn no_process_outlives_a_killed_or_stopped_wrapper_or_a_killed_guard() {
    let (_, agents) = start_group();
    let http = &agents[3].http;
    let mut wrappers =
        ["a", "b", "c"].map(|name| Wrapper::start(http, &[name, "--ttl", "8s"], STUBBORN));
    let pids = wrappers.each_mut().map(Wrapper::pids);
    poll("a renewal", || {
        let lock = Api::new(http).get("/v1/locks/c");
        (lock["revision"] != lock["token"]).then_some(())
    });
    wrappers[0].signal(Signal::KILL);
    wrappers[1].signal(Signal::STOP);
    kill_process(pids[2][0], Signal::KILL).unwrap();
    poll("the end of all processes", || {
        (!pids.iter().flatten().any(is_running)).then_some(())
    });
    wrappers[1].signal(Signal::CONT);
    assert_eq!(
        wrappers.each_mut().map(Wrapper::exit_code),
        [None, Some(69), Some(69)]
    );
}
