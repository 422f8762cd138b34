//! Hosts with a member and a web server each, and the faults of their gossip.

use std::net::TcpListener;

use axum::Router;
use rumord::{Node, Status};
use rustix::process::Signal;
use support::count;
use support::netns::{Lab, v4};
use support::tools::clean;
use tokio::runtime::{Builder, Runtime};

use super::{Backends, SERVICES};
use crate::cluster::alive;

pub const HTTP: &str = "127.0.0.1:7481";
pub const DNS: &str = "127.0.0.1:7453";

/// The kind of member on the first host.
#[derive(Clone, Copy, PartialEq)]
pub enum Observer {
    Agent,
    Embedded,
}

pub struct Site {
    /// The first member, if it is embedded.
    pub node: Option<Node>,
    /// Its threads are on the first host.
    pub runtime: Runtime,
    pub lab: Lab,
}

impl Site {
    pub fn start(hosts: usize, backends: Backends, observer: Observer) -> Self {
        let mut lab = Lab::new(hosts);
        let runtime = lab.hosts[0].inside(|| {
            Builder::new_multi_thread()
                .worker_threads(1)
                .enable_all()
                .build()
                .unwrap()
        });
        let seed = v4(1).to_string();
        let mut node = None;

        for (host, number) in lab.hosts.iter_mut().zip(1..) {
            let listener = host.inside(|| TcpListener::bind((v4(number), 80)).unwrap());
            runtime.spawn(serve(listener));

            let name = format!("n{number}");
            let services = SERVICES
                .iter()
                .zip(backends)
                .filter_map(|(service, hosts)| hosts.contains(&number).then_some(*service));
            if number == 1 && observer == Observer::Embedded {
                let builder = Node::builder()
                    .name(name)
                    .cluster("lab")
                    .bind((v4(1), 7480));
                let builder =
                    services.fold(builder, |builder, service| builder.service(service, 80));
                node = Some(host.inside(|| runtime.block_on(builder.spawn()).unwrap()));
            } else {
                let services =
                    Vec::from_iter(services.map(|service| format!("--service={service}=80")));
                let mut flags = vec!["--http", HTTP, "--dns", DNS, "--join", &seed];
                flags.extend(services.iter().map(String::as_str));
                host.start(&name, &flags);
            }
        }

        alive(&lab, hosts);
        Site { node, runtime, lab }
    }

    /// The number of members that the first lists as dead, unless it has exited.
    pub fn dead(&self) -> Option<usize> {
        match &self.node {
            Some(node) => Some(node.snapshot().count(Status::Dead)),
            None => self.lab.hosts[0].ask(|agent| Some(count(&agent.members(0)?, "dead") as usize)),
        }
    }

    pub fn command(&self, number: usize, line: &str) {
        clean(&self.lab.hosts[number - 1].ask(|agent| agent.command_line(line)));
    }

    pub fn forget(&self, name: &str) {
        match &self.node {
            Some(node) => {
                _ = self
                    .runtime
                    .block_on(node.peer(name).unwrap().force_forget())
                    .unwrap()
            }
            None => self.command(1, &format!("forget --force {name}")),
        }
    }

    /// Blocks only the gossip between the first `size` hosts and the others.
    pub fn split(&self, size: usize) {
        for (host, number) in self.lab.hosts.iter().zip(1..) {
            let operator = if number <= size { ">" } else { "<=" };
            let from = format!("iif eth0 ip saddr {operator} {}", v4(size));
            host.filter(&format!(
                "{from} th dport 7480 drop\n{from} th sport 7480 drop"
            ));
        }
    }

    pub fn block_gossip(&self) {
        self.lab
            .on_all(|host| host.filter("th dport 7480 drop\nth sport 7480 drop"));
    }

    /// The web servers keep running, so that a request to one of them shows in the result.
    pub fn freeze(&self, numbers: &[usize]) {
        for number in numbers {
            self.lab.hosts[number - 1].ask(|agent| agent.signal(Signal::STOP));
        }
    }

    pub fn stop_agent(&self) {
        self.lab.hosts[0].ask(|agent| agent.signal(Signal::TERM));
    }

    pub fn heal(&self) {
        self.lab.on_all(|host| host.filter(""));
        for host in &self.lab.hosts[1..] {
            host.ask(|agent| agent.signal(Signal::CONT));
        }
    }
}

/// Answers every request with the listener's IP address.
async fn serve(listener: TcpListener) {
    let ip = listener.local_addr().unwrap().ip();
    listener.set_nonblocking(true).unwrap();

    let listener = tokio::net::TcpListener::from_std(listener).unwrap();
    let router: Router = Router::new().fallback(move || async move { ip.to_string() });
    axum::serve(listener, router).await.unwrap();
}
