//! The scenario format: nodes, faults, commands and checks. Times are in seconds.

use std::fmt;
use std::path::Path;

use serde::{Deserialize, Serialize};

/// The contents of a file in `scenarios/`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Scenario {
    /// The scenario's purpose, and the public bug reports behind it.
    pub about: String,
    /// Nodes n1, n2 and so on.
    pub nodes: usize,
    /// Further flags of every agent.
    #[serde(default)]
    pub flags: Vec<String>,
    /// Nodes without a data directory.
    #[serde(default)]
    pub memory: Vec<String>,
    /// Nodes whose data directory is a small disk of its own, which can be filled.
    #[serde(default)]
    pub disks: Vec<String>,
    /// Total rate of at-least-once events; zero for none.
    #[serde(default)]
    pub events_per_second: f64,
    /// The initial key file, primary key first; empty for no encryption.
    #[serde(default = "one_key")]
    pub keys: Vec<String>,
    #[serde(default)]
    pub faults: Vec<Fault>,
    /// Operator commands.
    #[serde(default)]
    pub commands: Vec<Command>,
    #[serde(default)]
    pub checks: Vec<Check>,
    #[serde(default)]
    pub bounds: Bounds,
}

/// A fault and its schedule.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Fault {
    /// Start time, counted from the initial convergence.
    pub at: f64,
    /// Duration; `None` lasts to the end of the run.
    #[serde(rename = "for", default, skip_serializing_if = "Option::is_none")]
    pub length: Option<f64>,
    #[serde(flatten)]
    pub kind: Kind,
}

/// The kinds of fault. An empty list of `nodes` means all nodes.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(tag = "fault", rename_all = "snake_case", deny_unknown_fields)]
pub enum Kind {
    /// Drops a percentage of incoming packets.
    Loss {
        percent: u8,
        #[serde(default)]
        nodes: Vec<String>,
    },
    /// Delays incoming datagrams by `ms` plus up to `jitter_ms`, which reorders them.
    Delay {
        ms: u64,
        #[serde(default)]
        jitter_ms: u64,
        #[serde(default)]
        nodes: Vec<String>,
    },
    /// Duplicates a percentage of incoming datagrams.
    Twice {
        percent: u8,
        #[serde(default)]
        nodes: Vec<String>,
    },
    /// Flips one bit in a percentage of incoming datagrams.
    Flip {
        percent: u8,
        #[serde(default)]
        nodes: Vec<String>,
    },
    /// Drops traffic from `from` to `to`, on one transport or both.
    Block {
        #[serde(default)]
        from: Vec<String>,
        #[serde(default)]
        to: Vec<String>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        only: Option<Transport>,
    },
    /// Nothing passes between these nodes and all others.
    Partition { side: Vec<String> },
    /// Pauses the processes with SIGSTOP and resumes them at the end.
    Stop { nodes: Vec<String> },
    /// The processes are killed, and started again at the end.
    Kill {
        nodes: Vec<String>,
        /// Seconds added to the boot clock at the restart.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        uptime_ahead: Option<u64>,
        /// The key file at the restart, if not empty.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        keys: Vec<String>,
        /// Whether the cluster must reject the restarted nodes.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        outcast: bool,
    },
    /// The nodes leave, and are started again at the end.
    Leave { nodes: Vec<String> },
    /// The disk of the data directory is full.
    DiskFull { nodes: Vec<String> },
    /// Exhausts the ephemeral ports.
    NoPorts { nodes: Vec<String> },
    /// The process may open no further file or socket.
    NoFiles { nodes: Vec<String> },
    /// HTTP clients that each send an endless request at one byte a second.
    SlowClients { nodes: Vec<String>, clients: usize },
}

/// A transport of gossip.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Transport {
    Udp,
    Tcp,
}

/// A client command of the program.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Command {
    /// Time of the first attempt.
    pub at: f64,
    /// Retry period.
    pub within: f64,
    /// The node to run it on.
    pub on: String,
    /// The arguments, in which k1, k2 and so on expand to keys.
    pub run: Vec<String>,
    /// The exit code it must have.
    #[serde(default)]
    pub exit: i32,
    /// Text expected on stdout or stderr.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub says: Option<String>,
    /// Keys to write to all key files afterwards, if not empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub key_files: Vec<String>,
}

/// A condition and its deadline.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Check {
    /// Start of polling.
    pub at: f64,
    /// Timeout, counted from `at`.
    pub within: f64,
    #[serde(flatten)]
    pub what: Expected,
}

/// The kinds of condition.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(tag = "check", rename_all = "snake_case", deny_unknown_fields)]
pub enum Expected {
    /// All running nodes have converged on a table in which exactly they are alive.
    Agreement,
    /// The node `on`, or every running node, lists `member` with this status.
    Status {
        #[serde(default, skip_serializing_if = "Option::is_none")]
        on: Option<String>,
        member: String,
        status: String,
    },
    /// The response to `GET path` contains this text.
    Shows {
        on: String,
        path: String,
        text: String,
    },
}

