//! A machine with an address, files and at most one agent process.

use std::net::IpAddr;
use std::time::Duration;

use rcgen::{CertificateParams, ExtendedKeyUsagePurpose};
use rustix::process::Signal;
use support::http::{self, Client};
use support::{Agent, Dir, Starting, binary, key_file, own_address};

use super::sampler::{Cursor, DNS_PORT, Sampler};
use crate::http::security::files::Authority;
use crate::routines::observer::{Observer, Phase, Step};

pub const HTTP_PORT: u16 = 7481;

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
    /// The issuer of the agent's certificate, if it uses TLS.
    authority: Option<Authority>,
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
            authority: None,
            dir: Dir::new(),
        }
    }

    pub fn gossip_address(&self) -> String {
        format!("{}:7480", self.ip)
    }

    pub fn dns_address(&self) -> String {
        format!("{}:{DNS_PORT}", self.ip)
    }

    pub fn settings_path(&self) -> String {
        self.dir.path("rumord.toml")
    }

    /// Writes a new certificate and key. The first call turns TLS on for the next start.
    pub fn issue_certificate(&mut self) {
        let authority = self.authority.get_or_insert_with(|| Authority::new("ca"));
        let params = CertificateParams::new([self.ip.to_string()]).unwrap();
        authority.issue(
            &self.dir,
            "tls",
            params,
            ExtendedKeyUsagePurpose::ServerAuth,
        );
    }

    fn url(&self) -> String {
        let scheme = self.authority.as_ref().map_or("http", |_| "https");
        format!("{scheme}://{}:{HTTP_PORT}", self.ip)
    }

    pub fn client(&self, timeout: Duration) -> Client {
        let mut config = http::config().timeout_global(Some(timeout));
        if let Some(authority) = &self.authority {
            config = config.tls_config(authority.trust());
        }
        Client::with_config(self.url(), config)
    }

    /// The flags with which a command reaches the agent.
    pub fn connection_flags(&self) -> Vec<String> {
        let mut flags = vec!["--http".into(), self.url()];
        if let Some(authority) = &self.authority {
            flags.extend(["--ca-file".into(), authority.file(&self.dir, "ca")]);
        }
        flags
    }

    pub fn write_key(&self, key: &str) -> String {
        key_file(&self.dir, "keys", &[key])
    }

    pub fn write_settings(&self, join: &[String], key: &str, timeouts: &str) {
        let (ip, data_dir, key_file) = (self.ip, self.dir.path("data"), self.write_key(key));
        let mut settings = format!(
            "log_level = 'error'\njoin = {join:?}\ndns = '{ip}:{DNS_PORT}'\nhttp = '{ip}:{HTTP_PORT}'\n\
             data_dir = '{data_dir}'\nkey_file = '{key_file}'\n{timeouts}\n"
        );
        if self.authority.is_some() {
            let tls = self.dir.path("tls");
            settings += &format!("tls_cert = '{tls}.crt'\ntls_key = '{tls}.key'\n");
        }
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
        self.sampler = Some(Sampler::spawn(
            observer,
            self.name.clone(),
            self.ip,
            cursor,
            |timeout| self.client(timeout),
        ));
        self.launch();
    }

    /// Starts a process, and waits until it listens.
    pub fn launch(&mut self) {
        let (gossip, http) = (self.gossip_address(), format!("{}:{HTTP_PORT}", self.ip));
        let settings = self.settings_path();
        let mut flags = vec!["--config", &settings, "--bind", &gossip, "--http", &http];
        // This is the default. A routine never loses most of its hosts, so it opens no connection.
        flags.push("--doubt-timeout=1h");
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

    pub fn stop_sampling(&mut self) {
        self.sampler = None;
    }

    /// Keeps the agent from noticing that the others end, and trying their ports.
    pub fn freeze(&mut self) {
        if let Some(agent) = &mut self.agent
            && agent.is_running()
        {
            agent.signal(Signal::STOP);
        }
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
