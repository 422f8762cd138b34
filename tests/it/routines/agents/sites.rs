//! HAProxy balances over a nearby name in three zones, while the observer checks the ordinary names.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use support::http::Client;
use support::{Dir, poll, tools};

use super::fleet::routine;
use super::host::HTTP_PORT;
use crate::http::discovery::programs::{Program, free};

/// The number of consecutive responses that show where traffic goes.
const REQUESTS: usize = 20;

/// A proxy for the service `api`. Its instances are the agents' HTTP APIs, which tell their names.
struct Proxy {
    program: Program,
    address: String,
    /// The hosts to which traffic last went.
    hosts: &'static [&'static str],
    _dir: Dir,
}

impl Proxy {
    /// The proxy has no health checks of its own, so only DNS moves its traffic.
    fn start(program: &Path, dns: &str) -> Self {
        let (dir, address) = (Dir::new(), free());
        let settings = format!(
            "global\n maxconn 100\n\
             defaults\n mode tcp\n timeout connect 2s\n timeout client 10s\n timeout server 10s\n\
             resolvers rumord\n nameserver local {dns}\n hold valid 1s\n hold obsolete 1s\n\
             listen api\n bind {address}\n balance roundrobin\n \
             server-template s 8 _api._tcp.nearby.rumord resolvers rumord init-addr none\n"
        );
        let arguments = ["-db", "-f", &dir.write("haproxy.cfg", &settings)].map(str::to_owned);
        Proxy {
            program: Program::start(program, &arguments, &dir),
            address,
            hosts: &[],
            _dir: dir,
        }
    }

    /// Waits until traffic goes to exactly `hosts`. Meanwhile only the previous hosts may get any too.
    #[track_caller]
    fn expect(&mut self, hosts: &'static [&'static str]) {
        let previous = std::mem::replace(&mut self.hosts, hosts);
        let request = |_| {
            let own =
                Client::with_timeout(&self.address, Duration::from_secs(2)).json("/v1/self")?;
            let known = hosts.iter().chain(previous).find(|&&it| own["name"] == it);
            assert!(known.is_some(), "traffic went to {}", own["name"]);
            known
        };
        poll(&format!("traffic to {hosts:?}"), || {
            self.program.must_run();
            let reached: BTreeSet<_> = (0..REQUESTS).map(request).collect::<Option<_>>()?;
            (reached == BTreeSet::from_iter(hosts)).then_some(())
        });
    }
}

#[test]
#[ignore = "slow, and needs haproxy"]
fn slow_traffic_leaves_the_zone_only_while_it_has_no_healthy_instance() {
    let haproxy = tools::require("haproxy");
    routine(|fleet| {
        fleet.set_seeds(&["proxy", "regional", "remote"]);
        let hosts = [
            ("proxy", "region=eu", "zone=a"),
            ("local1", "region=eu", "zone=a"),
            ("local2", "region=eu", "zone=a"),
            ("regional", "region=eu", "zone=b"),
            ("remote", "region=us", "zone=a"),
        ];
        for (host, region, zone) in hosts {
            fleet.set_flags(host, &["--tag", region, "--tag", zone]);
        }
        fleet.start(&hosts.map(|it| it.0));
        fleet.add_checked("local1", "api", HTTP_PORT);
        for host in ["local2", "regional", "remote"] {
            fleet.add(host, "api", HTTP_PORT);
        }
        fleet.settle();
        let mut proxy = Proxy::start(&haproxy, &fleet.dns_address("proxy"));
        proxy.expect(&["local1", "local2"]);

        fleet.drain("local2", "api", HTTP_PORT);
        proxy.expect(&["local1"]);
        fleet.fail_check("local1", "api", HTTP_PORT);
        proxy.expect(&["regional"]);
        fleet.pass_check("local1", "api", HTTP_PORT);
        proxy.expect(&["local1"]);

        fleet.drain("local1", "api", HTTP_PORT);
        proxy.expect(&["regional"]);
        fleet.drain("regional", "api", HTTP_PORT);
        proxy.expect(&["remote"]);
        fleet.undrain("regional", "api", HTTP_PORT);
        proxy.expect(&["regional"]);
        fleet.undrain("local2", "api", HTTP_PORT);
        proxy.expect(&["local2"]);
        fleet.settle();

        fleet.switch_off("local2");
        proxy.expect(&["regional"]);
        fleet.start(&["local2"]);
        proxy.expect(&["local2"]);
    });
}
