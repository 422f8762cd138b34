//! Keys are rotated by editing the key file and restarting, also after a rotation by commands.

use std::fs;

use rumord::internals::daemon::keyring::read_key;
use rustix::process::Signal;
use support::problems::await_absence;
use support::tools::clean;
use support::{Agent, Cluster, Release, all_alive, key_file, keygen, poll};

fn id(key: &str) -> String {
    read_key(key).unwrap().id().to_string()
}

/// Waits until all agents have exactly these `keys`, and use the first.
fn await_keys(agents: &[Agent], keys: &[&str]) {
    let mut expected = Vec::from_iter(keys.iter().map(|key| id(key)));
    expected.sort();
    for agent in agents {
        poll("the keys of the file", || {
            let ring = agent.json("/v1/keys");
            let held = ring["keys"].as_array()?.iter().map(|key| &key["id"]);
            (held.eq(&expected) && ring["primary"] == id(keys[0])).then_some(())
        });
    }
}

/// Waits until a member has applied a key file with these `keys`.
fn await_applied(cluster: &Cluster, index: usize, keys: &[&str]) {
    let path = cluster.dir.path(&format!("n{}/key-file.ids", index + 1));
    poll("the applied key file", || {
        let ids = fs::read_to_string(&path).ok()?;
        (ids.starts_with(&id(keys[0])) && ids.lines().count() == keys.len()).then_some(())
    });
}

fn stop(agent: &mut Agent) {
    agent.signal(Signal::TERM);
    agent.wait_for_end();
}

fn restart_in_turn(cluster: &Cluster, agents: &mut [Agent]) {
    for index in 0..agents.len() {
        stop(&mut agents[index]);
        cluster.restart(agents, index);
        all_alive(&*agents);
    }
}

fn restart_together(cluster: &Cluster, agents: &mut [Agent]) {
    agents.iter_mut().for_each(Agent::kill);
    for index in 0..agents.len() {
        cluster.restart(agents, index);
    }
    all_alive(&*agents);
}

/// Replaces the key of an encrypted cluster as the manual describes, and returns the new one.
fn rotate_by_commands(cluster: &Cluster, agent: &Agent) -> String {
    let old = fs::read_to_string(cluster.dir.path("keys")).unwrap();
    let new = keygen();
    for (step, key) in [("install", &*new), ("use", &new), ("remove", old.trim())] {
        clean(&agent.command(&["keys", step, key]));
    }
    key_file(&cluster.dir, "keys", &[&new]);
    new
}

fn rotate_by_file(
    cluster: &Cluster,
    agents: &mut [Agent],
    old: &str,
    restart: impl Fn(&Cluster, &mut [Agent]),
) {
    let new = keygen();
    for keys in [&[old, &new][..], &[&new, old], &[&new]] {
        key_file(&cluster.dir, "keys", keys);
        restart(cluster, agents);
        await_keys(agents, keys);
        await_applied(cluster, 0, keys);
    }
}

#[test]
fn a_rotation_by_file_works_after_one_by_commands() {
    for restart in [restart_in_turn, restart_together] {
        let cluster = Cluster::new(&["--restart-on-sigterm=on"])
            .persistent()
            .encrypted();
        let mut agents: [Agent; 3] = cluster.start();
        let old = rotate_by_commands(&cluster, &agents[0]);

        rotate_by_file(&cluster, &mut agents, &old, restart);
        await_absence(&agents, "key-file-stale");
    }
}

#[test]
fn a_rotation_by_file_saves_no_keyring_before_any_command() {
    let cluster = Cluster::new(&[]).persistent().encrypted();
    let mut agents: [Agent; 2] = cluster.start();
    let old = fs::read_to_string(cluster.dir.path("keys")).unwrap();

    rotate_by_file(&cluster, &mut agents, old.trim(), restart_in_turn);
    assert!(!fs::exists(cluster.dir.path("n1/keyring.json")).unwrap());
}

#[test]
#[ignore = "needs released binaries"]
fn a_rotation_by_file_reaches_a_released_member_and_survives_a_rollback() {
    let released = Release::LATEST.program();
    let cluster = Cluster::new(&[]).persistent().encrypted();
    let n1 = cluster.launch_program(&released, 0, &[]);
    let n2 = cluster.launch_program(&released, 1, &["--join", &n1.gossip]);
    let mut agents = [n1, n2];
    all_alive(&agents);
    let old = rotate_by_commands(&cluster, &agents[0]);

    rotate_by_file(&cluster, &mut agents, &old, |cluster, agents| {
        stop(&mut agents[0]);
        cluster.restart(agents, 0);
        all_alive(&*agents);
    });

    stop(&mut agents[0]);
    agents[0] = cluster.launch_program(&released, 0, &["--join", &agents[1].gossip]);
    all_alive(&agents);
}

