//! A rotation while members are not running.

use support::tools::{clean, failed};
use support::{Agent, Cluster, Dir, all_alive, key_file, keygen, member, poll};

use crate::cluster::NO_DEATHS;

fn leave(agent: &mut Agent, observer: &Agent, name: &str) {
    clean(&agent.command(&["leave"]));
    agent.wait_for_end();
    observer.wait_for(name, |table| member(table, name)["status"] == "left");
}

#[test]
fn a_key_is_not_removed_while_an_absent_member_may_depend_on_it() {
    let dir = Dir::new();
    let [old, new, unused, newest] = [(); 4].map(|()| keygen());
    let file = key_file(&dir, "keys", &[&old]);
    let cluster = Cluster::within(dir.clone(), &["--key-file", &file, NO_DEATHS]).persistent();
    let [n1, mut n2] = cluster.start();
    let join = ["--join", &n1.gossip];
    let mut n3 = cluster.launch(2, &[&join[..], &["--ephemeral", "1h"]].concat());
    all_alive([&n1, &n2, &n3]);
    leave(&mut n2, &n1, "n2");
    leave(&mut n3, &n1, "n3");

    // Nobody has ever used the second of these keys.
    let keys = |step: &str, key: &str| n1.command(&["keys", step, key]);
    for (step, key) in [
        ("install", &new),
        ("use", &new),
        ("install", &unused),
        ("remove", &unused),
    ] {
        assert!(keys(step, key).status.success(), "{step}");
    }
    let error = failed(&keys("remove", &old), 1);
    assert!(
        error.contains("not running: n2; ") && error.contains("--force"),
        "{error}"
    );

    // A member that has reported the new key may be absent.
    n2 = cluster.launch(1, &join);
    poll("both use the new key", || {
        clean(&n1.command(&["keys", "list"]))
            .contains("2 of 2   2 of 2")
            .then_some(())
    });
    leave(&mut n2, &n1, "n2");
    clean(&keys("remove", &old));

    for step in ["install", "use"] {
        assert!(keys(step, &newest).status.success(), "{step}");
    }
    failed(&keys("remove", &new), 1);
    clean(&n1.command(&["keys", "remove", &new, "--force"]));
    assert_eq!(n1.json("/v1/self")["sealing"]["keys"], 1);
}
