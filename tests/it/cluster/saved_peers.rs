//! Whole clusters that stop, and start again on their data directories.

use rustix::process::Signal;
use support::problems::lasting;
use support::{Agent, Cluster, NOBODY, Release, all_alive, count, poll};

use super::store::await_saved_peers;

fn running(cluster: &Cluster) -> [Agent; 3] {
    let agents = cluster.start();
    for agent in &agents {
        await_saved_peers(agent, &cluster.dir, 2);
    }
    agents
}

/// Each agent finds its SIGTERM pending when it continues.
fn stop_at_once(agents: &mut [Agent]) {
    for signal in [Signal::STOP, Signal::TERM, Signal::CONT] {
        agents.iter().for_each(|agent| agent.signal(signal));
    }
    for agent in agents {
        agent.wait_for_end();
    }
}

#[track_caller]
fn assert_whole_without_deaths(agents: &[Agent]) {
    all_alive(agents);
    for agent in agents {
        agent.wait_for_status("/v1/ring/key", 200);
        agent.wait_for("no dead member", |table| count(table, "dead") == 0);
        let problems = lasting(agent);
        assert!(problems.is_empty(), "{problems:?}");
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn agents_that_return_under_new_names_leave_no_former_names() {
    let cluster = Cluster::new(&[]).persistent();
    let mut agents = running(&cluster);
    let seed = agents[0].gossip.clone();

    for round in ["a", "b"] {
        // The first to stop saves both peers.
        for agent in agents.iter_mut().rev() {
            agent.signal(Signal::TERM);
            agent.wait_for_end();
        }

        agents = [1, 2, 3].map(|number| {
            let data = cluster.dir.path(&format!("n{number}"));
            let role = if number == 1 { "--bind" } else { "--join" };
            Agent::start(
                &format!("{round}{number}"),
                &["--data-dir", &data, role, &seed],
            )
        });
        assert_whole_without_deaths(&agents);
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn agents_that_stopped_at_once_meet_without_their_seed() {
    for _ in 0..4 {
        let cluster = Cluster::new(&[]).encrypted().persistent();
        let mut agents = running(&cluster);
        stop_at_once(&mut agents);

        let seed = &agents[0].gossip;
        let restart = |index: usize| {
            cluster.launch(index, &["--bind", &agents[index].gossip, "--join", seed])
        };
        all_alive(&[restart(1), restart(2)]);
    }
}

#[test]
#[ignore = "needs released binaries"]
fn a_released_agent_at_the_address_of_a_peer_that_left_stays_apart() {
    let released = Release::LATEST.program();
    let cluster = Cluster::new(&[]).persistent();
    let agents = poll("a stop in which n2 sees n3 leave", || {
        let mut agents = running(&cluster);
        stop_at_once(&mut agents);

        let database = rusqlite::Connection::open(cluster.dir.path("n2/rumord.db")).unwrap();
        let query = "select count(*) from last_run_peer where peer like 'n3 %'";
        let saved: i64 = database.query_row(query, [], |row| row.get(0)).unwrap();
        (saved == 1).then_some(agents)
    });

    // The host has been rolled back and moved, and its new seed is not running yet.
    let flags = ["--bind", &agents[2].gossip, "--join", NOBODY];
    let moved = cluster.launch_program(&released, 2, &flags);
    let returned = cluster.launch(1, &["--join", &agents[0].gossip]);

    poll("two announcements", || {
        (moved.metric("rumord_", &["reason=\"unknown-type\""]) >= 2.0).then_some(())
    });
    for agent in [&moved, &returned] {
        assert_eq!(count(&agent.json("/v1/members"), "alive"), 1);
    }
}
