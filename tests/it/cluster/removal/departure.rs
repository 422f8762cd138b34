//! The state of an agent while it departs, and when it starts again.

use rustix::process::Signal;
use support::problems::await_problem;
use support::tools::clean;
use support::{Agent, Cluster, all_alive, member, poll};

use crate::cluster::NO_DEATHS;
use crate::cluster::diagnostics::logging::start_logging_to;

/// The number of healthy instances of `service`, if the agent answers without an error.
fn healthy(agent: &Agent, service: &str) -> Option<usize> {
    let answer = agent.get(&format!("/v1/health/service/{service}?passing"))?;
    answer.json().as_array().map(Vec::len)
}

fn await_healthy(agent: &Agent, service: &str, count: usize) {
    poll(&format!("{count} instances of {service}"), || {
        (healthy(agent, service) == Some(count)).then_some(())
    });
}

#[test]
fn a_handover_withdraws_only_a_leaver_and_loses_no_registration() {
    let patient = ["--leave-timeout", "5m", NO_DEATHS];
    let cluster = Cluster::new(&patient).persistent();
    let mut agents: [_; 3] = cluster.start();
    clean(&agents[0].command_line("service add web --port 80 --persist"));
    clean(&agents[1].command_line("service add db --port 5432"));
    await_healthy(&agents[1], "web", 1);
    for (signal, offered) in [(Signal::TERM, 0), (Signal::USR2, 1)] {
        let [departing, peer, silent] = &mut agents;
        await_healthy(departing, "db", 1);
        silent.signal(Signal::STOP);
        clean(&departing.command_line("event deploy"));
        departing.signal(signal);
        departing.wait_for_status("/readyz", 503);
        assert_eq!(healthy(departing, "web"), Some(1));
        await_healthy(peer, "web", offered);
        silent.signal(Signal::CONT);
        let client = departing.client();
        poll("the exit", || match client.get("/v1/health/service/db") {
            Some(answer) if answer.status == 200 => None,
            Some(error) => panic!("{error:?}"),
            None => Some(()),
        });
        assert!(departing.wait_for_end().success());
        cluster.restart(&mut agents, 0);
        agents.iter().for_each(|it| await_healthy(it, "web", 1));
    }
}

#[test]
fn lists_of_all_services_wait_for_the_slowest_restart() {
    let cluster = Cluster::new(&[NO_DEATHS]).persistent();
    let mut agents: [_; 3] = cluster.start();
    clean(&agents[0].command_line("service add web --port 80 --persist"));
    for agent in &mut agents {
        agent.signal(Signal::USR2);
        agent.wait_for_end();
    }
    (0..2).for_each(|index| cluster.restart(&mut agents, index));
    await_healthy(&agents[1], "web", 1);
    agents[1].wait_for_status("/v1/sd/prometheus?service=web", 200);
    let lists = ["/v1/sd/prometheus", "/v1/catalog/services"];
    for path in lists {
        assert_eq!(agents[1].get(path).unwrap().status, 503, "{path}");
    }
    cluster.restart(&mut agents, 2);
    for path in lists {
        agents[1].wait_for_status(path, 200);
    }
}

#[test]
fn a_joint_restart_reports_a_dead_host_but_not_one_in_maintenance() {
    let cluster = Cluster::new(&[]).persistent();
    let mut agents: [_; 5] = cluster.start();
    clean(&agents[3].command_line("maintenance on --for 1h"));
    agents[3..].iter_mut().for_each(Agent::kill);
    poll("the suspicion", || {
        let members = agents[0].json("/v1/members");
        (member(&members, "n4")["status"] == "suspect").then_some(())
    });

    for agent in &mut agents[..3] {
        agent.signal(Signal::USR2);
        agent.wait_for_end();
    }
    (0..3).for_each(|index| cluster.restart(&mut agents[..3], index));
    all_alive(&agents[..3]);

    await_problem(&agents[0], "member-dead", "n5");
    let problems = agents[0].json("/v1/problems").to_string();
    assert!(!problems.contains("n4"), "{problems}");
    assert!(member(&agents[0].json("/v1/members"), "n4")["maintenance"].is_object());
}

#[test]
fn a_host_that_follows_a_replaced_seed_logs_the_way_back() {
    let cluster = Cluster::new(&[]).persistent();
    let [mut old_seed, mut host, peer] = cluster.start();
    old_seed.kill();
    host.signal(Signal::TERM);
    host.wait_for_end();
    let new_seed = cluster.launch(3, &[]);
    let (log, data) = (cluster.dir.path("log"), cluster.dir.path("n2"));
    let host = start_logging_to(&log, &["--data-dir", &data, "--join", &new_seed.gossip]);
    all_alive([&new_seed, &host]);
    assert!(member(&host.json("/v1/members"), "n3").is_null());

    let warning = poll("the warning", || {
        let text = std::fs::read_to_string(&log).ok()?;
        text.lines()
            .find(|it| it.contains("former peers"))
            .map(String::from)
    });
    assert!(
        warning.contains("WARN") && warning.contains("n3"),
        "{warning}"
    );
    let command = warning.split('`').nth(1).expect("a command");
    clean(&host.command_line(command.trim_start_matches("rumord ")));
    all_alive([&new_seed, &host, &peer]);
}

#[test]
fn an_agent_that_stops_without_leaving_hands_over_its_events_and_is_listed_as_dead() {
    let flags = ["--leave-on-sigterm", "off", "--leave-timeout", "30s"];
    let [mut stopping, peer, mut leaver] = Cluster::new(&flags).persistent().start();

    // The event is too large for a datagram, so the paused peer must fetch it from its origin.
    peer.signal(Signal::STOP);
    clean(&stopping.command(&["event", "deploy", &"x".repeat(5000)]));
    stopping.signal(Signal::TERM);
    stopping.wait_for_status("/readyz", 503);
    peer.signal(Signal::CONT);
    assert!(stopping.wait_for_end().success());
    assert_eq!(support::event_log::user_events(&peer).len(), 1);
    peer.wait_for("the death", |table| member(table, "n1")["status"] == "dead");

    clean(&leaver.command_line("leave"));
    assert!(leaver.wait_for_end().success());
    peer.wait_for("the leave", |table| member(table, "n3")["status"] == "left");
}
