//! An agent that was started with a wrong key takes the corrected one.

use support::problems::await_problem;
use support::tools::{clean, failed};
use support::{Agent, Cluster, all_alive, key_file, keygen, poll, write_keys};

/// Frames identify their key by one byte, which differs among these keys.
const RIGHT: &str = "AQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQE=";
const WRONG: &str = "AgICAgICAgICAgICAgICAgICAgICAgICAgICAgICAgI=";
const NEXT: &str = "AwMDAwMDAwMDAwMDAwMDAwMDAwMDAwMDAwMDAwMDAwM=";

fn primary(agent: &Agent) -> serde_json::Value {
    agent.json("/v1/self")["sealing"]["primary"].take()
}

/// Starts a member whose own key file has `key`.
fn launch(cluster: &Cluster, index: usize, key: &str, seeds: &[&Agent]) -> Agent {
    let file = key_file(&cluster.dir, &format!("keys-{index}"), &[key]);
    let mut flags = vec!["--key-file", &file];
    flags.extend(seeds.iter().flat_map(|seed| ["--join", &seed.gossip]));
    cluster.launch(index, &flags)
}

fn assert_one_key<const N: usize>(agents: [&Agent; N]) {
    all_alive(agents);
    for agent in agents {
        assert_eq!(agent.json("/v1/keys")["keys"].as_array().unwrap().len(), 1);
    }
}

#[test]
fn a_reload_corrects_the_key_of_a_new_or_a_returning_member() {
    let (cluster, right) = (Cluster::new(&[]).persistent(), keygen());
    let n1 = cluster.launch(
        0,
        &["--key-file", &key_file(&cluster.dir, "right", &[&right])],
    );
    for _ in 0..2 {
        let file = key_file(&cluster.dir, "own", &[&keygen()]);
        let flags = ["--key-file", &file, "--join", &n1.gossip];
        let n2 = cluster.launch(1, &flags);
        await_problem(&n2, "key-mismatch", "rejected");
        for key in [&keygen(), &right] {
            write_keys(&file, &[key]);
            clean(&n2.command(&["reload"]));
        }
        assert_one_key([&n1, &n2]);
        drop(n2);
        let mut n2 = cluster.launch(1, &flags);
        assert_one_key([&n1, &n2]);
        clean(&n2.command(&["leave"]));
        n2.wait_for_end();
    }
}

#[test]
fn a_start_overrules_a_wrong_key_that_was_saved() {
    let (cluster, right, wrong) = (Cluster::new(&[]).persistent(), keygen(), keygen());
    let n1 = cluster.launch(
        0,
        &["--key-file", &key_file(&cluster.dir, "right", &[&right])],
    );
    let file = key_file(&cluster.dir, "own", &[&wrong]);
    let flags = ["--key-file", &file, "--join", &n1.gossip];
    let n2 = cluster.launch(1, &flags[..2]);
    clean(&n2.command(&["keys", "install", &right]));
    drop(n2);
    write_keys(&file, &[&right]);
    assert_one_key([&n1, &cluster.launch(1, &flags)]);
    assert!(std::fs::exists(cluster.dir.path("n2/keyring.json.unused")).unwrap());
}

#[test]
fn two_agents_with_a_wrong_key_join_after_a_reload_and_a_restart_with_two_keys() {
    // Both orders of the keys' ids are covered.
    for [current, previous] in [[RIGHT, NEXT], [NEXT, RIGHT]] {
        let cluster = Cluster::new(&[]).persistent();
        let n1 = launch(&cluster, 0, current, &[]);
        let file = key_file(&cluster.dir, "own", &[WRONG]);
        let flags = ["--key-file", &file, "--join", &n1.gossip];
        let n2 = cluster.launch(1, &flags);
        let n3 = cluster.launch(2, &[&flags[..], &["--join", &n2.gossip]].concat());
        all_alive([&n2, &n3]);
        let right = primary(&n1);

        write_keys(&file, &[current, previous]);
        for agent in [&n2, &n3] {
            await_problem(agent, "key-mismatch", "rejected");
            assert!(failed(&agent.command(&["reload"]), 1).contains("restart the agent"));
        }
        drop((n2, n3));

        let [n2, n3] = [1, 2].map(|index| cluster.launch(index, &flags));
        all_alive([&n1, &n2, &n3]);
        assert!([&n1, &n2, &n3].iter().all(|agent| primary(agent) == right));
        assert_eq!(n1.json("/v1/self")["sealing"]["keys"], 1);
    }
}

#[test]
fn a_wrong_key_that_two_agents_share_stays_out_of_the_cluster() {
    let (cluster, right) = (Cluster::new(&[]).persistent(), keygen());
    let n1 = cluster.launch(
        0,
        &["--key-file", &key_file(&cluster.dir, "right", &[&right])],
    );
    let file = key_file(&cluster.dir, "own", &[&keygen()]);
    let flags = ["--key-file", &file, "--join", &n1.gossip];
    let n2 = cluster.launch(1, &["--key-file", &file]);
    let n3 = cluster.launch(2, &[&flags[..], &["--join", &n2.gossip]].concat());
    all_alive([&n2, &n3]);
    await_problem(&n3, "key-mismatch", "rejected");
    write_keys(&file, &[&right]);
    assert!(failed(&n3.command(&["reload"]), 1).contains("restart the agent"));
    drop((n2, n3));
    assert_one_key([&n1, &cluster.launch(2, &flags)]);
}