#[test]
fn a_new_first_key_is_installed_before_it_is_used() {
    let cluster = Cluster::new(&[]).persistent().encrypted();
    let mut agents: [Agent; 2] = cluster.start();
    let old = rotate_by_commands(&cluster, &agents[0]);

    let new = keygen();
    key_file(&cluster.dir, "keys", &[&new, &old]);
    stop(&mut agents[0]);
    cluster.restart(&mut agents, 0);
    all_alive(&agents);
    await_keys(&agents, &[&new, &old]);
}

#[test]
fn a_member_without_a_data_directory_installs_and_uses_the_keys_of_its_file() {
    let cluster = Cluster::new(&[]).encrypted();
    let mut agents: [Agent; 2] = cluster.start();
    let old = rotate_by_commands(&cluster, &agents[0]);

    let new = keygen();
    for keys in [[&*old, &new], [&new, &old]] {
        key_file(&cluster.dir, "keys", &keys);
        restart_in_turn(&cluster, &mut agents);
        await_keys(&agents, &keys);
    }
}

#[test]
fn the_file_of_a_new_host_installs_no_key() {
    let cluster = Cluster::new(&[]).persistent().encrypted();
    let [n1] = cluster.start();
    let current = rotate_by_commands(&cluster, &n1);

    // The keyring has no record of a key that a rotation by file dropped before the first command.
    let retired = keygen();
    key_file(&cluster.dir, "keys", &[&current, &retired]);
    let n2 = cluster.launch(1, &["--join", &n1.gossip]);
    await_applied(&cluster, 1, &[&current, &retired]);
    await_keys(&[n1, n2], &[&current]);
}

/// Starts a member whose file has the cluster's key after a wrong one. The cluster must accept
/// plaintext, so that the member joins at once instead of when a peer contacts it.
fn start_with_a_wrong_first_key(cluster: &Cluster) -> ([Agent; 2], [String; 2]) {
    let [n1] = cluster.start();
    let right = rotate_by_commands(cluster, &n1);
    let wrong = keygen();
    key_file(&cluster.dir, "keys", &[&wrong, &right]);

    let n2 = cluster.launch(1, &["--join", &n1.gossip]);
    all_alive([&n1, &n2]);
    ([n1, n2], [wrong, right])
}

#[test]
fn a_wrong_first_key_does_not_become_primary_at_a_start_or_reload() {
    let cluster = Cluster::new(&["--sealing=accept"]).persistent().encrypted();
    let (mut agents, [wrong, right]) = start_with_a_wrong_first_key(&cluster);
    await_applied(&cluster, 1, &[&wrong, &right]);
    await_keys(&agents, &[&right]);

    // The added key shows when the start has applied the file.
    let spare = keygen();
    key_file(&cluster.dir, "keys", &[&wrong, &right, &spare]);
    stop(&mut agents[1]);
    cluster.restart(&mut agents, 1);
    await_applied(&cluster, 1, &[&wrong, &right, &spare]);
    await_keys(&agents, &[&right, &spare]);

    assert!(agents[1].command(&["reload"]).status.success());
    assert_eq!(agents[0].json("/v1/keys")["primary"], id(&right));
}

#[test]
fn a_wrong_first_key_does_not_become_primary_without_a_data_directory() {
    let cluster = Cluster::new(&["--sealing=accept"]).encrypted();
    let (agents, [_, right]) = start_with_a_wrong_first_key(&cluster);

    // A reload waits for the start's changes, and removes no key that those have installed.
    key_file(&cluster.dir, "keys", &[&right]);
    agents[1].wait_for_status("/readyz", 200);
    assert!(agents[1].command(&["reload"]).status.success());
    await_keys(&agents, &[&right]);
}

#[test]
fn a_returning_member_does_not_revive_a_key_that_came_and_went() {
    let cluster = Cluster::new(&[]).persistent().encrypted();
    let mut agents: [Agent; 2] = cluster.start();
    let current = rotate_by_commands(&cluster, &agents[0]);
    stop(&mut agents[1]);

    let revoked = keygen();
    for step in ["install", "remove"] {
        clean(&agents[0].command(&["keys", step, &revoked]));
    }
    key_file(&cluster.dir, "keys", &[&current, &revoked]);
    cluster.restart(&mut agents, 1);
    await_applied(&cluster, 1, &[&current, &revoked]);
    await_keys(&agents, &[&current]);
}

#[test]
fn a_restart_does_not_repeat_an_edit_that_a_command_has_undone() {
    let cluster = Cluster::new(&[]).persistent().encrypted();
    let mut agents: [Agent; 1] = cluster.start();
    let old = rotate_by_commands(&cluster, &agents[0]);

    let new = keygen();
    key_file(&cluster.dir, "keys", &[&new, &old]);
    clean(&agents[0].command(&["reload"]));
    clean(&agents[0].command(&["keys", "use", &old]));

    // The added key shows when the start has applied the file.
    let spare = keygen();
    key_file(&cluster.dir, "keys", &[&new, &old, &spare]);
    restart_in_turn(&cluster, &mut agents);
    await_applied(&cluster, 0, &[&new, &old, &spare]);
    await_keys(&agents, &[&old, &new, &spare]);
}
