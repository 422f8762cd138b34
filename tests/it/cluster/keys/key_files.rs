//! A key file changes only its own host, and nothing once a command has changed the cluster's keys.

use std::fs;

use rumord::internals::daemon::keyring::read_key;
use rustix::process::Signal;
use support::problems::{await_absence, await_problem, has_problem};
use support::tools::{clean, failed};
use support::{Agent, Cluster, all_alive, key_file, keygen, member, poll};

use crate::cluster::NO_DEATHS;

fn id(key: &str) -> String {
    read_key(key).unwrap().id().to_string()
}

/// A cluster in which each member has a key file of its own.
struct Hosts {
    cluster: Cluster,
    agents: Vec<Agent>,
}

impl Hosts {
    fn start(has_data_dirs: bool, size: usize, keys: &[&str]) -> Self {
        let cluster = match has_data_dirs {
            true => Cluster::new(&[NO_DEATHS]).persistent(),
            false => Cluster::new(&[NO_DEATHS]),
        };
        let mut hosts = Hosts {
            cluster,
            agents: Vec::new(),
        };
        for _ in 0..size {
            hosts.add(keys);
        }
        hosts
    }

    fn add(&mut self, keys: &[&str]) {
        let index = self.agents.len();
        self.write(index, keys);
        let agent = self.launch(index, &[]);
        self.agents.push(agent);
        self.await_all();
    }

    /// Starts a member that joins all others.
    fn launch(&self, index: usize, extra: &[&str]) -> Agent {
        let file = self.cluster.dir.path(&format!("keys-{index}"));
        let mut flags = vec!["--key-file", &file];
        for (_, other) in self
            .agents
            .iter()
            .enumerate()
            .filter(|&(other, _)| other != index)
        {
            flags.extend(["--join", &other.gossip]);
        }
        self.cluster.launch(index, &[&flags, extra].concat())
    }

    fn write(&self, index: usize, keys: &[&str]) {
        key_file(&self.cluster.dir, &format!("keys-{index}"), keys);
    }

    fn write_all(&self, keys: &[&str]) {
        (0..self.agents.len()).for_each(|index| self.write(index, keys));
    }

    fn stop(&mut self, index: usize) {
        self.agents[index].signal(Signal::TERM);
        self.agents[index].wait_for_end();
    }

    fn resume(&mut self, index: usize) {
        self.agents[index] = self.launch(index, &["--bind", &self.agents[index].gossip]);
    }

    fn restart(&mut self, index: usize) {
        self.stop(index);
        self.resume(index);
        self.await_all();
    }

    fn reload(&mut self, index: usize) {
        clean(&self.agents[index].command(&["reload"]));
    }

    fn await_all(&self) {
        all_alive(&self.agents);
        for agent in &self.agents {
            agent.wait_for_status("/readyz", 200);
        }
    }

    fn command(&self, step: &str, key: &str) {
        clean(&self.agents[0].command(&["keys", step, key]));
    }

    /// Replaces the key as the manual describes, and returns the new one.
    fn rotate_by_commands(&self, old: &str) -> String {
        let new = keygen();
        self.command("install", &new);
        self.command("use", &new);
        self.write_all(&[&new]);
        self.command("remove", old);
        new
    }

    /// Asserts that a member has exactly these `keys`, and uses the first. The listing sends the member's
    /// keyring to all others, so a keyring that could spread has done so afterwards.
    #[track_caller]
    fn assert_keys(&self, index: usize, keys: &[&str]) {
        let ring = self.agents[index].json("/v1/keys");
        assert_eq!(ring["primary"], id(keys[0]), "{ring}");

        let mut expected = Vec::from_iter(keys.iter().map(|key| id(key)));
        expected.sort();
        let listed = ring["keys"].as_array().unwrap().iter();
        let own = format!("n{}", index + 1).into();
        let held = listed.filter(|key| !key["missing_at"].as_array().unwrap().contains(&own));
        assert!(held.map(|key| &key["id"]).eq(&expected), "{ring}");
    }

    #[track_caller]
    fn assert_all_keys(&self, keys: &[&str]) {
        (0..self.agents.len()).for_each(|index| self.assert_keys(index, keys));
    }

    /// Asserts that every member answers the one at `index`, and holds its primary key.
    #[track_caller]
    fn assert_understood(&self, index: usize) {
        let ring = self.agents[index].json("/v1/keys");
        let mut keys = ring["keys"].as_array().unwrap().iter();
        let primary = keys.find(|key| key["primary"] == true).unwrap();
        assert_eq!(primary["held_by"], self.agents.len(), "{ring}");
    }

    #[track_caller]
    fn assert_refused(&self, index: usize, keys: &[&str], reason: &str) {
        self.write(index, keys);
        let error = failed(&self.agents[index].command(&["reload"]), 1);
        assert!(error.contains(reason), "{error}");
    }
}

