//! Nearby lookups from the command line, and DNS forwarding between separate clusters.

use std::fs;

use rustix::process::Signal;
use support::recipes::{blocks, relocate};
use support::tools::{clean, failed, repository, require, run};
use support::{Agent, Cluster, Dir, all_alive, member, poll};

use super::programs::{Program, free};

#[track_caller]
fn await_members(agent: &Agent, flags: &str, expected: &[&str]) {
    poll(flags, || {
        let output = agent.command_line(&format!("service list {flags}"));
        let text = String::from_utf8_lossy(&output.stdout);
        let members = text
            .lines()
            .skip(1)
            .filter_map(|it| it.split_whitespace().nth(2));
        (Vec::from_iter(members) == expected).then_some(())
    });
}

#[test]
fn a_remote_instance_is_preferred_to_a_suspect_unless_suspects_are_kept() {
    let cluster = Cluster::new(&["--pause-tolerance", "5m"]);
    let n1 = cluster.launch(0, &["--tag", "zone=a"]);
    let [keeping, local, remote] = [
        (1, ["--tag", "zone=a", "--keep-suspects", "on"]),
        (2, ["--tag", "zone=a", "--service", "web=80"]),
        (3, ["--tag", "zone=b", "--service", "web=80"]),
    ]
    .map(|(index, flags)| cluster.launch(index, &[&flags[..], &["--join", &n1.gossip]].concat()));
    all_alive([&n1, &keeping, &local, &remote]);
    await_members(&n1, "web --nearby=2", &["n3", "n4"]);
    await_members(&n1, "--nearby web", &["n3"]);

    local.signal(Signal::STOP);
    for agent in [&n1, &keeping] {
        agent.wait_for("the suspicion", |it| {
            member(it, "n3")["status"] == "suspect"
        });
    }
    await_members(&n1, "--nearby", &["n4"]);
    await_members(&keeping, "--nearby", &["n3"]);
}

#[test]
fn the_command_explains_an_empty_list_and_refuses_a_bad_count() {
    let agent = Agent::start("n1", &[]);
    agent.wait_for_status("/v1/services?passing", 200);
    let output = agent.command_line("service list web --nearby");
    assert!(String::from_utf8_lossy(&output.stderr).contains("no healthy instance of web"));
    let error = failed(&agent.command_line("service list --nearby=few"), 2);
    assert!(error.contains("--nearby"), "{error}");
}

/// Both clusters have a member n1, so a target without the cluster would lead to the wrong host.
#[test]
#[ignore = "needs dnsmasq and dig"]
fn the_manuals_resolver_finds_the_instances_of_another_cluster() {
    let program = require("dnsmasq");
    require("dig");
    let files = Dir::new();
    let [dc1, dc2] = ["dc1", "dc2"].map(|cluster| {
        let recipe = relocate(&blocks("sites", "toml")[1], "10.2.0.1:8600", "127.0.0.1:0");
        let file = files.write(cluster, &relocate(&recipe, "dc2", cluster));
        Agent::start("n1", &["--config", &file, "--service", "web=80"])
    });
    assert_ne!(ip(&dc1.gossip), ip(&dc2.gossip));

    // The second agent of dc2 is down.
    let mut servers = [dc1.dns.clone(), dc2.dns.clone(), free()].into_iter();
    let manual = fs::read_to_string(repository("docs/recipes/sites.md")).unwrap();
    let mut settings = String::new();
    for line in manual.lines().filter(|it| it.starts_with("server=/")) {
        let (domain, _) = line.rsplit_once('/').unwrap();
        settings += &format!("{domain}/{}\n", servers.next().unwrap().replace(':', "#"));
    }
    let (dir, address) = (Dir::new(), free());
    let (host, port) = address.split_once(':').unwrap();
    settings +=
        &format!("no-resolv\nno-hosts\nbind-interfaces\nlisten-address={host}\nport={port}\n");
    let file = format!("--conf-file={}", dir.write("dnsmasq.conf", &settings));
    let mut resolver = Program::start(&program, &["--no-daemon".into(), file], &dir);
    let mut ask = |name: &str, kind| {
        poll(name, || {
            resolver.must_run();
            let output = run(
                "dig",
                &[
                    "-r",
                    "+short",
                    "+time=1",
                    &format!("@{host}"),
                    "-p",
                    port,
                    name,
                    kind,
                ],
                "",
            );
            let text = output.status.success().then(|| clean(&output))?;
            text.lines()
                .find(|it| !it.starts_with(';'))
                .map(str::to_owned)
        })
    };
    for (name, target, agent) in [
        ("web.service.consul", "n1.node.consul.", &dc1),
        ("web.service.dc1.consul", "n1.node.dc1.consul.", &dc1),
        ("web.service.dc2.consul", "n1.node.dc2.consul.", &dc2),
    ] {
        assert_eq!(ask(name, "SRV"), format!("1 1 80 {target}"));
        assert_eq!(ask(target, "A"), ip(&agent.gossip));
        assert_eq!(ask(name, "A"), ip(&agent.gossip));
    }
}

fn ip(address: &str) -> &str {
    address.split_once(':').unwrap().0
}
