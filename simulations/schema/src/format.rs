//! The syntax of scenario files.

use std::collections::BTreeMap;
use std::num::{NonZeroU8, NonZeroU16, NonZeroUsize};
use std::time::Duration;

use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use toml::{Spanned, Table, Value};

use crate::input::Input;

/// The latest time in a scenario.
pub const TIME_MAX: Duration = Duration::from_hours(7 * 24);

/// The environment that runs a scenario: the simulator, or real agents in network namespaces.
#[derive(Clone, Copy)]
pub enum Runner {
    Simulator,
    Agents,
}

impl Runner {
    /// Refuses the keys, faults and checks that only the other runner can play.
    fn supports(self, word: &str) -> Result<(), String> {
        let (words, problem) = match self {
            Runner::Simulator => (
                "commands disk_full no_ports no_files slow_clients shows keys outcast",
                "needs real agents; remove it to simulate the rest",
            ),
            Runner::Agents => (
                "zones zone_tags zone_latency latency jitter fanout loss_percent crash block_io \
                 starve late_timers clock_step reported deaths",
                "needs the simulator; remove it to run the rest on real agents",
            ),
        };
        match words.split(' ').any(|it| it == word) {
            true => Err(format!("`{word}` {problem}")),
            false => Ok(()),
        }
    }
}

/// Faults and checks stay unparsed here, so that errors in them can name the entry's line.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct File {
    pub about: String,
    pub nodes: Option<Spanned<List<usize>>>,
    pub loss_percent: List<Percent>,
    pub zones: Vec<Spanned<String>>,
    /// Whether each member has the tag `zone`.
    pub zone_tags: Option<Spanned<bool>>,
    pub zone_latency: Vec<Spanned<String>>,
    pub latency: Option<Spanned<String>>,
    pub jitter: Option<Spanned<String>>,
    pub fanout: Option<NonZeroU8>,
    /// Flags of every agent.
    pub flags: Vec<Spanned<String>>,
    /// Members without a data directory.
    pub memory: Vec<Spanned<String>>,
    /// The initial key file, primary key first. Gossip is encrypted unless the list is empty.
    pub keys: Option<Vec<String>>,
    pub events_per_second: Option<Spanned<f64>>,
    /// The minimum length of the run.
    pub duration: Time,
    pub faults: Vec<Spanned<Table>>,
    pub checks: Vec<Spanned<Table>>,
    pub bounds: Bounds,
    /// Members whose data directory is a small disk of its own, which can be filled.
    pub disks: Option<Vec<Spanned<String>>>,
    pub commands: Vec<Spanned<Command>>,
}

/// Limits on the whole run. Each runner has its own defaults.
#[derive(Clone, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Bounds {
    /// The time from the end of the timeline until all members agree.
    pub agreement_seconds: Option<Time>,
    /// The suspicions of all members together.
    pub suspicions: Option<u64>,
    /// The growth of each agent's resident memory, excluding the event log.
    pub memory_growth_mib: Option<f64>,
    pub files_growth: Option<u64>,
    pub threads_growth: Option<u64>,
    pub log_kib_per_minute: Option<f64>,
}

/// A `rumord` command that is retried until it gives the expected result.
#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Command {
    pub at: Time,
    pub within: Time,
    pub on: String,
    /// The arguments, in which k1, k2 and so on expand to keys.
    pub run: Vec<String>,
    #[serde(default)]
    pub exit: i32,
    /// Text expected on stdout or stderr.
    #[serde(default)]
    pub says: String,
    /// Keys to write to all key files afterwards, if not empty.
    #[serde(default)]
    pub key_files: Vec<String>,
}

#[derive(Deserialize)]
pub struct Fault {
    pub at: Time,
    #[serde(rename = "for")]
    pub length: Option<Time>,
    /// The interval between repetitions or batches.
    pub every: Option<Time>,
    pub times: Option<NonZeroU16>,
    /// The number of members affected at a time.
    pub batch: Option<NonZeroUsize>,
    #[serde(alias = "side", alias = "to")]
    pub nodes: Option<List<String>>,
    #[serde(flatten)]
    pub kind: Kind,
}

/// Variants without fields have braces because serde would otherwise accept unknown keys.
#[derive(Clone, Deserialize)]
#[serde(tag = "fault", rename_all = "snake_case", deny_unknown_fields)]
pub enum Kind {
    Loss {
        percent: Percent,
        #[serde(default)]
        from: List<String>,
    },
    Delay {
        ms: u32,
        #[serde(default)]
        jitter_ms: u32,
    },
    Twice {
        percent: Percent,
    },
    Flip {
        percent: Percent,
    },
    Block {
        #[serde(default)]
        from: List<String>,
        only: Option<Transport>,
    },
    Partition {},
    Stop {},
    Kill(Restart),
    Leave {},
    Crash {},
    BlockIo {},
    Starve {},
    LateTimers {
        ms: u32,
    },
    ClockStep {
        seconds: i32,
    },
    DiskFull {},
    /// Exhausts the ephemeral ports.
    NoPorts {},
    /// The process may open no further file or socket.
    NoFiles {},
    /// HTTP clients that each send an endless request at one byte a second.
    SlowClients {
        clients: usize,
    },
}

/// Options for restarting a killed process.
#[derive(Clone, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Restart {
    /// Seconds added to the boot clock. Every simulated start draws a new boot clock anyway.
    pub uptime_ahead: Option<u64>,
    /// The new key file, if not empty.
    pub keys: Vec<String>,
    /// Whether the cluster must reject the member.
    pub outcast: bool,
}

impl Kind {
    /// Whether the fault ends the process.
    pub fn is_fatal(&self) -> bool {
        matches!(self, Kind::Kill(_) | Kind::Leave {} | Kind::Crash {})
    }

