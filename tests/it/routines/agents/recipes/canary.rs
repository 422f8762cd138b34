//! A canary and its rollback behind HAProxy.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use support::tools::clean;
use support::{Agent, Cluster, Dir, Run, SetOnDrop, poll};

use super::backend::Backend;
use super::{blocks, relocate, shell};
use crate::http::discovery::haproxy::Haproxy;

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
    let on_host = |script: &str, backend: &Backend| {
        relocate(script, "127.0.0.1", &backend.address.ip().to_string())
    };

    let backends = agents.each_ref().map(|agent| {
        let backend = Backend::start(&agent.http, 8080, dir.write("old", "old"));
        run(agent, &on_host(stable, &backend));
        backend
    });
    let mut haproxy = Haproxy::start(&agents[0].dns);
    haproxy.await_servers(backends.iter().map(|it| it.address.to_string()).collect());

    let new = Backend::start(&agents[2].http, 8081, dir.write("new", "new"));
    let canary = on_host(canary, &new);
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

    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        let _stop = SetOnDrop(&is_over);
        scope.spawn(|| {
            while !is_over.load(Ordering::Relaxed) {
                haproxy.call(1);
            }
        });
        run(&agents[2], rollback);
        assert_eq!(Vec::from_iter(haproxy.call(20).into_keys()), ["old"]);
        drop(new);
        haproxy.call(20);
    });
}
