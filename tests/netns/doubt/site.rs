//! Hosts with a member and a web server each, and their faults.

use std::collections::BTreeMap;
use std::net::TcpListener;
use std::sync::Mutex;

use axum::Router;
use rumord::{Node, ServiceInstance, Status};
use rustix::process::Signal;
use serde_json::json;
use support::netns::{Host, Lab, v4};
use support::tools::{clean, run};
use support::{Agent, Dir, Starting, count, http};
use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinHandle;

use super::clients::number;
use super::{SERVICES, Situation};
use crate::link_marks::await_mark;

pub const HTTP: &str = "127.0.0.1:7481";
/// The Traefik route that has the instances of all services.
pub const SHARED_ROUTE: &str = "shared";

/// The kind of member on the first host.
#[derive(Clone, Copy, PartialEq)]
pub enum Observer {
    Agent,
    Embedded,
}

pub struct Site {
    /// The first member, if it is embedded.
    pub node: Option<Node>,
    /// The web servers, by host number.
    backends: Mutex<BTreeMap<usize, JoinHandle<()>>>,
    /// The agents that have started on spare hosts.
    spares: Mutex<Vec<Agent>>,
    /// Its threads are on the first host.
    pub runtime: Runtime,
    pub lab: Lab,
}

impl Site {
    pub fn start(situation: &Situation, observer: Observer) -> Self {
        let mut lab = Lab::new(situation.hosts + situation.spares);
        let runtime = lab.hosts[0].inside(|| {
            Builder::new_multi_thread()
                .worker_threads(1)
                .enable_all()
                .build()
                .unwrap()
        });

        let mut node = None;
        for (host, number) in lab.hosts.iter_mut().zip(1..=situation.hosts) {
            let name = format!("n{number}");
            if number == 1 && observer == Observer::Embedded {
                let builder = Node::builder().name(name).cluster("lab").insecure(true);
                let spawn = builder.bind((v4(1), 7480)).spawn();
                node = Some(host.inside(|| runtime.block_on(spawn).unwrap()));
            } else {
                let flags = agent_flags(number);
                let mut flags = Vec::from_iter(flags.iter().map(String::as_str));
                flags.extend(situation.flags.iter().filter(|_| number > 1));
                host.start(&name, &flags);
            }
        }

        let site = Site {
            node,
            backends: Mutex::default(),
            spares: Mutex::default(),
            runtime,
            lab,
        };
        for number in 1..=site.lab.hosts.len() {
            site.start_backend(number);
        }
        for (service, numbers) in SERVICES.iter().zip(situation.before) {
            for &number in numbers {
                site.register(number, service, &[]);
            }
        }
        site.command(2, &format!("wait --alive {} --converged", situation.hosts));
        site
    }

    fn host(&self, number: usize) -> &Host {
        &self.lab.hosts[number - 1]
    }

    /// Whether the first member is an agent.
    pub fn has_agent(&self) -> bool {
        self.node.is_none()
    }

    /// The number of members that the first lists as dead, unless it has exited.
    pub fn dead(&self) -> Option<usize> {
        match &self.node {
            Some(node) => Some(node.snapshot().count(Status::Dead)),
            None => self
                .host(1)
                .ask(|agent| Some(count(&agent.members(0)?, "dead") as usize)),
        }
    }

    pub fn command(&self, number: usize, line: &str) {
        clean(&self.host(number).ask(|agent| agent.command_line(line)));
    }

    /// Registers an instance that has its service's own route and the shared one.
    pub fn register(&self, number: usize, service: &str, tags: &[&str]) {
        if let (1, Some(node)) = (number, &self.node) {
            let registration = node.register_instance(ServiceInstance::new(service, 80));
            self.runtime.block_on(registration).unwrap();
            return;
        }

        let mut tags = Vec::from_iter(tags.iter().map(ToString::to_string));
        for route in [service, SHARED_ROUTE] {
            tags.extend([
                format!("traefik.http.routers.{route}.rule=PathPrefix(`/{route}`)"),
                format!("traefik.http.routers.{route}.service={route}"),
                format!("traefik.http.services.{route}.loadbalancer.passhostheader=true"),
            ]);
        }

        let path = format!("/v1/self/services/{service}");
        // Traefik's watch, as with Consul, misses an instance that changes neither the checks nor the tags.
        let check = json!({"ttl": "1h", "status": "passing"});
        let body = json!({"port": 80, "tags": tags, "checks": [check]}).to_string();
        let answer = self
            .host(number)
            .inside(|| http::Client::new(HTTP).put(&path, &body));
        std::assert_matches!(answer.unwrap().status, 200 | 201);
    }

    pub fn forget(&self, name: &str) {
        match &self.node {
            Some(node) => {
                let forgetting = node.force_forget(name.parse().unwrap());
                self.runtime.block_on(forgetting).unwrap();
            }
            None => self.command(1, &format!("forget --force {name}")),
        }
    }

    /// Starts an agent with an instance of `web`.
    pub fn start_spare(&self, number: usize) {
        let flags = agent_flags(number);
        let mut flags = Vec::from_iter(flags.iter().map(String::as_str));
        flags.extend(["--cluster", "lab"]);

        let start =
            || Starting::spawn_with_default_bind(&[], &format!("n{number}"), &flags).ready();
        let agent = self.host(number).inside(start);
        self.spares.lock().unwrap().push(agent);
        self.register(number, "web", &[]);
    }