    /// Whether the fault suspends the process.
    pub fn is_stall(&self) -> bool {
        matches!(self, Kind::Stop {} | Kind::BlockIo {} | Kind::Starve {})
    }

    /// Whether the fault uses up a resource of the host.
    pub fn is_exhaustion(&self) -> bool {
        matches!(
            self,
            Kind::DiskFull {} | Kind::NoPorts {} | Kind::NoFiles {} | Kind::SlowClients { .. }
        )
    }
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Transport {
    Udp,
    Tcp,
}

#[derive(Deserialize)]
pub struct Check {
    #[serde(default)]
    pub at: Time,
    pub within: Option<Time>,
    /// The label of the result.
    pub name: Option<String>,
    /// The observers.
    #[serde(default)]
    pub on: List<String>,
    #[serde(default)]
    pub member: List<String>,
    /// Members that are removed from `member`.
    #[serde(default)]
    pub except: List<String>,
    #[serde(flatten)]
    pub expected: Expected,
}

#[derive(Clone, Deserialize)]
#[serde(tag = "check", rename_all = "snake_case", deny_unknown_fields)]
pub enum Expected {
    /// The observers have equal tables, in which exactly the running members are alive.
    Agreement {},
    /// Every observer lists every member with this status.
    Status { status: Status },
    /// Each member is given this status by at least one observer.
    Reported { status: Status },
    /// No observer declares the same member dead more often than this.
    Deaths { at_most: usize },
    /// Every observer's response to `GET path` contains this text.
    Shows { path: String, text: String },
}

#[derive(Clone, Copy, Deserialize)]
#[serde(try_from = "String")]
pub enum Status {
    Alive,
    Suspect,
    Dead,
    Left,
}

impl Status {
    pub fn as_str(self) -> &'static str {
        match self {
            Status::Alive => "alive",
            Status::Suspect => "suspect",
            Status::Dead => "dead",
            Status::Left => "left",
        }
    }
}

impl TryFrom<String> for Status {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        [Status::Alive, Status::Suspect, Status::Dead, Status::Left]
            .into_iter()
            .find(|status| status.as_str() == text)
            .ok_or_else(|| {
                format!("invalid status {text:?}: expected alive, suspect, dead or left")
            })
    }
}

/// Seconds as a number, or a duration with a unit.
#[derive(Clone, Copy, Default, Deserialize)]
#[serde(try_from = "Value")]
pub struct Time(pub Duration);

impl TryFrom<Value> for Time {
    type Error = String;

    fn try_from(value: Value) -> Result<Self, String> {
        let time = match &value {
            Value::Integer(seconds) => u64::try_from(*seconds).ok().map(Duration::from_secs),
            Value::Float(seconds) => Duration::try_from_secs_f64(*seconds).ok(),
            Value::String(text) => crate::parse_duration(text),
            _ => None,
        };
        time.filter(|&time| time <= TIME_MAX)
            .map(Time)
            .ok_or_else(|| {
                format!(
                    "invalid time {value}: expected up to a week, such as 2.5 (seconds) or \"5m\""
                )
            })
    }
}

#[derive(Clone, Copy, Default, Deserialize)]
#[serde(try_from = "f64")]
pub struct Percent {
    pub share: f64,
}

impl TryFrom<f64> for Percent {
    type Error = String;

    fn try_from(percent: f64) -> Result<Self, String> {
        match (0.0..=100.0).contains(&percent) {
            true => Ok(Percent {
                share: percent / 100.0,
            }),
            false => Err(format!("invalid percentage {percent}: expected 0 to 100")),
        }
    }
}

/// An array or a single value.
#[derive(Clone, Default, Deserialize)]
#[serde(try_from = "Value", bound = "T: DeserializeOwned")]
pub struct List<T>(pub Vec<T>);

impl<T: DeserializeOwned> TryFrom<Value> for List<T> {
    type Error = String;

    fn try_from(value: Value) -> Result<Self, String> {
        let array = if value.is_array() {
            value
        } else {
            Value::Array(vec![value])
        };
        Vec::deserialize(array)
            .map(List)
            .map_err(|error| error.message().to_owned())
    }
}

/// Parses a fault or a check.
pub fn entry<T: DeserializeOwned>(table: &Table) -> Result<T, String> {
    T::deserialize(table.clone()).map_err(|error| {
        let common = match table.contains_key("fault") {
            true => "every fault takes at, for, nodes, every, times and batch",
            false => "every check takes at, within, on, member, except and name",
        };
        match error.message().trim_end_matches(", there are no fields") {
            message if message.starts_with("unknown field") => format!("{message}; {common}"),
            message if message.starts_with("missing field") => format!("{message}; add it"),
            message => message.to_owned(),
        }
    })
}

impl File {
    /// Parses `input`. The error names the file, the line and a remedy.
    pub fn read(input: &Input, runner: Runner) -> Result<Self, String> {
        let file: File = input.toml()?;
        let keys: BTreeMap<Spanned<String>, IgnoredAny> = input.toml()?;
        let commands = file.commands.first().map(|it| ("commands", it.span()));
        let keys = keys.keys().map(|key| (key.get_ref().as_str(), key.span()));
        let top_level = keys.filter(|(key, _)| !["keys", "commands"].contains(key));
        let entries = file.faults.iter().chain(&file.checks).flat_map(|entry| {
            let table = entry.get_ref();
            let kind = table.get("fault").or(table.get("check"));
            let words = table.keys().map(String::as_str);
            words
                .chain(kind.and_then(Value::as_str))
                .map(|word| (word, entry.span()))
        });
        for (word, span) in top_level.chain(commands).chain(entries) {
            runner
                .supports(word)
                .map_err(|problem| input.error(span, problem))?;
        }
        Ok(file)
    }
}
