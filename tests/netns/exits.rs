//! Exit detection under the faults that imitate or hide a process exit.

use std::net::SocketAddr;
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Resource, Rlimit, Signal, getrlimit, prlimit};
use support::netns::{Host, Lab, status, v4};
use support::watches::{accepted_watches, await_watches, knows_exit};
use support::{Agent, Cluster, poll};

use crate::cluster::all_alive;
use crate::proxy::Proxy;

/// The length of a fault: enough for a suspicion, and well below the pause tolerance.
const FAULT: Duration = Duration::from_millis(1500);
const TCP_RESET: &str = "tcp dport 7480 tcp flags & rst == 0 reject with tcp reset";
const DROP_FIN: &str = "tcp sport 7480 tcp flags & fin == fin drop";

/// Three observers and the target `n4`.
struct Setup {
    lab: Lab,
    cluster: Cluster,
}

/// Runs `test` with and without encryption. The target is not yet started.
fn plain_and_encrypted(test: fn(Setup)) {
    let run = |cluster| {
        let lab = Lab::new(4);
        let mut setup = Setup { lab, cluster };
        (1..=3).for_each(|number| setup.start(number));
        test(setup);
    };
    thread::scope(|scope| {
        scope.spawn(|| run(Cluster::new(&["--profile=lan"])));
        run(Cluster::new(&["--profile=lan"]).encrypted());
    });
}

fn gossip_address(number: usize) -> SocketAddr {
    (v4(number), 7480).into()
}

impl Setup {
    fn start(&mut self, number: usize) {
        let (bind, seed) = (gossip_address(number).to_string(), v4(1).to_string());
        let flags = ["--bind", &bind, "--join", &seed];
        self.lab.hosts[number - 1].launch(&self.cluster, number - 1, &flags);
    }

    fn start_target(&mut self) {
        self.start(4);
        self.await_recovery();
    }

    fn kill_target(&mut self) {
        self.lab.hosts[3].kill();
    }

    fn target(&self) -> &Host {
        &self.lab.hosts[3]
    }

    fn signal(&self, signal: Signal) {
        self.target().ask(|agent| agent.signal(signal));
    }

    fn observers(&self) -> std::slice::Iter<'_, Host> {
        self.lab.hosts[..3].iter()
    }

    fn await_recovery(&self) {
        all_alive(&self.lab);
        self.target().ask(|agent| await_watches(agent, 2));
    }

    fn await_exit(&self) {
        for host in self.observers() {
            host.ask(|agent| poll("the exit", || knows_exit(agent, "n4").then_some(())));
        }
    }

    /// Asserts that no observer reports an exit for the length of a fault.
    fn assert_no_exit(&self, fault: &str) {
        let end = Instant::now() + FAULT;
        while Instant::now() < end {
            for host in self.observers() {
                assert!(!host.ask(|agent| knows_exit(agent, "n4")), "{fault}");
            }
            thread::sleep(FAULT / 6);
        }
    }

    /// Asserts that the target's death is found by probes alone.
    fn await_ordinary_death(&self, fault: &str) {
        for host in self.observers() {
            host.wait_for(fault, |table| status(table, "n4") == "dead");
            assert!(!host.ask(|agent| knows_exit(agent, "n4")), "{fault}");
        }
    }

    fn assert_no_deaths(&self) {
        assert_eq!(self.lab.on_all(|host| host.events("member-dead")), [0; 4]);
    }
}

/// Sets the descriptor limit of the host's agent. `None` restores it.
fn limit_descriptors(host: &Host, limit: Option<u64>) {
    let pid = Pid::from_raw(host.ask(Agent::pid) as i32).unwrap();
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let current = limit.or(current);
    prlimit(Some(pid), Resource::Nofile, Rlimit { current, maximum }).unwrap();
}

