//! Starts agents of either program on fixed loopback ports.

use std::fs;
use std::path::PathBuf;
use std::process::{self, Child, Command, Stdio};

use crate::agent::PROGRAM;
use crate::clients::{DNS_PORT, HTTP_PORT, Http, address};

const GOSSIP_PORT: usize = 10_000;

/// A program under test.
#[derive(Clone, Copy, Debug)]
pub enum Program {
    Rumord,
    Consul,
}

impl Program {
    pub fn installed() -> Vec<Program> {
        if consul().arg("version").status().is_ok() {
            return vec![Program::Rumord, Program::Consul];
        }
        eprintln!("consul is not on the PATH; measuring only rumord");
        vec![Program::Rumord]
    }
}

fn consul() -> Command {
    let mut command = Command::new("consul");
    command.env("CHECKPOINT_DISABLE", "1");
    command
}

/// Running agents, which are killed on drop. Agent 0 is the seed and Consul's server.
pub struct Cluster {
    pub program: Program,
    pub agents: Vec<Child>,
    /// The data directories. They are in memory, so that the agents do not compete for one disk.
    dir: PathBuf,
}

impl Cluster {
    pub fn new(program: Program) -> Self {
        let dir = PathBuf::from(format!("/dev/shm/rumord-discovery-{}", process::id()));
        fs::create_dir(&dir).expect("/dev/shm is writable");
        Cluster {
            program,
            agents: Vec::new(),
            dir,
        }
    }

    /// Adds agents until there are `size`, and waits until each lists them all.
    pub fn grow(&mut self, size: usize) {
        for index in self.agents.len()..size {
            let mut command = self.command(index);
            let child = command.stdin(Stdio::null()).stdout(Stdio::null()).spawn();
            self.agents.push(child.expect("the agent starts"));
            Http::new(0).await_list("/v1/catalog/nodes", index + 1);
        }
        for index in 0..self.agents.len() {
            Http::new(index).await_list("/v1/catalog/nodes", self.agents.len());
        }
    }

    fn command(&self, index: usize) -> Command {
        let (gossip, http, dns) = (GOSSIP_PORT + index, HTTP_PORT + index, DNS_PORT + index);
        let (mut command, mut arguments) = match self.program {
            Program::Rumord => {
                let [gossip, http, dns] = [gossip, http, dns].map(address);
                let arguments = format!(
                    "agent --name n{index} --bind {gossip} --http {http} --dns {dns} \
                     --dns-zone consul --log-level error"
                );
                (Command::new(PROGRAM), arguments)
            }
            Program::Consul => {
                let arguments = format!(
                    "agent -node n{index} -bind 127.0.0.1 -serf-lan-port {gossip} -http-port \
                     {http} -dns-port {dns} -log-level err -hcl disable_update_check=true"
                );
                (consul(), arguments)
            }
        };
        match (self.program, index) {
            (Program::Rumord, 0) => {}
            // `-dev` would shorten the gossip intervals and indent the JSON.
            (Program::Consul, 0) => arguments += " -server -bootstrap",
            _ => arguments += &format!(" --join {}", address(GOSSIP_PORT)),
        }
        command.args(arguments.split(' '));
        command
            .arg("--data-dir")
            .arg(self.dir.join(index.to_string()));
        command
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
        let _ = fs::remove_dir_all(&self.dir);
    }
}
