//! An agent restarts while another program has filled its disk.

use rustix::process::Signal;
use serde_json::Value;
use support::event_log::{events, user_events};
use support::problems::{await_absence, await_problem};
use support::tools::{clean, failed};
use support::{Agent, Starting, binary, member, own_address, poll};

use super::volume::{Filesystem, Volume};
use super::{Rack, finish_sqlite, start_sqlite};

fn launch(volume: &Volume, program: &str, flags: &[&str]) -> Agent {
    let [enter, namespace] = volume.wrapper();
    let data = volume.path("n1");
    let flags = [flags, &["--data-dir", &data, "--service=web=80"]].concat();
    let agent = Starting::spawn_program(&[&enter, &namespace, program], "n1", &flags).ready();

    // An agent that has not joined refuses events too, with the same status as on a full disk.
    agent.wait_for_status("/readyz", 200);
    agent
}

/// Takes all free blocks, including those that a stopping agent has released.
fn fill(volume: &Volume) {
    volume.run(
        "touch disk/filler; sync -f disk
        for size in 1048576 4096; do
            while fallocate -o $(stat -c %s disk/filler) -l $size disk/filler 2>/dev/null; do :; done
        done
        sync -f disk
        ! head -c 64k /dev/zero 2>/dev/null >>disk/filler",
    );
}