/// Takes the three steps on one host after the other.
fn rotate_by_file(has_data_dirs: bool, apply: fn(&mut Hosts, usize)) -> Hosts {
    let [old, new] = [keygen(), keygen()];
    let mut hosts = Hosts::start(has_data_dirs, 2, &[&old]);

    let steps: [&[&str]; 4] = [&[&old], &[&old, &new], &[&new, &old], &[&new]];
    for (before, after) in steps.iter().zip(&steps[1..]) {
        for index in 0..2 {
            hosts.assert_keys(index, before);
            hosts.write(index, after);
            assert!(!has_problem(&hosts.agents[index], "start-blocked"));
            apply(&mut hosts, index);
            hosts.assert_keys(index, after);
            hosts.assert_understood(index);
        }
    }

    assert_eq!(hosts.agents[0].json("/v1/keys")["keys"][0]["used_by"], 2);
    assert!(!fs::exists(hosts.cluster.dir.path("n1/keyring.json")).unwrap());
    hosts
}

#[test]
fn keys_are_rotated_by_file_and_restarts() {
    for has_data_dirs in [true, false] {
        rotate_by_file(has_data_dirs, Hosts::restart);
    }
}

#[test]
fn keys_are_rotated_by_file_and_reloads() {
    for has_data_dirs in [true, false] {
        rotate_by_file(has_data_dirs, Hosts::reload).restart(0);
    }
}

#[test]
fn a_reload_with_the_key_file_of_another_cluster_is_refused() {
    for is_superseded in [false, true] {
        let [mut own, foreign] = [keygen(), keygen()];
        let hosts = Hosts::start(true, 2, &[&own]);
        if is_superseded {
            own = hosts.rotate_by_commands(&own);
        }

        hosts.assert_refused(0, &[&foreign], &id(&foreign));
        hosts.assert_all_keys(&[&own]);
        await_problem(&hosts.agents[0], "start-blocked", "next start");
        hosts.await_all();
    }
}

#[test]
fn a_reload_that_is_a_step_ahead_of_another_host_is_refused() {
    let [old, new] = [keygen(), keygen()];
    let mut hosts = Hosts::start(false, 2, &[&old]);

    hosts.assert_refused(0, &[&new, &old], "is not held by n2");
    hosts.assert_all_keys(&[&old]);

    hosts.write_all(&[&old, &new]);
    (0..2).for_each(|index| hosts.reload(index));
    hosts.assert_refused(0, &[&new], "is the primary key on n2");

    hosts.agents[1].signal(Signal::STOP);
    hosts.write(0, &[&new, &old]);
    failed(&hosts.agents[0].command(&["reload"]), 1);
    hosts.agents[1].signal(Signal::CONT);
    hosts.await_all();
    hosts.assert_all_keys(&[&old, &new]);
}

#[test]
fn a_host_that_was_off_during_a_rotation_by_file_needs_only_a_reload() {
    let [old, new] = [keygen(), keygen()];
    let mut hosts = Hosts::start(true, 3, &[&old]);
    hosts.stop(2);
    await_departure(&hosts, "n3");
    for keys in [&[&*old, &new][..], &[&new, &old], &[&new]] {
        for index in 0..2 {
            hosts.write(index, keys);
            hosts.reload(index);
        }
    }

    hosts.resume(2);
    await_problem(&hosts.agents[2], "key-mismatch", "rejected");
    hosts.write(2, &[&new]);
    hosts.reload(2);
    hosts.await_all();
}

/// Waits until the first two members know that `name` has left.
fn await_departure(hosts: &Hosts, name: &str) {
    for agent in &hosts.agents[..2] {
        agent.wait_for("the departure", |table| {
            member(table, name)["status"] == "left"
        });
    }
}

#[test]
fn overwritten_files_and_a_restart_do_not_lock_out_a_host_that_missed_the_switch() {
    let [old, new] = [keygen(), keygen()];
    let mut hosts = Hosts::start(true, 3, &[&old, &new]);
    hosts.command("install", &new);
    hosts.stop(2);
    await_departure(&hosts, "n3");

    hosts.command("use", &new);
    (0..2).for_each(|index| hosts.write(index, &[&new]));
    hosts.stop(1);
    hosts.resume(1);
    all_alive(&hosts.agents[..2]);
    hosts.reload(1);
    (0..2).for_each(|index| hosts.assert_keys(index, &[&new, &old]));

    hosts.resume(2);
    hosts.await_all();
    hosts.assert_all_keys(&[&new, &old]);
}

#[test]
fn a_retired_key_in_the_file_of_a_new_host_stays_retired() {
    for has_data_dirs in [false, true] {
        // The keyring has no record of a key that was dropped before the first command.
        let [forgotten, removed] = [keygen(), keygen()];
        let mut hosts = Hosts::start(has_data_dirs, 2, &[&removed]);
        let current = hosts.rotate_by_commands(&removed);

        hosts.add(&[&current, &forgotten, &removed]);
        await_problem(&hosts.agents[2], "key-file-stale", "key file");
        assert!(hosts.agents[2].command(&["reload"]).status.success());
        hosts.assert_all_keys(&[&current]);
    }
}