    pub fn start_backend(&self, number: usize) {
        let listener = self
            .host(number)
            .inside(|| TcpListener::bind((v4(number), 80)).unwrap());
        let server = self.runtime.spawn(serve(listener));
        self.backends.lock().unwrap().insert(number, server);
    }

    pub fn stop_backend(&self, number: usize) {
        self.backends.lock().unwrap()[&number].abort();
    }

    /// Registers a further instance on another port, whose listener never closes.
    pub fn start_exporter(&self, number: usize) {
        let listener = self
            .host(number)
            .inside(|| TcpListener::bind((v4(number), 9100)).unwrap());
        self.runtime.spawn(serve(listener));

        let register =
            || http::Client::new(HTTP).put("/v1/self/services/exporter", r#"{"port": 9100}"#);
        assert_eq!(self.host(number).inside(register).unwrap().status, 201);
        self.command(number, "wait --converged");
    }

    /// The hosts that glibc finds for `service` on the first host, with n1 and n2 as name servers.
    pub fn look_up(&self, service: &str) -> Vec<usize> {
        let dir = Dir::new();
        let servers = format!("nameserver {}\nnameserver {}\n", v4(1), v4(2));
        let file = dir.write("resolv.conf", &servers);

        let script = r#"mount --bind "$1" /etc/resolv.conf && { getent hosts "$2" || true; }"#;
        let name = format!("{service}.service.rumord");
        let arguments = ["--mount", "sh", "-c", script, "sh", &file, &name];
        let found = clean(&self.host(1).inside(|| run("unshare", &arguments, "")));
        found.split_whitespace().filter_map(number).collect()
    }

    /// Blocks only the gossip between the first `size` hosts and the others.
    pub fn split(&self, size: usize) {
        for (host, number) in self.lab.hosts.iter().zip(1..) {
            let operator = if number <= size { ">" } else { "<=" };
            host.filter(&drop_gossip(&format!("ip saddr {operator} {}", v4(size))));
        }
    }

    /// Blocks all gossip of these hosts.
    pub fn block(&self, numbers: &[usize]) {
        let addresses = Vec::from_iter(numbers.iter().map(|&number| v4(number).to_string()));
        let rules = ["saddr", "daddr"]
            .map(|end| drop_gossip(&format!("ip {end} {{ {} }}", addresses.join(", "))));
        self.lab.on_all(|host| host.filter(&rules.join("\n")));
    }

    /// Makes a host lose much of its incoming gossip, and waits until the second host knows of its mark.
    pub fn make_lossy(&self, number: usize) {
        let rules = ["dport", "sport"]
            .map(|end| format!("iif eth0 th {end} 7480 numgen random mod 100 < 40 drop"));
        // A datagram has that port at both ends, and must meet only one rule.
        self.host(number)
            .filter(&rules.join("\nth dport 7480 accept\n"));

        await_mark(self.host(2), &format!("n{number}"));
    }

    /// Drops all of its traffic except DNS, which stands for a second network of the name servers.
    pub fn cut_off_first_host(&self) {
        let address = v4(1);
        self.lab.on_all(|host| {
            host.filter(&format!(
                "th dport 53 accept\nth sport 53 accept\n\
                 iif eth0 ip saddr {address} drop\niif eth0 ip daddr {address} drop"
            ));
        });
    }

    pub fn power_off(&self, numbers: &[usize]) {
        self.freeze(numbers);
        for &number in numbers {
            self.host(number).ip("link set eth0 down\n");
        }
    }

    /// The web servers keep running, so that a request to one of them shows in the result.
    pub fn freeze(&self, numbers: &[usize]) {
        for &number in numbers {
            self.host(number).ask(|agent| agent.signal(Signal::STOP));
        }
    }

    pub fn stop_agent(&self) {
        self.host(1).ask(|agent| agent.signal(Signal::TERM));
    }

    pub fn heal(&self) {
        self.lab.on_all(|host| host.filter(""));
        for host in &self.lab.hosts[1..] {
            host.ask(|agent| agent.signal(Signal::CONT));
        }
    }
}

fn agent_flags(number: usize) -> [String; 7] {
    let dns = format!("{}:53", v4(number));
    let seed = v4(1).to_string();
    // The clients include proxies, whose recipes have this setting.
    let marking = "--mark-faulty-link=omit";
    ["--http", HTTP, "--dns", &dns, "--join", &seed, marking].map(String::from)
}

/// The rules that drop the gossip for which `condition` holds.
fn drop_gossip(condition: &str) -> String {
    format!("iif eth0 {condition} th dport 7480 drop\niif eth0 {condition} th sport 7480 drop")
}

/// Answers every request with the listener's IP address.
async fn serve(listener: TcpListener) {
    let ip = listener.local_addr().unwrap().ip();
    listener.set_nonblocking(true).unwrap();

    let listener = tokio::net::TcpListener::from_std(listener).unwrap();
    let router: Router = Router::new().fallback(move || async move { ip.to_string() });
    axum::serve(listener, router).await.unwrap();
}