/// Per-node resource limits and the recovery deadline.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Bounds {
    /// Growth of resident memory, excluding the event log.
    pub memory_growth_mib: f64,
    /// Open files at the end, above those at the start.
    pub files_growth: u64,
    /// Threads at the end, above those at the start.
    pub threads_growth: u64,
    /// Log volume.
    pub log_kib_per_minute: f64,
    /// From the end of the last fault until all agree.
    pub agreement_seconds: f64,
    /// Suspicions of all nodes together; any number if absent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub suspicions: Option<u64>,
}

impl Default for Bounds {
    fn default() -> Self {
        Bounds {
            memory_growth_mib: 4.0,
            files_growth: 8,
            threads_growth: 4,
            log_kib_per_minute: 64.0,
            agreement_seconds: 15.0,
            suspicions: None,
        }
    }
}

impl Scenario {
    /// Reads the file at `path`.
    pub fn read(path: &Path) -> Self {
        let text = std::fs::read_to_string(path).expect("the scenario is there");
        let scenario: Scenario =
            toml::from_str(&text).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
        scenario.validate();
        scenario
    }

    /// When the last fault ends, or the last command or check is due.
    pub fn end(&self) -> f64 {
        let faults = self
            .faults
            .iter()
            .map(|fault| fault.at + fault.length.unwrap_or(0.0));
        let checks = self.checks.iter().map(|check| check.at);
        let commands = self.commands.iter().map(|command| command.at);
        faults.chain(checks).chain(commands).fold(0.0, f64::max)
    }

    /// Rejects unknown node names, which would silently disable a fault, and outages without an
    /// end.
    fn validate(&self) {
        let lists = self.faults.iter().flat_map(|fault| fault.kind.lists());
        for name in lists.chain([&self.memory, &self.disks]).flatten() {
            assert!((1..=self.nodes).contains(&number(name)), "no node {name}");
        }
        for fault in &self.faults {
            let ends = fault.length.is_some() || fault.kind.may_last();
            assert!(ends, "how long? add `for` to {fault}");
        }
    }
}

impl Kind {
    /// Whether it may last to the end of the run.
    fn may_last(&self) -> bool {
        !matches!(
            self,
            Kind::Stop { .. }
                | Kind::DiskFull { .. }
                | Kind::NoPorts { .. }
                | Kind::NoFiles { .. }
                | Kind::SlowClients { .. }
        )
    }

    /// The lists of nodes in it.
    fn lists(&self) -> Vec<&Vec<String>> {
        match self {
            Kind::Loss { nodes, .. }
            | Kind::Delay { nodes, .. }
            | Kind::Twice { nodes, .. }
            | Kind::Flip { nodes, .. }
            | Kind::Stop { nodes }
            | Kind::Kill { nodes, .. }
            | Kind::Leave { nodes }
            | Kind::DiskFull { nodes }
            | Kind::NoPorts { nodes }
            | Kind::NoFiles { nodes }
            | Kind::SlowClients { nodes, .. } => vec![nodes],
            Kind::Block { from, to, .. } => vec![from, to],
            Kind::Partition { side } => vec![side],
        }
    }
}

fn one_key() -> Vec<String> {
    vec!["k1".to_owned()]
}

/// The number in a node's name, such as 3 for n3.
pub fn number(name: &str) -> usize {
    let digits = name.strip_prefix('n').and_then(|text| text.parse().ok());
    digits.unwrap_or_else(|| panic!("{name:?} is no node: they are called n1, n2 and so on"))
}

/// Formats the scenario as a file that can be replayed.
impl fmt::Display for Scenario {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "about = {:?}", self.about)?;
        writeln!(f, "nodes = {}", self.nodes)?;
        writeln!(f, "flags = {:?}", self.flags)?;
        writeln!(f, "memory = {:?}", self.memory)?;
        writeln!(f, "disks = {:?}", self.disks)?;
        writeln!(f, "events_per_second = {:?}", self.events_per_second)?;
        writeln!(f, "keys = {:?}", self.keys)?;
        writeln!(f, "faults = [")?;
        for fault in &self.faults {
            writeln!(f, "    {},", inline(fault)?)?;
        }
        writeln!(f, "]\ncommands = [")?;
        for command in &self.commands {
            writeln!(f, "    {},", inline(command)?)?;
        }
        writeln!(f, "]\nchecks = [")?;
        for check in &self.checks {
            writeln!(f, "    {},", inline(check)?)?;
        }
        write!(f, "]\nbounds = {}", inline(&self.bounds)?)
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&inline(self)?)
    }
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&inline(self)?)
    }
}

impl fmt::Display for Check {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&inline(self)?)
    }
}

/// `value` as an inline table: its strings, numbers and lists are spelt as in JSON.
fn inline(value: &impl Serialize) -> Result<String, fmt::Error> {
    let json = serde_json::to_value(value).map_err(|_| fmt::Error)?;
    let fields = json.as_object().into_iter().flatten();
    let fields: Vec<String> = fields
        .map(|(key, field)| format!("{key} = {field}"))
        .collect();
    Ok(format!("{{ {} }}", fields.join(", ")))
}
