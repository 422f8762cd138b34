//! A machine with an address, files and at most one agent process.

use std::net::IpAddr;

use rustix::process::Signal;
use support::{Agent, Dir, Starting, binary, key_file, own_address};

use super::sampler::{Cursor, DNS_PORT, HTTP_PORT, Sampler};
use crate::routines::observer::{Observer, Phase, Step};

pub struct Host {
    /// The installed binary.
    pub program: String,
    /// Further flags for the agent's next start.
    pub flags: Vec<String>,
    /// The services in the settings, with their ports.
    pub services: Vec<(&'static str, u16)>,
    name: String,
    observer: Observer,
    sampler: Option<Sampler>,
    agent: Option<Agent>,
    ip: IpAddr,
    cursor: Cursor,
    /// Declared after the agent, so that its files outlive it.
    dir: Dir,
}

impl Host {
    pub fn new(name: &str, observer: &Observer) -> Self {
        observer.record(name, Step::Install);
        Host {
            program: binary::path().into(),
            flags: Vec::new(),
            services: Vec::new(),
            name: name.into(),
            observer: observer.clone(),
            sampler: None,
            agent: None,
            ip: own_address().ip(),
            cursor: Cursor::default(),
            dir: Dir::new(),
        }
    }

    pub fn gossip_address(&self) -> String {
        format!("{}:7480", self.ip)
    }

    pub fn dns_address(&self) -> String {
        format!("{}:{DNS_PORT}", self.ip)
    }

    pub fn write_key(&self, key: &str) -> String {
        key_file(&self.dir, "keys", &[key])
    }

    pub fn write_settings(&self, join: &[String], key: &str, timeouts: &str) {
        let (ip, data_dir, key_file) = (self.ip, self.dir.path("data"), self.write_key(key));
        let mut settings = format!(
            "log_level = 'error'\njoin = {join:?}\ndns = '{ip}:{DNS_PORT}'\n\
             data_dir = '{data_dir}'\nkey_file = '{key_file}'\n{timeouts}\n"
        );
        for (name, port) in &self.services {
            settings += &format!("[[service]]\nname = '{name}'\nport = {port}\n");
        }
        self.dir.write("rumord.toml", &settings);
    }

    pub fn agent(&mut self) -> &mut Agent {
        self.agent.as_mut().expect("the agent has started")
    }

    /// Starts the agent, which is sampled from its first answer on.
    pub fn start(&mut self) {
        // This ends the frozen process of a host that was switched off.
        self.agent = None;
        self.enter(Phase::Starting);
        let (observer, cursor) = (self.observer.clone(), self.cursor.clone());
        self.sampler = Some(Sampler::spawn(observer, self.name.clone(), self.ip, cursor));
        self.launch();
    }

    /// Starts a process, and waits until it listens.
    pub fn launch(&mut self) {
        let (gossip, http) = (self.gossip_address(), format!("{}:{HTTP_PORT}", self.ip));
        let settings = self.dir.path("rumord.toml");
        let mut flags = vec!["--config", &settings, "--bind", &gossip, "--http", &http];
        flags.extend(self.flags.iter().map(String::as_str));
        self.agent = Some(Starting::spawn_program(&[&self.program], &self.name, &flags).ready());
        self.enter(Phase::Running);
    }

    pub fn stop(&mut self) {
        self.enter(Phase::Leaving);
        self.end(Signal::TERM);
        self.sampler = None;
        self.enter(Phase::Stopped);
    }

    pub fn announce_restart(&mut self) {
        self.enter(Phase::Restarting);
        self.end(Signal::USR2);
    }

    pub fn crash(&mut self, signal: Signal) {
        self.sampler = None;
        self.enter(Phase::Crashed);
        self.agent().signal(signal);
    }

    pub fn enter(&self, phase: Phase) {
        self.observer.record(&self.name, Step::Enter(phase));
    }

    fn end(&mut self, signal: Signal) {
        self.agent().signal(signal);
        let status = self.agent().wait_for_end();
        assert!(status.success(), "{} ended with {status}", self.name);
    }
}