#[test]
fn the_first_edit_after_a_command_is_a_problem_that_names_the_command() {
    for has_data_dirs in [true, false] {
        let [old, new] = [keygen(), keygen()];
        let mut hosts = Hosts::start(has_data_dirs, 2, &[&old]);
        let current = hosts.rotate_by_commands(&old);
        await_absence(&hosts.agents, "key-file-stale");
        let await_remedy = |hosts: &Hosts, kind: &str, command: &str| {
            poll(command, || {
                let problem = await_problem(&hosts.agents[1], kind, "");
                problem["remedy"].as_str()?.contains(command).then_some(())
            });
        };

        hosts.write(1, &[&current, &new]);
        await_remedy(&hosts, "key-file-stale", "`rumord keys install`");
        let reloaded = hosts.agents[1].command(&["reload"]);
        assert!(String::from_utf8_lossy(&reloaded.stderr).contains("`rumord keys install`"));
        hosts.restart(1);
        await_remedy(&hosts, "key-file-stale", "`rumord keys install`");
        hosts.assert_all_keys(&[&current]);

        hosts.command("install", &new);
        await_absence(&hosts.agents, "key-file-stale");

        hosts.write(1, &[&new, &current]);
        let kind = if has_data_dirs {
            "key-file-stale"
        } else {
            "start-blocked"
        };
        await_remedy(&hosts, kind, "`rumord keys use`");
        assert!(hosts.agents[1].command(&["reload"]).status.success());
        hosts.restart(1);
        hosts.assert_all_keys(&[&current, &new]);
    }
}

#[test]
fn a_deleted_key_that_the_cluster_still_accepts_is_a_problem_but_a_new_one_is_not() {
    let [old, new] = [keygen(), keygen()];
    let hosts = Hosts::start(true, 1, &[&old]);
    hosts.command("install", &new);
    assert!(!has_problem(&hosts.agents[0], "key-file-stale"));

    hosts.command("use", &new);
    hosts.write(0, &[&new]);
    let remedy = format!("rumord keys remove {}", id(&old));
    poll("the problem", || {
        let problems = hosts.agents[0].json("/v1/problems").to_string();
        problems.contains(&remedy).then_some(())
    });

    hosts.command("remove", &old);
    await_absence(&hosts.agents, "key-file-stale");
}

#[test]
fn a_reload_that_deletes_a_key_names_the_hosts_that_are_off() {
    let [old, new] = [keygen(), keygen()];
    let mut hosts = Hosts::start(false, 3, &[&new, &old]);
    let reload = |hosts: &Hosts, index: usize| {
        hosts.write(index, &[&new]);
        let output = hosts.agents[index].command(&["reload"]);
        assert!(output.status.success(), "{output:?}");
        String::from_utf8_lossy(&output.stderr).into_owned()
    };
    assert_eq!(reload(&hosts, 0), "");

    hosts.stop(2);
    await_departure(&hosts, "n3");
    assert!(reload(&hosts, 1).contains("in the absence of n3;"));
}

#[test]
fn an_agent_with_a_saved_keyring_starts_with_any_file_of_its_cluster() {
    let [removed, spare, unknown] = [keygen(), keygen(), keygen()];
    let mut hosts = Hosts::start(true, 2, &[&removed]);
    let current = hosts.rotate_by_commands(&removed);
    hosts.command("install", &spare);

    for keys in [
        &[&*removed][..],
        &[&removed, &current],
        &[&current, &removed],
        &[&spare],
        &[&unknown, &current],
    ] {
        hosts.write(1, keys);
        hosts.restart(1);
        hosts.assert_all_keys(&[&current, &spare]);
    }
}

#[test]
fn an_agent_without_a_data_directory_joins_with_any_first_key_that_is_installed() {
    let [old, new] = [keygen(), keygen()];
    let mut hosts = Hosts::start(false, 2, &[&old]);
    hosts.command("install", &new);
    hosts.command("use", &new);

    for keys in [&[&*old][..], &[&old, &new], &[&new]] {
        hosts.write(1, keys);
        hosts.restart(1);
        hosts.assert_all_keys(&[&new, &old]);
    }
}

#[test]
fn a_wrong_first_key_does_not_spread_from_a_host_that_has_joined() {
    for cluster in [
        Cluster::new(&["--sealing=accept"]),
        Cluster::new(&["--sealing=accept"]).persistent(),
    ] {
        // Plaintext lets the host join at once, instead of when a peer contacts it.
        let mut hosts = Hosts {
            cluster,
            agents: Vec::new(),
        };
        let old = keygen();
        hosts.add(&[&old]);
        let right = hosts.rotate_by_commands(&old);

        hosts.add(&[&keygen(), &right]);
        assert!(hosts.agents[1].command(&["reload"]).status.success());
        hosts.restart(1);
        hosts.assert_all_keys(&[&right]);
    }
}