pub fn rejects_and_stalls_are_not_exits() {
    plain_and_encrypted(|mut setup| {
        setup.start_target();
        let target = setup.target();
        let reject = |code: &str| format!("iifname eth0 reject with icmpx type {code}");
        let both = format!("{TCP_RESET}\n{}", reject("port-unreachable"));
        let silence = "iifname eth0 drop".to_owned();
        for rules in [
            reject("port-unreachable"),
            reject("admin-prohibited"),
            both,
            silence,
        ] {
            target.filter(&rules);
            setup.assert_no_exit(&rules);
            target.clear_filter();
            setup.await_recovery();
        }

        setup.signal(Signal::STOP);
        setup.assert_no_exit("SIGSTOP");
        setup.signal(Signal::CONT);
        setup.await_recovery();

        limit_descriptors(target, Some(0));
        setup.assert_no_exit("no descriptors");
        limit_descriptors(target, None);

        // A firewall that has lost its state resets a watch at the next keepalive.
        setup.observers().for_each(|host| {
            host.filter("tcp sport 7480 tcp flags & rst == 0 reject with tcp reset")
        });
        target.filter(TCP_RESET);
        poll("the keepalives", || {
            setup.assert_no_exit("TCP resets");
            target.ask(accepted_watches).is_empty().then_some(())
        });
        setup.signal(Signal::STOP);
        setup.assert_no_exit("TCP resets and SIGSTOP");
        setup.signal(Signal::CONT);
        setup.lab.on_all(Host::clear_filter);
        setup.await_recovery();
        setup.assert_no_deaths();
    });
}

pub fn a_kill_is_found_even_if_its_signs_are_lost() {
    plain_and_encrypted(|mut setup| {
        setup.start_target();
        setup.observers().for_each(|host| host.filter(DROP_FIN));
        setup.kill_target();
        setup.observers().for_each(Host::clear_filter);
        setup.await_exit();

        setup.start_target();
        setup.observers().for_each(|host| host.filter(DROP_FIN));
        setup.kill_target();
        setup.await_ordinary_death("every FIN is lost");
        setup.observers().for_each(Host::clear_filter);

        setup.start_target();
        setup
            .observers()
            .for_each(|host| limit_descriptors(host, Some(0)));
        setup.kill_target();
        thread::sleep(2 * FAULT);
        setup
            .observers()
            .for_each(|host| limit_descriptors(host, None));
        setup.await_ordinary_death("the observers have no descriptors");
    });
}

pub fn a_proxy_causes_at_most_a_refuted_suspicion() {
    plain_and_encrypted(|mut setup| {
        let start_proxy = |setup: &Setup| Proxy::start(setup.target(), gossip_address(4));
        let proxy = start_proxy(&setup);
        setup.start_target();
        setup.signal(Signal::STOP);
        proxy.kill();
        setup.await_exit();
        setup.signal(Signal::CONT);
        all_alive(&setup.lab);
        setup.assert_no_deaths();

        // Each fault gets a new generation, because watchers distrust repeated signs.
        setup.kill_target();
        let proxy = start_proxy(&setup);
        setup.start_target();
        proxy.kill();
        setup.assert_no_exit("the proxy was killed");

        setup.kill_target();
        let proxy = start_proxy(&setup);
        setup.start_target();
        setup.kill_target();
        setup.await_ordinary_death("the proxy still accepts connections");

        setup.start_target();
        proxy.disconnect();
        setup.assert_no_exit("an idle timeout");
        setup.await_recovery();
    });
}

pub fn a_firewall_that_rejects_both_ways_isolates() {
    plain_and_encrypted(|mut setup| {
        setup.start_target();
        let target = setup.target();
        let rules = format!("{TCP_RESET}\nudp dport 7480 reject");
        target.filter(&rules);
        target.nft(&format!(
            "table inet faults {{\nchain leaving {{\ntype filter hook output priority 0;\n{rules}\n}}\n}}\n"
        ));
        target.wait_for("isolation", |table| support::count(table, "dead") == 3);
        assert_eq!(target.get("/v1/health/service/web").status, 503);
        assert_eq!(target.get("/v1/ring/key").json()["members"], 4);
        target.clear_filter();
        setup.await_recovery();
        assert_eq!(target.events("member-dead"), 0);
    });
}
