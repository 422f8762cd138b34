//! A user's description of an environment, with the syntax of its values.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::num::NonZeroU8;
use std::str::FromStr;
use std::time::Duration;

use rumord::internals::protocol::MEMBERS_MAX;
use serde::{Deserialize, Serialize};

/// Maximum number of zones.
pub const ZONES_MAX: usize = 256;

/// The number of peers in the first push round; adaptive if absent.
pub type Fanout = Option<NonZeroU8>;

/// Overrides of the default environment. It holds the relevant contents of input files, so that the
/// results of an experiment that was split into shards can be merged without those files.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Spec {
    pub profile: Option<String>,
    /// Protocol settings, under their keys in the agent's file.
    pub settings: BTreeMap<String, String>,
    /// Keys in the input that have no effect on a simulation.
    pub ignored: BTreeSet<String>,
    /// The median one-way latency of every link that `zone_latency` does not cover.
    pub latency: Option<Duration>,
    pub jitter: Option<Jitter>,
    pub fanout: Fanout,
    /// The fanouts that `converge` compares, if there are several. They replace `fanout`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub compared_fanouts: Vec<Fanout>,
    pub zones: Vec<Zone>,
    /// Whether each member has the tag `zone`.
    pub zone_tags: bool,
    pub zone_latency: Vec<ZoneLatency>,
    /// The members of a live cluster, ordered by zone.
    pub members: Vec<Member>,
    pub source: Option<Source>,
}

impl Spec {
    pub fn profile(&self) -> &str {
        self.profile.as_deref().unwrap_or("lan")
    }

    /// The fanouts to measure, of which there is at least one.
    pub fn fanouts(&self) -> &[Fanout] {
        match self.compared_fanouts.is_empty() {
            true => std::slice::from_ref(&self.fanout),
            false => &self.compared_fanouts,
        }
    }

    /// The cluster size, if the zones have sizes.
    pub fn size(&self) -> Option<usize> {
        let sum: Option<usize> = self.zones.iter().map(|zone| zone.members).sum();
        sum.filter(|&size| size > 0)
    }

    /// Finds the index of a zone.
    pub fn zone(&self, name: &str) -> Result<usize, String> {
        self.zones
            .iter()
            .position(|zone| zone.name == name)
            .ok_or_else(|| {
                let names: Vec<&str> = self.zones.iter().map(|zone| &*zone.name).collect();
                match names[..] {
                    [] => format!("unknown zone {name:?}; define zones, such as --zones a,b"),
                    _ => format!("unknown zone {name:?}; use one of {}", names.join(", ")),
                }
            })
    }

    /// Applies `other` on top of this one. New zones replace the old ones and their latencies.
    pub fn overlay(&mut self, other: Spec) {
        self.profile = other.profile.or(self.profile.take());
        self.settings.extend(other.settings);
        self.ignored.extend(other.ignored);
        self.latency = other.latency.or(self.latency);
        self.jitter = other.jitter.or(self.jitter);
        self.fanout = other.fanout.or(self.fanout);
        self.compared_fanouts.extend(other.compared_fanouts);

        if !other.zones.is_empty() {
            self.zones = other.zones;
            self.members = other.members;
            self.source = other.source;
            self.zone_tags = other.zone_tags;
            self.zone_latency.clear();
        }
        self.zone_latency.extend(other.zone_latency);
    }
}

/// A member of a live cluster.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Member {
    pub name: String,
    pub metadata_bytes: usize,
}

/// The member list that a spec was derived from.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Source {
    pub path: String,
    pub zone_tag: Option<String>,
    /// A description of how latencies were estimated.
    pub latency_method: String,
}

/// A zone, written `NAME` or `NAME=MEMBERS`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Zone {
    pub name: String,
    pub members: Option<usize>,
}

impl Zone {
    /// The zone's share of the cluster, relative to the other zones.
    pub fn weight(&self) -> usize {
        self.members.unwrap_or(1).max(1)
    }
}

impl FromStr for Zone {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let invalid =
            || format!("invalid zone {text:?}: expected NAME or NAME=MEMBERS, such as a=10");
        let (name, members) = match text.split_once('=') {
            Some((name, count)) => (name, Some(count.trim().parse().map_err(|_| invalid())?)),
            None => (text, None),
        };

        let name = name.trim().to_owned();
        // A colon separates the two zones of a latency entry, as in `a:b=40ms`.
        if name.is_empty() || name.contains(':') || !matches!(members, None | Some(1..=MEMBERS_MAX))
        {
            return Err(invalid());
        }
        Ok(Zone { name, members })
    }
}

impl fmt::Display for Zone {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)?;
        self.members.map_or(Ok(()), |count| write!(f, "={count}"))
    }
}

/// An entry of the latency matrix: `a:b=40ms`, or `40ms` between all zones.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ZoneLatency {
    pub zones: Option<(String, String)>,
    pub latency: Duration,
}

impl FromStr for ZoneLatency {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let Some((pair, value)) = text.rsplit_once('=') else {
            return Ok(ZoneLatency {
                zones: None,
                latency: latency(text)?,
            });
        };
        let (one, other) = pair.split_once(':').ok_or_else(|| {
            format!("invalid zone latency {text:?}: expected two zones, such as a:b=40ms")
        })?;
        Ok(ZoneLatency {
            zones: Some((one.trim().into(), other.trim().into())),
            latency: latency(value)?,
        })
    }
}

impl fmt::Display for ZoneLatency {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some((one, other)) = &self.zones {
            write!(f, "{one}:{other}=")?;
        }
        humantime::format_duration(self.latency).fmt(f)
    }
}

/// The distance from the median latency to its 84th percentile, which is one standard deviation on
/// the logarithmic scale.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Jitter {
    Percent(f64),
    /// The jitter of the slowest link. Other links have proportionally less.
    Absolute(Duration),
}

impl FromStr for Jitter {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let jitter = match text.trim().strip_suffix('%') {
            Some(number) => number
                .trim()
                .parse()
                .ok()
                .filter(|percent| *percent >= 0.0)
                .map(Jitter::Percent),
            None => rumord_scenario::parse_duration(text).map(Jitter::Absolute),
        };
        jitter
            .ok_or_else(|| format!("invalid jitter {text:?}: expected a value such as 10ms or 25%"))
    }
}

impl fmt::Display for Jitter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Jitter::Percent(percent) => write!(f, "{percent}%"),
            Jitter::Absolute(length) => humantime::format_duration(length).fmt(f),
        }
    }
}

/// The lowest one-way latency. Without any, virtual time could stand still.
pub const LATENCY_MIN: Duration = Duration::from_micros(1);
/// The highest one-way latency.
pub const LATENCY_MAX: Duration = Duration::from_secs(10);

/// Parses a one-way latency.
pub fn latency(text: &str) -> Result<Duration, String> {
    rumord_scenario::parse_duration(text.trim())
        .filter(|latency| (LATENCY_MIN..=LATENCY_MAX).contains(latency))
        .ok_or_else(|| format!("invalid latency {text:?}: expected 1us to 10s, such as 40ms"))
}
