//! Whole clusters that stop, and start again on their data directories.

use rustix::process::Signal;
use support::problems::lasting;
use support::{Agent, Cluster, all_alive, count};

use crate::cluster::storage::store::await_saved_peers;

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
