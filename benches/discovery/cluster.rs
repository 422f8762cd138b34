//! Starts rumord or Consul agents on fixed loopback ports.

use std::io::PipeWriter;
use std::process::{Child, Stdio};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use support::{Dir, key_file, poll};

use crate::clients::{DNS_PORT, HTTP_PORT, Http, address};
use crate::program::{NORMAL_PRIORITY, Program};

/// The priority of agents with the production setup is lowered by this much.
const PRODUCTION_NICENESS: u8 = 10;
/// The gossip port of agent 0. Other agents add their index.
const GOSSIP_PORT: usize = 10_000;
/// A gossip key for both programs. It protects nothing, because the network is private.
const KEY: &str = "cnVtb3JkIGRpc2NvdmVyeSBiZW5jaG1hcmsga2V5ISE=";

/// How the agents are configured.
enum Setup {
    /// One IP address, no encryption, and data in memory, so that agents do not compete for a disk.
    Plain,
    /// An IP address per agent, encryption, and data on disk. Agents log their verdicts to the
    /// pipe, and have a lower priority than the clients that time them.
    Production(PipeWriter),
}

/// Running agents, which are killed on drop. Agent 0 is the seed and Consul's leader.
pub struct Cluster {
    pub program: Program,
    pub agents: Vec<Child>,
    /// The number of Consul's servers, which are the first agents. More than one requires the production
    /// setup, because each server needs an IP address of its own.
    pub servers: usize,
    /// Shifts the agents' ports and IP addresses, so that several clusters can run at once.
    pub offset: usize,
    setup: Setup,
    /// Holds the data directories and the key file.
    dir: Dir,
}

impl Cluster {
    /// An empty cluster with the plain setup.
    pub fn new(program: &Program) -> Self {
        Self::create(program, Setup::Plain, "/dev/shm")
    }

    /// A cluster that is configured as in production and logs to `log`.
    pub fn production(program: &Program, log: PipeWriter) -> Self {
        let cluster = Self::create(program, Setup::Production(log), env!("CARGO_TARGET_TMPDIR"));
        key_file(&cluster.dir, "key", &[KEY]);
        cluster
    }

    fn create(program: &Program, setup: Setup, parent: &str) -> Self {
        Cluster {
            program: program.clone(),
            agents: Vec::new(),
            servers: 1,
            offset: 0,
            setup,
            dir: Dir::within(parent),
        }
    }

    /// Adds agents until there are `size`, and waits until each lists them all.
    pub fn grow(&mut self, size: usize) {
        for index in self.agents.len()..size {
            self.agents.push(self.spawn(index));
            self.http(0).await_list("/v1/catalog/nodes", index + 1);
        }
        for index in 0..self.agents.len() {
            self.http(index)
                .await_list("/v1/catalog/nodes", self.agents.len());
        }
    }

    /// Waits until all of Consul's servers vote.
    pub fn await_voters(&self) {
        if let Program::Consul = self.program {
            poll("the promotion of the servers", || {
                let raft: Value =
                    serde_json::from_slice(self.http(0).get("/v1/operator/raft/configuration")?)
                        .ok()?;
                let voters = raft["Servers"]
                    .as_array()?
                    .iter()
                    .filter(|server| server["Voter"] == true);
                (voters.count() == self.servers).then_some(())
            });
        }
    }

    /// A new client of the agent with this index.
    pub fn http(&self, index: usize) -> Http {
        Http::new(self.offset + index)
    }

    pub fn signal(&self, index: usize, signal: Signal) {
        kill_process(Pid::from_child(&self.agents[index]), signal).expect("the agent runs");
    }

    /// Restarts an agent with `rumord restart`, which announces the restart to its peers. For Consul,
    /// or if that command fails, the agent gets SIGTERM and is started again.
    pub fn restart(&mut self, index: usize) {
        if let Program::Rumord(_) = self.program {
            let mut command = self.program.command(NORMAL_PRIORITY);
            command.args([
                "restart",
                "--http",
                &address(HTTP_PORT + self.offset + index),
            ]);
            command.stdout(Stdio::null());
            if command.status().expect("the command starts").success() {
                return;
            }
            eprintln!("{} did not announce the restart", self.program);
        }

        self.signal(index, Signal::TERM);
        self.agents[index].wait().expect("the agent exits");
        self.agents[index] = self.spawn(index);
    }

    fn spawn(&self, index: usize) -> Child {
        let mut command = match &self.setup {
            Setup::Plain => {
                let mut command = self.program.command(NORMAL_PRIORITY);
                command.stdout(Stdio::null());
                command
            }
            Setup::Production(log) => {
                let log = || log.try_clone().expect("a free file descriptor");
                let mut command = self.program.command(PRODUCTION_NICENESS);
                command.stdout(log()).stderr(log());
                command
            }
        };

        command
            .current_dir(&self.dir)
            .args(self.arguments(index).split(' '))
            .stdin(Stdio::null());
        command.spawn().expect("the agent starts")
    }

    /// The IP address at which the agent with this index gossips.
    pub fn host(&self, index: usize) -> String {
        let number = self.offset + index;
        match self.setup {
            Setup::Plain => "127.0.0.1".into(),
            Setup::Production(_) => format!("127.1.{}.{}", number / 250, number % 250 + 1),
        }
    }

    /// An agent's arguments, separated by single spaces.
    fn arguments(&self, index: usize) -> String {
        let [gossip, http, dns] =
            [GOSSIP_PORT, HTTP_PORT, DNS_PORT].map(|port| port + self.offset + index);
        let host = self.host(index);
        let identity = match self.program {
            Program::Rumord(_) => {
                let [http, dns] = [http, dns].map(address);
                format!(
                    "--name n{index} --bind {host}:{gossip} --http {http} --dns {dns} \
                     --dns-zone consul"
                )
            }
            Program::Consul => format!(
                "-node n{index} -bind {host} -serf-lan-port {gossip} -http-port {http} \
                 -dns-port {dns} -hcl disable_update_check=true"
            ),
        };

        let setup = match (&self.program, &self.setup) {
            (Program::Rumord(_), Setup::Plain) => "--log-level error",
            (Program::Rumord(_), Setup::Production(_)) => {
                "--log-level warn --log-format json --key-file key"
            }
            (Program::Consul, Setup::Plain) => "-log-level err",
            (Program::Consul, Setup::Production(_)) => &format!("-log-level info -encrypt {KEY}"),
        };

        let seed = format!("{}:{}", self.host(0), GOSSIP_PORT + self.offset);
        let role = match (&self.program, index) {
            (Program::Rumord(_), 0) => "",
            // `-dev` would shorten the gossip intervals and indent the JSON.
            (Program::Consul, 0) => " -server -bootstrap",
            (Program::Consul, _) if index < self.servers => &format!(" -server --join {seed}"),
            _ => &format!(" --join {seed}"),
        };

        format!("agent --data-dir n{index} {identity} {setup}{role}")
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for agent in &mut self.agents {
            let _ = agent.kill();
        }
        for agent in &mut self.agents {
            let _ = agent.wait();
        }
    }
}
