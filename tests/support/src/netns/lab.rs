//! A test network: one namespace per host, connected by a bridge.
//!
//! Each namespace is held by a process that exits when its pipe closes, so nothing is left behind
//! however the test ends.

use std::fmt::Write as _;
use std::fs::File;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::os::fd::AsFd;
use std::panic::resume_unwind;
use std::thread;

use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

use super::{Host, configure, hold};
use crate::Process;

/// Maximum number of hosts.
const HOSTS_MAX: usize = 200;

/// A network namespace.
pub struct Namespace {
    holder: Process,
    net: File,
}

impl Namespace {
    /// Creates a namespace with only a loopback interface.
    fn new() -> Self {
        let holder = hold(&["--net"], "ip link set lo up");
        let net = File::open(format!("/proc/{}/ns/net", holder.id())).expect("open the namespace");
        Namespace { holder, net }
    }

    /// The process that holds it.
    fn pid(&self) -> u32 {
        self.holder.id()
    }

    /// Runs `work` inside the namespace. Processes that `work` starts stay inside.
    pub fn inside<T: Send>(&self, work: impl FnOnce() -> T + Send) -> T {
        let name = thread::current().name().unwrap_or("inside").to_owned();
        thread::scope(|scope| {
            let worker = thread::Builder::new().name(name).spawn_scoped(scope, || {
                move_into_link_name_space(self.net.as_fd(), Some(LinkNameSpaceType::Network))
                    .expect("enter the namespace");
                work()
            });
            match worker.expect("spawn a thread").join() {
                Ok(done) => done,
                Err(panic) => resume_unwind(panic),
            }
        })
    }
}

/// Hosts, numbered from 1, on one segment.
pub struct Lab {
    /// The hosts, starting with number 1.
    pub hosts: Vec<Host>,
    /// Holds the bridges. Declared last, so that the agents are dropped first.
    pub hub: Namespace,
}

impl Lab {
    /// `count` hosts, each with the addresses of [`v4`] and [`v6`] of its number.
    pub fn new(count: usize) -> Self {
        let lab = Lab::without_addresses(count);
        thread::scope(|scope| {
            for (host, number) in lab.hosts.iter().zip(1..) {
                scope.spawn(move || {
                    host.ip(&format!(
                        "addr add {}/24 dev eth0\naddr add {}/64 dev eth0 nodad\n",
                        v4(number),
                        v6(number)
                    ));
                });
            }
        });
        lab
    }

    /// `count` hosts that are connected and have no addresses yet.
    pub fn without_addresses(count: usize) -> Self {
        assert!(count <= HOSTS_MAX);
        let hub = Namespace::new();
        let spaces: Vec<Namespace> = thread::scope(|scope| {
            let started: Vec<_> = (0..count).map(|_| scope.spawn(Namespace::new)).collect();
            let joined = started.into_iter().map(|space| space.join());
            joined
                .map(|space| space.expect("create a namespace"))
                .collect()
        });
        let hosts = spaces.into_iter().map(Host::new).collect();
        let lab = Lab { hosts, hub };
        lab.connect("hub", "v", "eth0");
        lab
    }

    /// Connects all hosts to a further segment through a new `interface`.
    pub fn add_segment(&self, interface: &str) {
        self.connect(
            &format!("{interface}-hub"),
            &format!("{interface}-v"),
            interface,
        );
    }

    fn connect(&self, bridge: &str, port: &str, interface: &str) {
        let mut script = format!("link add {bridge} type bridge\nlink set {bridge} up\n");
        for (host, number) in self.hosts.iter().zip(1..) {
            let _ = write!(
                script,
                "link add {port}{number} type veth peer name {interface} netns {}\n\
                 link set {port}{number} master {bridge} up\n",
                host.space.pid()
            );
        }
        self.hub
            .inside(|| configure("ip", &["-batch", "-"], &script));
        self.on_all(|host| host.ip(&format!("link set {interface} up\n")));
    }

    /// Runs `work` on all hosts at the same time.
    pub fn on_all<T: Send>(&self, work: impl Fn(&Host) -> T + Sync) -> Vec<T> {
        on_all(&self.hosts, work)
    }
}

/// Runs `work` on `hosts` at the same time.
pub fn on_all<T: Send>(hosts: &[Host], work: impl Fn(&Host) -> T + Sync) -> Vec<T> {
    let name = thread::current().name().unwrap_or("on all").to_owned();
    let work = &work;
    thread::scope(|scope| {
        let workers: Vec<_> = hosts
            .iter()
            .map(|host| {
                let builder = thread::Builder::new().name(name.clone());
                let worker = builder.spawn_scoped(scope, move || work(host));
                worker.expect("spawn a thread")
            })
            .collect();
        let joined = workers.into_iter().map(|worker| worker.join());
        joined
            .map(|done| done.unwrap_or_else(|panic| resume_unwind(panic)))
            .collect()
    })
}

/// The IPv4 address of a host. Numbers above 100 serve as replacement addresses.
pub fn v4(number: usize) -> IpAddr {
    let number = u8::try_from(number).expect("the host number is in range");
    Ipv4Addr::new(10, 77, 0, number).into()
}

/// The unique local IPv6 address of a host.
pub fn v6(number: usize) -> IpAddr {
    let number = u16::try_from(number).expect("the host number is in range");
    Ipv6Addr::new(0xfd77, 0, 0, 0, 0, 0, 0, number).into()
}
