//! A rolling deployment behind nginx.

use std::process::Output;

use support::tools::{clean, require};
use support::{Agent, Cluster, Dir, Run};

use super::backend::Backend;
use super::nginx::Nginx;
use super::{blocks, install, relocate, shell};

const PAGE: &str = "rolling-deployment";
/// Runs the host's copy of a script.
const SSH: &str = "#!/bin/sh\nHOST=$1 RUMORD_HTTP=$(cat $1.agent) exec $1.$2\n";
/// Stops the host's backend. Like a real server, the new one starts to answer a little later.
const SYSTEMCTL: &str = "#!/bin/sh\nrm $HOST\n[ -e release ] || exit 1\n\
    (sleep 1; printf %s \"$HOST $(cat release)\" >$HOST.new; mv $HOST.new $HOST) &\n";

/// Three hosts with `web` at version 1, and a proxy on a fourth.
struct Site {
    nginx: Nginx,
    _backends: Vec<Backend>,
    _agents: [Agent; 4],
    dir: Dir,
}

impl Site {
    fn start() -> Self {
        require("nginx");
        require("python3");
        require("jq");
        require("curl");
        let (agents, dir) = (
            Cluster::new(&[]).encrypted().persistent().start(),
            Dir::new(),
        );
        install(&dir, "ssh", SSH);
        install(&dir, "systemctl", SYSTEMCTL);
        let mut backends = Vec::new();
        for (agent, host) in agents.iter().zip(["n1", "n2", "n3"]) {
            let backend = Backend::start(&agent.http, 8080, dir.write(host, &format!("{host} v1")));
            let address = backend.address.to_string();
            clean(&agent.command_line(&format!(
                "service add web --port 8080 --check-http http://{address}/health"
            )));
            let script = relocate(&blocks(PAGE, "sh")[0], "127.0.0.1:8080", &address);
            install(&dir, &format!("{host}.restart-web"), &script);
            dir.write(&format!("{host}.agent"), &agent.http);
            backends.push(backend);
        }
        let nginx = Nginx::start(&agents[3].http);
        nginx.expect(&["n1 v1", "n2 v1", "n3 v1"]);
        Site {
            nginx,
            _backends: backends,
            _agents: agents,
            dir,
        }
    }

    fn deploy(&self) -> Output {
        shell(&self.dir, &blocks(PAGE, "sh")[1]).run()
    }
}

#[test]
#[ignore = "slow, and needs nginx, python3, jq and curl"]
fn slow_a_rolling_deployment_fails_no_request_and_a_plain_restart_does() {
    let site = Site::start();
    site.dir.write("release", "v2");
    let failures = site.nginx.failures_during(|| {
        clean(&site.deploy());
        site.nginx.expect(&["n1 v2", "n2 v2", "n3 v2"]);
    });
    assert!(failures.is_empty(), "{failures:?}");

    let failures = site.nginx.failures_during(|| {
        clean(&shell(&site.dir, "HOST=n1 systemctl restart web").run());
    });
    assert!(!failures.is_empty());
}

#[test]
#[ignore = "slow, and needs nginx, python3, jq and curl"]
fn slow_a_release_that_cannot_start_stops_at_the_first_host() {
    let site = Site::start();
    let failures = site.nginx.failures_during(|| {
        assert!(!site.deploy().status.success());
        site.nginx.expect(&["n2 v1", "n3 v1"]);
    });
    assert!(failures.is_empty(), "{failures:?}");
}
