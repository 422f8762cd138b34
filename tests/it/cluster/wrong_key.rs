//! An agent that was started with a wrong key takes the corrected one.

use support::problems::await_problem;
use support::tools::{clean, failed};
use support::{Agent, Cluster, all_alive, key_file, keygen, write_keys};

fn assert_one_key(agents: [&Agent; 2]) {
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
    let n2 = cluster.launch(1, &flags);
    write_keys(&file, &[&wrong, &right]);
    clean(&n2.command(&["reload"]));
    drop(n2);
    write_keys(&file, &[&right]);
    assert_one_key([&n1, &cluster.launch(1, &flags)]);
    assert!(std::fs::exists(cluster.dir.path("n2/keyring.json.unused")).unwrap());
}

#[test]
fn a_former_member_does_not_rotate_without_its_peers() {
    let (cluster, old) = (Cluster::new(&[]).persistent(), keygen());
    let file = key_file(&cluster.dir, "keys", &[&old]);
    let mut n1 = cluster.launch(0, &["--key-file", &file]);
    let n2 = cluster.launch(1, &["--key-file", &file, "--join", &n1.gossip]);
    all_alive([&n1, &n2]);
    clean(&n1.command(&["leave"]));
    n1.wait_for_end();
    drop(n2);
    let n1 = cluster.launch(0, &["--key-file", &file]);
    write_keys(&file, &[&keygen(), &old]);
    assert!(failed(&n1.command(&["reload"]), 1).contains("n2 did not answer"));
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
