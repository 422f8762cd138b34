//! `rumord lock` with agents that have no queue of waiters.

use rustix::process::Signal;
use support::Cluster;
use support::locks::{Api, Wrapper, voters};

use super::Release;

#[test]
#[ignore = "needs released binaries"]
fn commands_take_turns_through_released_agents() {
    // Locks began with 0.2.0.
    let program = Release::V0_2
        .selected()
        .unwrap_or_else(|| Release::LATEST.program());
    let agents: [_; 3] = Cluster::new(&[]).program(&program).voters(3).start();
    voters(&agents[0], &["init", "n1", "n2", "n3"]);
    let http = &agents[0].http;
    let start = || Wrapper::start(http, &["job"], "echo $RUMORD_LOCK_TOKEN; read _; exit 7");
    let mut first = start();
    let token = first.line();
    let [mut second, mut cancelled] = [start(), start()];
    second.await_message("waiting: lock job is held");
    cancelled.await_message("waiting: lock job is held");
    cancelled.signal(Signal::TERM);
    assert_eq!(cancelled.exit_code(), Some(143));
    first.write_line("");
    assert!(second.line() > token);
    second.write_line("");
    assert_eq!([first.exit_code(), second.exit_code()], [Some(7); 2]);
    assert!(Api::new(http).get("/v1/locks/job").is_null());
}
