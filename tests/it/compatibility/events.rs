//! Events from before an upgrade, and between releases.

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
#[ignore = "needs released binaries"]
fn an_upgrade_from_0_2_replays_no_event_of_an_origin_that_left_before_a_member_joined() {
    let old = Release::V0_2.program();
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

#[test]
#[ignore = "needs released binaries"]
fn a_release_gets_the_last_events_of_a_leaving_agent_and_no_unknown_messages() {
    for old in Release::ALL.iter().filter_map(|it| it.selected()) {
        let cluster = Cluster::new(&[]).persistent();
        let mut origin = cluster.launch(0, &[]);
        let peer = cluster.launch_program(&old, 1, &["--join", &origin.gossip]);
        all_alive([&origin, &peer]);
        // The first is fetched, and the second arrives in a retry as well.
        peer.signal(Signal::STOP);
        for payload in ["x".repeat(5000), "small".into()] {
            assert!(
                origin
                    .command(&["event", "deploy", &payload])
                    .status
                    .success()
            );
        }
        poll("retries", || {
            let sent = origin.metric("rumord_messages_total", &["sent", r#""events""#]);
            (sent > 10.0).then_some(())
        });
        origin.signal(Signal::TERM);
        peer.signal(Signal::CONT);
        origin.wait_for_end();
        assert_eq!(user_events(&peer).len(), 2);
        assert_eq!(peer.metric("rumord_rejected_total", &["unknown-type"]), 0.0);
    }
}

#[test]
#[ignore = "needs released binaries"]
fn a_new_member_takes_the_events_that_a_release_supplies_without_ages() {
    for old in Release::V0_3.and_earlier().filter_map(Release::selected) {
        let cluster = Cluster::new(&[]).persistent();
        let origin = cluster.launch_program(&old, 0, &[]);
        assert!(origin.command(&["event", "deploy"]).status.success());
        let member = cluster.launch(1, &[]);
        assert!(origin.command(&["join", &member.gossip]).status.success());
        poll("the event", || user_events(&member).pop());
    }
}

#[test]
#[ignore = "needs released binaries"]
fn a_release_opens_and_extends_the_events_that_this_version_stored() {
    for old in Release::ALL.iter().filter_map(|it| it.selected()) {
        let cluster = Cluster::new(&[]).persistent();
        for (earlier, program) in [binary::path(), &old, binary::path()].iter().enumerate() {
            let mut agent = cluster.launch_program(program, 0, &[]);
            assert_eq!(user_events(&agent).len(), earlier);
            assert!(agent.command(&["event", "deploy"]).status.success());
            stop(&mut agent);
        }
    }
}
