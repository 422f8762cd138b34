//! A canary and its rollback behind HAProxy.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use support::tools::clean;
use support::{Agent, Cluster, Dir, Run, SetOnDrop, poll};

use super::backend::Backend;
use super::{blocks, install, relocate, shell};
use crate::http::discovery::haproxy::Haproxy;

/// Runs a command on a host, whose loopback address is that of its agent.
const SSH: &str = "#!/bin/sh\nexport RUMORD_HTTP=$(cat $1.agent)\nshift\n\
    exec sh -c \"$(echo \"$*\" | sed s/127.0.0.1/${RUMORD_HTTP%:*}/)\"\n";

/// Makes calls, which must succeed, during `steps`.
fn under_load(haproxy: &Haproxy, steps: impl FnOnce()) {
    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        let _stop = SetOnDrop(&is_over);
        scope.spawn(|| {
            while !is_over.load(Ordering::Relaxed) {
                haproxy.call(1);
            }
        });
        steps();
    });
}

#[test]
#[ignore = "slow, and needs haproxy"]
fn slow_a_canary_gets_its_share_and_its_rollback_fails_no_call() {
    let agents: [Agent; 3] = Cluster::new(&["--dns", "127.0.0.1:0"]).persistent().start();
    let dir = Dir::new();
    let [stable, canary, rollback] = &blocks("canary", "sh")[..] else {
        panic!("the page has three scripts");
    };
    let run = |agent: &Agent, script: &str| {
        let mut command = shell(&dir, &format!("set -e\n{script}"));
        clean(&command.env("RUMORD_HTTP", &agent.http).run());
    };

    // The service already has traffic, with the default weight.
    let backends = agents.each_ref().map(|agent| {
        let backend = Backend::start(&agent.http, 8080, dir.write("old", "old"));
        let check = format!("--check-http http://{}/health", backend.address);
        run(
            agent,
            &format!("rumord service add web --port 8080 --persist {check}"),
        );
        backend
    });
    let mut haproxy = Haproxy::start(&agents[0].dns);
    haproxy.await_servers(backends.iter().map(|it| it.address.to_string()).collect());

    install(&dir, "ssh", SSH);
    for (agent, host) in agents.iter().zip(["n1", "n2", "n3"]) {
        dir.write(&format!("{host}.agent"), &agent.http);
    }
    under_load(&haproxy, || {
        run(&agents[0], stable);
        poll("the stable weights", || {
            haproxy.servers()?.into_values().eq([100; 3]).then_some(())
        });
    });

    let new = Backend::start(&agents[2].http, 8081, dir.write("new", "new"));
    let canary = relocate(canary, "127.0.0.1", &new.address.ip().to_string());
    for (script, weight, calls, expected) in [
        (canary.clone(), 16, 316, 13..=19),
        (relocate(&canary, "4096", "25600"), 100, 200, 40..=60),
    ] {
        run(&agents[2], &script);
        poll("the canary's weight", || {
            (haproxy.servers()?.get(&new.address.to_string()) == Some(&weight)).then_some(())
        });
        let share = haproxy.call(calls)["new"];
        assert!(expected.contains(&share), "{share} of {calls}");
    }

    under_load(&haproxy, || {
        run(&agents[2], rollback);
        assert_eq!(Vec::from_iter(haproxy.call(20).into_keys()), ["old"]);
        drop(new);
        haproxy.call(20);
    });
}
