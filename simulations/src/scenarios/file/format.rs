//! The syntax of scenario files. It extends that of `tests/netns/scenarios`.

use std::num::{NonZeroU8, NonZeroU16, NonZeroUsize};
use std::time::Duration;

use serde::Deserialize;
use serde::de::DeserializeOwned;
use toml::{Spanned, Table, Value};

use crate::environment::input::Input;
use crate::environment::spec::{Spec, latency};
use crate::environment::{Environment, settings};

/// The latest time in a scenario.
pub const TIME_MAX: Duration = Duration::from_secs(7 * 24 * 3600);

/// Faults and checks stay unparsed here, so that errors in them can name the entry's line.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct File {
    pub about: String,
    pub nodes: Option<Spanned<List<usize>>>,
    pub loss_percent: List<Percent>,
    zones: Vec<Spanned<String>>,
    zone_latency: Vec<Spanned<String>>,
    latency: Option<Spanned<String>>,
    jitter: Option<Spanned<String>>,
    fanout: Option<NonZeroU8>,
    /// Flags of every agent.
    flags: Vec<Spanned<String>>,
    /// Members without a data directory.
    pub memory: Vec<Spanned<String>>,
    /// Gossip is encrypted unless this is an empty list.
    pub keys: Option<Vec<String>>,
    pub events_per_second: Option<Spanned<f64>>,
    /// The minimum length of the run.
    pub duration: Time,
    pub faults: Vec<Spanned<Table>>,
    pub checks: Vec<Spanned<Table>>,
    pub bounds: Bounds,
    disks: Option<Value>,
    commands: Vec<Spanned<Table>>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Bounds {
    pub agreement_seconds: Option<Time>,
    pub suspicions: Option<u64>,
    memory_growth_mib: Option<Value>,
    files_growth: Option<Value>,
    threads_growth: Option<Value>,
    log_kib_per_minute: Option<Value>,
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
    Kill {
        /// Has no effect, because every simulated start draws a new boot clock.
        #[serde(rename = "uptime_ahead")]
        _uptime_ahead: Option<u64>,
    },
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
}

impl Kind {
    /// Whether the fault ends the process.
    pub fn is_fatal(&self) -> bool {
        matches!(self, Kind::Kill { .. } | Kind::Leave {} | Kind::Crash {})
    }

    /// Whether the fault suspends the process.
    pub fn is_stall(&self) -> bool {
        matches!(self, Kind::Stop {} | Kind::BlockIo {} | Kind::Starve {})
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

#[derive(Clone, Copy, Deserialize)]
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
}

#[derive(Clone, Copy, Deserialize)]
#[serde(try_from = "String")]
pub struct Status(pub rumord::member::Status);

impl TryFrom<String> for Status {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        use rumord::member::Status::{Alive, Dead, Left, Suspect};
        [Alive, Suspect, Dead, Left]
            .into_iter()
            .find(|status| status.as_str() == text)
            .map(Status)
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
            Value::String(text) => humantime::parse_duration(text).ok(),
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

fn unsupported(word: &str) -> String {
    format!("`{word}` needs real agents; remove it to simulate the rest")
}

/// Parses a fault or a check.
pub fn entry<T: DeserializeOwned>(table: &Table) -> Result<T, String> {
    let real_only = [
        "disk_full",
        "no_ports",
        "no_files",
        "slow_clients",
        "shows",
        "keys",
        "outcast",
    ];
    let kind = table
        .get("fault")
        .or(table.get("check"))
        .and_then(Value::as_str);
    let mut words = table.keys().map(String::as_str).chain(kind);
    if let Some(word) = words.find(|word| real_only.contains(word)) {
        return Err(unsupported(word));
    }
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
    /// The environment that the file describes.
    pub fn spec(&self, input: &Input) -> Result<Spec, String> {
        type Setter = fn(&mut Spec, &str) -> Result<(), String>;
        if let Some(command) = self.commands.first() {
            return Err(input.error(command.span(), unsupported("commands")));
        }
        let mut spec = self.settings(input)?;
        spec.fanout = self.fanout;
        let fields: [(&[Spanned<String>], Setter); 4] = [
            (&self.zones, |spec, text| {
                text.parse().map(|it| spec.zones.push(it))
            }),
            (self.latency.as_slice(), |spec, text| {
                latency(text).map(|it| spec.latency = Some(it))
            }),
            (&self.zone_latency, |spec, text| {
                text.parse().map(|it| spec.zone_latency.push(it))
            }),
            (self.jitter.as_slice(), |spec, text| {
                text.parse().map(|it| spec.jitter = Some(it))
            }),
        ];
        for (values, set) in fields {
            for value in values {
                set(&mut spec, value.get_ref())
                    .and_then(|()| Environment::new(spec.clone()))
                    .map_err(|problem| input.error(value.span(), problem))?;
            }
        }
        for (key, value) in [
            ("disks", &self.disks),
            ("memory_growth_mib", &self.bounds.memory_growth_mib),
            ("files_growth", &self.bounds.files_growth),
            ("threads_growth", &self.bounds.threads_growth),
            ("log_kib_per_minute", &self.bounds.log_kib_per_minute),
        ] {
            spec.ignored.extend(value.as_ref().map(|_| key.to_owned()));
        }
        Ok(spec)
    }

    /// Reads `--key value` and `--key=value` pairs from `flags`.
    fn settings(&self, input: &Input) -> Result<Spec, String> {
        let mut spec = Spec::default();
        let mut words = self.flags.iter();
        while let Some(word) = words.next() {
            let text = word.get_ref();
            let pair = text.strip_prefix("--").and_then(|flag| {
                flag.split_once('=')
                    .or_else(|| Some((flag, words.next()?.get_ref().as_str())))
            });
            pair.filter(|(key, _)| !key.contains(' '))
                .ok_or_else(|| format!("invalid flag {text:?}; write it like \"--profile=wan\""))
                .and_then(|(key, value)| settings::set(&mut spec, key, value))
                .map_err(|problem| input.error(word.span(), problem))?;
        }
        settings::resolve(spec.profile(), &spec.settings).map_err(|problem| {
            input.error(self.flags.first().map_or(0..0, Spanned::span), problem)
        })?;
        Ok(spec)
    }
}
