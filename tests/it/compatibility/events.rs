//! Events from before an upgrade.

use std::fs;

use rustix::process::Signal;
use support::event_log::user_events;
use support::{Agent, Cluster, Dir, Starting, all_alive, binary, count, poll};

use super::Release;

fn stop(agent: &mut Agent) {
    agent.signal(Signal::TERM);
    agent.wait_for_end();
}

/// The old release gives a joiner no starting point for an origin that its seed does not list.
#[test]
fn an_upgrade_replays_no_event_of_an_origin_that_left_before_a_member_joined() {
    let Some(old) = Release::V0_2.program() else {
        return;
    };
    let (cluster, dir) = (Cluster::new(&[]).persistent(), Dir::new());
    let mut holder = cluster.launch_program(&old, 0, &[]);
    let mut origin = cluster.launch_program(&old, 1, &["--join", &holder.gossip]);
    all_alive([&holder, &origin]);
    assert!(origin.command(&["event", "deploy"]).status.success());
    poll("the event", || user_events(&holder).pop());
    stop(&mut origin);
    holder.wait_for("the leave", |table| count(table, "left") == 1);
    stop(&mut holder);

    let (data, log) = (dir.path("data"), dir.path("log"));
    let start = |program: &str, seed: &Agent| {
        let logged = format!(r#"exec "$@" 2> >(tee {log} >&2)"#);
        let flags = [
            "--log-level",
            "info",
            "--data-dir",
            &data,
            "--join",
            &seed.gossip,
        ];
        Starting::spawn_program(&["bash", "-c", &logged, "-", program], "late", &flags).ready()
    };
    let mut holder = cluster.launch_program(&old, 0, &[]);
    let mut late = start(&old, &holder);
    all_alive([&holder, &late]);
    stop(&mut late);
    stop(&mut holder);

    let holder = cluster.launch(0, &[]);
    let late = start(binary::path(), &holder);
    poll("the skip", || {
        fs::read_to_string(&log).ok()?.find("skipping events")
    });
    assert_eq!(user_events(&late).len(), 0);
}
