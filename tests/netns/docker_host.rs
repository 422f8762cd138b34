//! A host with a container bridge, one container, and another machine in its network.

use std::process::{Command, Output, Stdio};

use support::http::Client;
use support::netns::{Host, Lab};
use support::tools::{clean, run};
use support::{Dir, Lines, Process, binary};

/// The host's address on the bridge. In the network it has that of host 1.
pub const GATEWAY: &str = "172.17.0.1";

pub struct DockerHost {
    lab: Lab,
    dir: Dir,
}

impl DockerHost {
    pub fn new() -> Self {
        let lab = Lab::new(3);
        lab.add_segment("docker0");
        lab.hosts[0].ip(&format!("addr add {GATEWAY}/16 dev docker0\n"));
        lab.hosts[1].ip(&format!(
            "link del eth0\naddr add 172.17.0.2/16 dev docker0\nroute add default via {GATEWAY}\n"
        ));
        let dir = Dir::new();
        DockerHost { lab, dir }
    }

    pub fn host(&self) -> &Host {
        &self.lab.hosts[0]
    }

    pub fn container(&self) -> &Host {
        &self.lab.hosts[1]
    }

    /// The other machine, which is host 3.
    pub fn neighbour(&self) -> &Host {
        &self.lab.hosts[2]
    }

    /// Imports `dir` on the host. Returns the settings and the warnings.
    pub fn import(&self, dir: &Dir) -> (String, String) {
        let import = || binary::run(&["config", "import", &dir.path("")], &[]);
        let output = self.host().inside(import);
        let notes = String::from_utf8_lossy(&output.stderr).into_owned();
        (clean(&output), notes)
    }

    /// Starts an agent with nothing but `settings`, which need no key. Returns `None` if it refuses to start.
    pub fn start(&self, settings: &str) -> Option<Process> {
        let file = self.dir.write("rumord.toml", settings);
        let mut command = binary::command();
        command.envs([binary::INSECURE]).args([
            "agent",
            "--name",
            "n1",
            "--log-level",
            "error",
            "--config",
            &file,
        ]);
        let mut agent = self.spawn(command.stdout(Stdio::piped()));
        Lines::of(&mut agent.stdout).next().map(|_| agent)
    }

    /// Runs a client command on the host, with the settings of the last agent.
    pub fn command(&self, name: &str) -> Output {
        let file = self.dir.path("rumord.toml");
        self.host()
            .inside(|| binary::run(&[name, "--config", &file], &[]))
    }

    pub fn spawn(&self, command: &mut Command) -> Process {
        self.host().inside(|| Process::spawn(command))
    }

    /// Runs `script` on `client`, whose name server is `server`.
    pub fn shell(&self, client: &Host, server: &str, script: &str) -> Output {
        let text = format!("nameserver {server}\noptions attempts:1\n");
        let file = self.dir.write("resolv.conf", &text);
        let script =
            format!("set -e\nexport no_proxy='*'\nmount --bind {file} /etc/resolv.conf\n{script}");
        client.inside(|| run("unshare", &["--mount", "sh", "-c", &script], ""))
    }
}

/// The status of a request from `client`, or `None` if nothing listens.
pub fn status(
    client: &Host,
    address: &str,
    (method, path, body): (&str, &str, &str),
    headers: &[(&str, &str)],
) -> Option<u16> {
    let body = (method != "GET").then_some(body);
    let answer = client.inside(|| Client::new(address).send(method, path, headers, body));
    answer.map(|answer| answer.status)
}

pub const READ: (&str, &str, &str) = ("GET", "/v1/agent/self", "");
pub const REGISTER: (&str, &str, &str) = (
    "PUT",
    "/v1/agent/service/register",
    r#"{"Name": "web", "Address": "172.17.0.2", "Port": 80}"#,
);