fn post(agent: &Agent, name: &str) -> u16 {
    let body = format!(r#"{{"name": "{name}"}}"#);
    agent.post("/v1/events", &body).unwrap().status
}

fn generation(agent: &Agent) -> u64 {
    agent.json("/v1/self")["generation"].as_u64().unwrap()
}

fn last_id(agent: &Agent) -> u64 {
    events(agent, 0).last().unwrap()["id"].as_u64().unwrap()
}

/// Restarts the agent after each of the `signals`, while the disk is full.
fn restart_on_a_full_disk(filesystem: Filesystem, signals: &[Signal]) {
    let volume = Volume::new(filesystem);
    let peer = Agent::start("n2", &[]);
    let mut agent = launch(&volume, binary::path(), &["--join", &peer.gossip]);
    let gossip = agent.gossip.clone();
    let flags = ["--join", &peer.gossip, "--bind", &gossip];
    let node_id = agent.json("/v1/self")["node_id"].take();
    clean(&agent.command_line("service add db --port 5432 --persist"));
    assert_eq!(post(&agent, "before"), 201);

    // A voter has about this many more files. They leave a directory on XFS no room for another name.
    volume.run("cd disk/n1; touch other-file-1 other-file-2 other-3");

    // The generations must grow without the help of the clock.
    agent.kill();
    volume.run("sqlite3 disk/n1/rumord.db 'UPDATE node SET generation = generation + 600'");
    agent = launch(&volume, binary::path(), &flags);

    let restart = |agent: &mut Agent, signal: Signal, meanwhile: fn(&Volume)| {
        let earlier_generation = generation(agent);
        let earlier_id = last_id(agent);
        agent.signal(signal);
        agent.wait_for_end();
        meanwhile(&volume);

        *agent = launch(&volume, binary::path(), &flags);
        let generation = generation(agent);
        assert!(generation > earlier_generation);
        assert_eq!(agent.json("/v1/self")["node_id"], node_id);
        peer.wait_for("the services of the new process", |table| {
            let row = member(table, "n1");
            row["generation"] == generation && row["services"][1].is_object()
        });
        poll("a new id", || (last_id(agent) > earlier_id).then_some(()));
    };

    for &signal in signals {
        restart(&mut agent, signal, fill);
        await_problem(&agent, "store-failing", "");
        assert_eq!(post(&agent, "refused"), 503);
        clean(&peer.command_line("wait --service db"));
    }

    restart(&mut agent, Signal::TERM, |volume| {
        drop(volume.run("rm disk/filler"))
    });
    restart(&mut agent, Signal::TERM, fill);
    await_problem(&agent, "store-failing", "");

    volume.run("rm disk/filler");
    await_absence(std::slice::from_ref(&agent), "store-failing");
    assert_eq!(post(&agent, "after"), 201);
    restart(&mut agent, Signal::KILL, Volume::cut_power);

    let names = Vec::from_iter(
        user_events(&agent)
            .iter()
            .map(|event| event["name"].clone()),
    );
    assert_eq!(names, ["before", "after"].map(Value::from));
    assert!(!volume.run("ls disk/n1").contains("generation-"));
}

#[test]
#[ignore = "needs root, loop devices and sqlite3"]
fn an_agent_restarts_on_a_full_ext4() {
    restart_on_a_full_disk(
        Filesystem::Ext4,
        &[Signal::TERM, Signal::USR2, Signal::KILL],
    );
}

#[test]
#[ignore = "needs root, loop devices, sqlite3 and mkfs.xfs"]
fn an_agent_restarts_on_a_full_xfs_after_a_crash() {
    restart_on_a_full_disk(Filesystem::Xfs, &[Signal::KILL, Signal::TERM]);
}

/// Makes each kind of change that takes something out of traffic, and stops the agent in each way.
fn drain_on_a_full_disk(filesystem: Filesystem) {
    let volume = Volume::new(filesystem);
    let mut agent = launch(&volume, binary::path(), &[]);
    clean(&agent.command_line("service add db --port 5432 --persist"));
    clean(&agent.command_line("service add cache --port 6379"));

    let restart = |agent: &mut Agent, signal| {
        agent.signal(signal);
        agent.wait_for_end();
        // The power cut needs a free block to check itself.
        volume.run("rm disk/filler");
        volume.cut_power();
        fill(&volume);
        *agent = launch(&volume, binary::path(), &[]);
    };
    let offered = |agent: &Agent, service: &str| {
        let instances = agent.json(&format!("/v1/health/service/{service}?passing"));
        instances.as_array().unwrap().len()
    };
    let all_offered = |agent: &Agent| ["web", "db", "cache"].map(|name| offered(agent, name));

    fill(&volume);
    clean(&agent.command_line("service disable web"));
    clean(&agent.command_line("service remove db"));
    for signal in [Signal::KILL, Signal::USR2] {
        restart(&mut agent, signal);
        assert_eq!(all_offered(&agent), [0, 0, 1], "{signal:?}");
    }

    clean(&agent.command_line("maintenance on --for 1h"));
    restart(&mut agent, Signal::KILL);
    assert_eq!(all_offered(&agent), [0, 0, 0]);

    // The signal ends the transient instance, which has no check.
    clean(&agent.command_line("maintenance off"));
    clean(&agent.command_line("service enable web"));
    restart(&mut agent, Signal::TERM);
    assert_eq!(all_offered(&agent), [1, 0, 0]);

    let drained = agent.put("/v1/agent/maintenance?enable=true", "");
    assert_eq!(drained.unwrap().status, 200);
    restart(&mut agent, Signal::TERM);
    assert_eq!(all_offered(&agent), [0, 0, 0]);
}

#[test]
#[ignore = "needs root and loop devices"]
fn a_drain_holds_on_a_full_ext4() {
    drain_on_a_full_disk(Filesystem::Ext4);
}

#[test]
#[ignore = "needs root, loop devices and mkfs.xfs"]
fn a_drain_holds_on_a_full_xfs() {
    drain_on_a_full_disk(Filesystem::Xfs);
}

/// The directory lacks the reserved space and the tables that index others.
#[test]
#[ignore = "needs root and loop devices"]
fn the_data_of_an_older_release_opens_on_a_full_disk() {
    let volume = Volume::new(Filesystem::Ext4);
    let recorded = support::release::Release::V0_9.fixture("data-n4");
    volume.run(&format!("cp -r '{recorded}' disk/n1; chmod -R go= disk/n1"));

    fill(&volume);
    let agent = launch(&volume, binary::path(), &[]);
    await_problem(&agent, "store-failing", "");

    // Without reserved space, a drain cannot be acknowledged.
    for _ in 0..2 {
        let error = failed(&agent.command_line("service disable web"), 1);
        assert!(error.contains("the drain is in effect"), "{error}");
    }
    assert_eq!(agent.json("/v1/services")["instances"][0]["drained"], true);
    let error = failed(&agent.command_line("maintenance on --for 1h"), 1);
    assert!(
        error.contains("the maintenance window is in effect"),
        "{error}"
    );
    clean(&agent.command_line("maintenance off"));

    volume.run("rm disk/filler");
    clean(&agent.command_line("service disable web"));
    await_absence(std::slice::from_ref(&agent), "store-failing");
    assert_eq!(user_events(&agent).len(), 3);
}

#[test]
#[ignore = "needs root, loop devices and sqlite3"]
fn a_voter_starts_on_a_full_disk_during_a_backup_and_votes_once_there_is_room() {
    let mut rack = Rack::new(Filesystem::Ext4, Vec::new());
    let mut writes = rack.repeat(2, Rack::acquire);
    writes.extend(rack.repeat(2, Rack::post_event));
    let backup = start_sqlite(&rack, "BEGIN;");

    rack.agents[0].signal(Signal::TERM);
    rack.agents[0].wait_for_end();
    rack.agents[1..].iter_mut().for_each(Agent::kill);
    fill(&rack.volume);
    rack.relaunch(0);
    await_problem(&rack.agents[0], "store-failing", "");

    finish_sqlite(backup);
    rack.volume.run("rm disk/filler");
    rack.relaunch(1);
    writes.extend(rack.repeat(1, Rack::acquire));
    rack.assert_kept(&writes);
}

#[test]
#[ignore = "needs root and loop devices"]
fn a_first_start_on_a_full_disk_fails() {
    let volume = Volume::new(Filesystem::Ext4);
    volume.run("mkdir disk/n1");
    fill(&volume);

    let errors = volume.run(&format!(
        "timeout 30 '{}' agent --name n1 --data-dir disk/n1 --bind {} --http off 2>&1 || echo status $?",
        binary::path(),
        own_address(),
    ));
    assert!(
        errors.contains("free space") && errors.contains("status 1"),
        "{errors}"
    );
}
