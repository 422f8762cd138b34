//! `rumord lock` with real agents.

use rustix::process::{Signal, kill_process};
use serde_json::Value;
use support::locks::{Api, Wrapper};
use support::system::is_running;
use support::tools::failed;
use support::{binary, poll};

use super::start_group;

#[test]
fn commands_take_turns_across_a_restart_and_keep_their_input_signals_and_status() {
    let (_slot, cluster, mut agents) = start_group();
    let http = agents[3].http.clone();
    let flags = ["job", "--ttl", "5m"];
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
    for flags in [&[][..], &["--wait", "300ms", "-E", "9"]] {
        let words = [&["lock", "job", "--http", &http], flags, &["--", "true"]].concat();
        assert!(failed(&binary::run(&words, &[]), 75).contains("cannot reach an agent"));
    }
    let mut patient = Wrapper::start(&http, &["other", "--ttl", "5m", "--wait", "2m"], "exit 8");
    patient.await_message("waiting: cannot reach an agent");
    cluster.restart(&mut agents, 3);
    assert_eq!(patient.exit_code(), Some(8));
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