#[test]
fn a_seed_with_a_wrong_key_refuses_to_install_the_right_one() {
    let cluster = Cluster::new(&[]).persistent();
    let seed = launch(&cluster, 0, WRONG, &[]);
    let n2 = launch(&cluster, 1, RIGHT, &[&seed]);
    let n3 = launch(&cluster, 2, RIGHT, &[&seed, &n2]);
    all_alive([&n2, &n3]);
    let right = primary(&n2);
    await_problem(&seed, "key-mismatch", "rejected");

    let error = failed(&seed.command(&["keys", "install", RIGHT]), 1);
    assert!(
        error.contains("correct the key file") && error.contains("restart the agent"),
        "{error}"
    );
    assert!(!std::fs::exists(cluster.dir.path("n1/keyring.json")).unwrap());

    let address = seed.gossip.clone();
    drop(seed);
    let file = key_file(&cluster.dir, "keys-0", &[RIGHT]);
    let seed = cluster.launch(0, &["--key-file", &file, "--bind", &address]);
    assert_one_key([&seed, &n2, &n3]);
    assert_eq!(
        [&seed, &n2, &n3].map(primary),
        [(); 3].map(|()| right.clone())
    );
}

#[test]
fn a_member_with_a_wrong_first_key_cannot_make_the_first_change() {
    let cluster = Cluster::new(&[]).persistent();
    let file = key_file(&cluster.dir, "own", &[WRONG, RIGHT, NEXT]);
    let seed = cluster.launch(0, &["--key-file", &file]);
    let n2 = launch(&cluster, 1, RIGHT, &[&seed]);
    all_alive([&seed, &n2]);
    let right = primary(&n2);
    poll("the keys of both members", || {
        seed.command(&["keys", "list"])
            .status
            .success()
            .then_some(())
    });

    for (step, key) in [("install", RIGHT), ("install", NEXT), ("remove", NEXT)] {
        let error = failed(&seed.command(&["keys", step, key]), 1);
        assert!(error.contains("correct the key file"), "{error}");
    }
    assert_eq!(primary(&n2), right);
    assert!(!std::fs::exists(cluster.dir.path("n1/keyring.json")).unwrap());

    // That member has the cluster's key, so it does not block the others.
    clean(&n2.command(&["keys", "install", NEXT]));
    poll("the cluster's key", || {
        (primary(&seed) == right).then_some(())
    });
    assert_eq!(primary(&n2), right);
}

#[test]
fn a_seed_with_a_wrong_key_does_not_block_a_rotation() {
    let cluster = Cluster::new(&[]);
    let seed = launch(&cluster, 0, WRONG, &[]);
    let n2 = launch(&cluster, 1, RIGHT, &[&seed]);
    let n3 = launch(&cluster, 2, RIGHT, &[&seed, &n2]);
    all_alive([&n2, &n3]);
    await_problem(&n3, "key-mismatch", "rejected");

    for (step, key) in [("install", NEXT), ("use", NEXT), ("remove", RIGHT)] {
        clean(&n3.command(&["keys", step, key]));
    }
    assert_one_key([&n2, &n3]);
}

#[test]
fn a_cluster_installs_the_key_of_a_host_that_got_the_next_one_early() {
    let cluster = Cluster::new(&[]);
    let n1 = launch(&cluster, 0, RIGHT, &[]);
    let n2 = launch(&cluster, 1, RIGHT, &[&n1]);
    all_alive([&n1, &n2]);
    let right = primary(&n1);
    let early = launch(&cluster, 2, NEXT, &[&n1]);
    await_problem(&n1, "key-mismatch", "rejected");

    clean(&n1.command(&["keys", "install", NEXT]));
    all_alive([&n1, &n2, &early]);
    assert_eq!(
        [&n1, &n2, &early].map(primary),
        [(); 3].map(|()| right.clone())
    );
}

#[test]
fn a_removed_key_can_be_installed_again_for_a_host_that_missed_the_rotation() {
    let cluster = Cluster::new(&[]).persistent();
    let n1 = launch(&cluster, 0, RIGHT, &[]);
    for (step, key) in [("install", NEXT), ("use", NEXT), ("remove", RIGHT)] {
        clean(&n1.command(&["keys", step, key]));
    }
    let next = primary(&n1);
    let late = launch(&cluster, 1, RIGHT, &[&n1]);
    await_problem(&n1, "key-mismatch", "rejected");

    clean(&n1.command(&["keys", "install", RIGHT]));
    all_alive([&n1, &late]);
    poll("the keyring", || (primary(&late) == next).then_some(()));
    assert_eq!([&n1, &late].map(primary), [next.clone(), next]);
}
