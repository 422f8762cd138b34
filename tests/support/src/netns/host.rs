//! A host: its namespace, its packet filter, and at most one agent.

use std::process::Output;

use serde_json::Value;

use super::{Namespace, configure};
use crate::{Agent, Answer, Cluster, Starting, binary, member};

/// One host of a network.
pub struct Host {
    // Declared first, so that the agent is dropped before its namespace.
    agent: Option<Agent>,
    /// The network namespace.
    pub space: Namespace,
    wrapper: Vec<String>,
}

impl Host {
    /// A host without an agent.
    pub fn new(space: Namespace) -> Self {
        Host {
            agent: None,
            space,
            wrapper: Vec::new(),
        }
    }

    /// Starts its agent and waits until it serves.
    pub fn start(&mut self, name: &str, arguments: &[&str]) {
        let all = [&["--cluster", "lab"], arguments].concat();
        let wrapper: Vec<&str> = self.wrapper.iter().map(String::as_str).collect();
        let starting = || Starting::spawn_with_default_bind(&wrapper, name, &all).ready();
        self.agent = Some(self.space.inside(starting));
    }

    /// Starts member `index` of `cluster` as the host's agent. `extra` must include `--bind`.
    pub fn launch(&mut self, cluster: &Cluster, index: usize, extra: &[&str]) {
        self.agent = Some(self.space.inside(|| cluster.launch(index, extra)));
    }

    /// Makes the agent use the name server `server`, through a resolv.conf written to `file`.
    pub fn use_name_server(&mut self, server: &str, file: &str) {
        let text = format!("nameserver {server}\noptions timeout:1 attempts:1\n");
        std::fs::write(file, text).expect("write resolv.conf");
        let script = format!("mount --bind {file} /etc/resolv.conf && exec \"$@\"");
        let wrapper = ["unshare", "--mount", "--", "sh", "-c", &script, "sh"];
        self.wrapper = wrapper.map(str::to_owned).to_vec();
    }

    /// Adds a variable to the environment of its later agents.
    pub fn set_variable(&mut self, name: &str, value: &str) {
        self.wrapper
            .extend(["env".to_owned(), format!("{name}={value}")]);
    }

    /// Kills its agent, if it runs one.
    pub fn kill(&mut self) {
        self.agent = None;
    }

    /// Whether it runs an agent.
    pub fn runs(&self) -> bool {
        self.agent.is_some()
    }

    /// Runs `work` with the agent, inside the namespace.
    pub fn ask<T: Send>(&self, work: impl FnOnce(&Agent) -> T + Send) -> T {
        let agent = self.agent.as_ref().expect("the host runs an agent");
        self.space.inside(|| work(agent))
    }

    /// Runs `work` inside the namespace.
    pub fn inside<T: Send>(&self, work: impl FnOnce() -> T + Send) -> T {
        self.space.inside(work)
    }

    /// Waits until the agent's table satisfies `wanted`.
    pub fn wait_for(&self, what: &str, wanted: impl Fn(&Value) -> bool + Send) -> Value {
        self.ask(|agent| agent.wait_for(what, wanted))
    }

    /// The current member table.
    pub fn table(&self) -> Value {
        self.ask(|agent| agent.members(0)).expect("GET /v1/members")
    }

    /// `GET path`.
    pub fn get(&self, path: &str) -> Answer {
        self.ask(|agent| agent.get(path)).expect(path)
    }

    /// The number of events of `kind` so far.
    pub fn events(&self, kind: &str) -> u64 {
        let label = format!("kind=\"{kind}\"");
        self.ask(|agent| agent.metric("rumord_events_total", &[&label])) as u64
    }

    /// Runs `rumord` as a client of its agent.
    pub fn client(&self, arguments: &[&str]) -> Output {
        self.ask(|agent| {
            let url = format!("http://{}", agent.http);
            binary::run(arguments, &[("RUMORD_HTTP", &url)])
        })
    }

    /// Runs an `ip -batch` script.
    pub fn ip(&self, script: &str) {
        self.space
            .inside(|| configure("ip", &["-batch", "-"], script));
    }

    /// Replaces the nftables input rules. Output is never filtered, because the sender would see an
    /// error that a real network does not give.
    pub fn filter(&self, rules: &str) {
        self.nft(&format!(
            "table inet faults {{\n}}\ndelete table inet faults\n\
             table inet faults {{\nchain arriving {{\n\
             type filter hook input priority 0; policy accept;\n{rules}\n}}\n}}\n"
        ));
    }

    /// Removes the input rules.
    pub fn clear_filter(&self) {
        self.nft("delete table inet faults\n");
    }

    /// Runs a script of nftables.
    pub fn nft(&self, script: &str) {
        self.space.inside(|| configure("nft", &["-f", "-"], script));
    }
}

/// The status of the member called `name`.
pub fn status(table: &Value, name: &str) -> String {
    let word = member(table, name)["status"].as_str();
    word.unwrap_or("unknown").to_owned()
}
