//! Announced restarts in a cluster with released agents.

use rustix::process::Signal;
use support::tools::{clean, failed};
use support::{Cluster, all_alive, binary, member, own_address, poll};

use super::Release;

#[test]
#[ignore = "needs released binaries"]
fn released_agents_acknowledge_a_restart_and_accept_the_next_generation() {
    for release in Release::ALL {
        let Some(released) = release.selected() else {
            continue;
        };
        let cluster = Cluster::new(&["--pause-tolerance", "30s"]).persistent();
        // `rumord restart` expects the agent back on the same port.
        let http = format!("{}:7481", own_address().ip());
        let old = cluster.launch_program(&released, 0, &["--http", &http]);
        let join = ["--join", &old.gossip];
        let new = cluster.launch(1, &join);
        let owner = cluster.launch(2, &[&join[..], &["--service", "web=1"]].concat());
        all_alive([&old, &new, &owner]);
        let before = owner.json("/v1/self")["generation"].as_u64();
        let answer = owner.post("/v1/restart", "{}").unwrap();
        assert_eq!(answer.json()["acknowledged"], 2, "{}", answer.body);
        for agent in [&old, &new] {
            agent.wait_for("the next generation", |table| {
                let owner = member(table, "n3");
                owner["generation"].as_u64() > before && owner["services"][0]["name"] == "web"
            });
        }
        assert_eq!(old.metric("rumord_", &["reason=\"malformed\""]), 0.0);
        let restart = old.command(&["restart"]);
        if release >= Release::V0_3 {
            assert!(clean(&restart).contains("acknowledged by 2 of 2"));
        } else {
            assert!(failed(&restart, 1).contains("too old"), "{restart:?}");
        }
    }
}

#[test]
#[ignore = "needs released binaries"]
fn an_upgrade_and_a_rollback_resume_an_announced_restart() {
    Release::V0_3.and_later().for_each(assert_restart_resumed);
}

fn assert_restart_resumed(release: Release) {
    let Some(released) = release.selected() else {
        return;
    };
    let cluster = Cluster::new(&[]).persistent().program(&released);
    let [mut seed, peer] = cluster.start();
    let transient = r#"{"port": 80, "checks": [{"ttl": "1h"}]}"#;
    assert_eq!(
        seed.put("/v1/self/services/web", transient).unwrap().status,
        201
    );
    clean(&seed.command(&["service", "report", "service:web", "passing"]));
    for program in [binary::path(), &released] {
        let before = seed.json("/v1/self")["generation"].as_u64();
        seed.signal(Signal::USR2);
        assert!(seed.wait_for_end().success());
        seed = cluster.launch_program(program, 0, &["--bind", &seed.gossip]);
        peer.wait_for("the next generation", |table| {
            member(table, "n1")["generation"].as_u64() > before
        });
        all_alive([&seed, &peer]);
        for agent in [&seed, &peer] {
            poll("the resumed instance", || {
                let catalog = agent.client().json("/v1/services?passing")?;
                (catalog["instances"][0]["member"] == "n1").then_some(())
            });
        }
    }
    assert_eq!(peer.metric("rumord_events_total", &["member-dead"]), 0.0);
}

/// These releases leave `restart.json` in place.
#[test]
#[ignore = "needs released binaries"]
fn a_run_of_an_older_release_outdates_the_state_from_a_restart() {
    for released in [Release::V0_1, Release::V0_2]
        .into_iter()
        .filter_map(Release::selected)
    {
        let cluster = Cluster::new(&[]).persistent();
        let mut agent = cluster.launch(0, &[]);
        clean(&agent.command(&["service", "add", "web", "--port", "1"]));
        agent.signal(Signal::USR2);
        agent.wait_for_end();
        cluster.launch_program(&released, 0, &[]).kill();
        let services = cluster.launch(0, &[]).json("/v1/agent/services");
        assert_eq!(services, serde_json::json!({}));
    }
}

#[test]
#[ignore = "needs released binaries"]
fn a_rollback_is_refused_while_the_settings_need_this_version() {
    for released in Release::V0_3.and_earlier().filter_map(Release::selected) {
        let cluster = Cluster::new(&[]).persistent();
        let (link, config) = (
            cluster.dir.path("link"),
            cluster.dir.write("n1.toml", "ephemeral = '1h'"),
        );
        std::os::unix::fs::symlink(binary::path(), &link).unwrap();
        let agent = cluster.launch_program(&link, 0, &["--config", &config]);
        std::fs::remove_file(&link).unwrap();
        std::os::unix::fs::symlink(released, &link).unwrap();
        assert!(failed(&agent.command(&["restart"]), 1).contains("unknown key"));
        cluster.dir.write("n1.toml", "# valid");
        assert_eq!(agent.post("/v1/restart", "{}").unwrap().status, 202);
    }
}
