//! The conditions of an experiment: protocol settings, network and zones.
//!
//! Flags, the agent's configuration, a member list and scenario files all produce a [`Spec`], which
//! is validated into an [`Environment`].

pub mod members;
pub mod memory;
pub mod settings;
pub mod spec;

use std::collections::BTreeMap;
use std::time::Duration;

use rumord::protocol::Config;

use self::spec::{Fanout, Jitter, Spec, ZONES_MAX, Zone};
use crate::engine::world::{Options, World};
use crate::net::link::{Latency, Link};
use crate::net::topology::Topology;

/// Links with at least this latency get the WAN's default jitter.
const WAN_FROM: Duration = Duration::from_millis(5);
/// Maximum jitter as a multiple of the latency. Beyond it the lognormal tail becomes unrealistic.
const JITTER_MAX: f64 = 3.0;

/// The highest `phi_suspect` that the agent accepts.
pub const PHI_MAX: f64 = 50.0;

/// A validated [`Spec`].
#[derive(Clone, Debug)]
pub struct Environment {
    pub spec: Spec,
    pub config: Config,
    /// The latency by source and destination zone. Without zones it has one entry.
    latencies: Vec<Vec<Latency>>,
}

impl Default for Environment {
    fn default() -> Self {
        Environment::preset(Config::lan(), Latency::LAN)
    }
}

impl Environment {
    /// A uniform network without overrides.
    pub fn preset(config: Config, latency: Latency) -> Self {
        Environment {
            spec: Spec::default(),
            config,
            latencies: vec![vec![latency]],
        }
    }

    /// Validates `spec`. The error gives the cause and the remedy.
    pub fn new(spec: Spec) -> Result<Self, String> {
        Ok(Environment {
            config: settings::resolve(spec.profile(), &spec.settings)?,
            latencies: latencies(&spec)?,
            spec,
        })
    }

    /// The same network and profile with other protocol settings.
    pub fn with_settings(&self, settings: BTreeMap<String, String>) -> Result<Self, String> {
        Ok(Environment {
            config: settings::resolve(self.spec.profile(), &settings)?,
            spec: Spec {
                settings,
                ..self.spec.clone()
            },
            latencies: self.latencies.clone(),
        })
    }

    /// The same environment with another suspect threshold. `phi_dead` is raised to it if necessary.
    pub fn with_phi_suspect(&self, phi: f64) -> Self {
        let mut changed = self.clone();
        changed.config.phi_suspect = phi;
        changed.config.phi_dead = self.config.phi_dead.max(phi);
        changed
    }

    /// The same environment with just this fanout.
    pub fn with_fanout(&self, fanout: Fanout) -> Self {
        let mut changed = self.clone();
        changed.spec.fanout = fanout;
        changed.spec.compared_fanouts.clear();
        changed
    }

    /// Whether the protocol and the network are those of the profile.
    pub fn is_preset(&self) -> bool {
        let spec = &self.spec;
        spec.settings.is_empty()
            && spec.zones.is_empty()
            && (spec.latency, spec.jitter) == (None, None)
            && spec.fanouts() == [None]
    }

    /// Whether this is the unmodified `lan` profile.
    pub fn is_default(&self) -> bool {
        self.is_preset() && self.spec.profile() == "lan"
    }

    /// Whether gossip follows the zones.
    pub fn has_tagged_zones(&self) -> bool {
        self.spec.zone_tags && self.spec.zones.len() > 1
    }

    /// Whether members detect process exits from closed connections.
    fn exit_detection(&self) -> bool {
        self.spec
            .settings
            .get(settings::EXIT_DETECTION)
            .is_none_or(|word| word == "on")
    }

    /// The default link. [`topology`](Self::topology) overrides its latency if there are zones.
    pub fn link(&self, loss: f64) -> Link {
        Link {
            latency: self.latencies[0][0],
            datagram_bytes_max: Link::LAN
                .datagram_bytes_max
                .max(self.config.datagram_bytes_max),
            ..Link::LAN.losing(loss)
        }
    }

    /// The zone of each of `nodes` members. Zones are contiguous and keep their proportions.
    pub fn zones(&self, nodes: usize) -> Vec<usize> {
        let total: usize = self.spec.zones.iter().map(Zone::weight).sum();
        let mut zones = Vec::new();
        let mut cumulative_weight = 0;
        for (index, zone) in self.spec.zones.iter().enumerate() {
            cumulative_weight += zone.weight();
            zones.resize((nodes * cumulative_weight).div_ceil(total), index);
        }
        zones
    }

    /// The zones and latencies of a network of `nodes` hosts.
    pub fn topology(&self, nodes: usize) -> Topology {
        Topology {
            zones: self.zones(nodes),
            latencies: self.latencies.clone(),
            ..Topology::default()
        }
    }

    /// The median one-way latency, averaged over all pairs of members.
    pub fn typical_latency(&self) -> Duration {
        let weight = |zone: usize| self.spec.zones.get(zone).map_or(1, Zone::weight) as f64;
        let total: f64 = (0..self.latencies.len()).map(weight).sum();

        let mut sum = Duration::ZERO;
        for (from, row) in self.latencies.iter().enumerate() {
            for (to, latency) in row.iter().enumerate() {
                sum += latency
                    .median
                    .mul_f64(weight(from) * weight(to) / (total * total));
            }
        }
        sum
    }

    /// The median one-way latency of the slowest link.
    pub(crate) fn highest_latency(&self) -> Duration {
        let medians = self
            .latencies
            .iter()
            .flatten()
            .map(|latency| latency.median);
        medians.max().unwrap_or_default()
    }

    /// The mean size of a member's tags and services.
    pub fn metadata_bytes(&self) -> usize {
        let members = &self.spec.members;
        members
            .iter()
            .map(|member| member.metadata_bytes)
            .sum::<usize>()
            / members.len().max(1)
    }

    /// Engine options with this environment's configuration and default link.
    pub fn options(&self, loss: f64, seed: u64) -> Options {
        Options {
            config: self.config.clone(),
            link: self.link(loss),
            ..Options::seeded(seed)
        }
    }

    /// An empty world whose processes start as agents without a configuration do.
    pub fn default_world(options: Options) -> World {
        Environment::default().world(0, options)
    }

    /// An empty world prepared for the members `n1` to `n{nodes}`. Every experiment and scenario
    /// gets its world here, so that its processes start as agents do.
    pub fn world(&self, nodes: usize, options: Options) -> World {
        let mut world = World::new(options);
        if self.exit_detection() {
            world.enable_watches();
        }

        world.network.topology = self.topology(nodes);
        if self.spec.zone_tags {
            for (zone, number) in self.zones(nodes).into_iter().zip(1..) {
                world.set_zone(&format!("n{number}"), &self.spec.zones[zone].name);
            }
        }

        world.presets.fanout = self.spec.fanout;

        // The member list may have another size than the cluster, so it is sampled evenly.
        let members = &self.spec.members;
        let size = |index: usize| {
            let model = members.get(index * members.len() / nodes)?;
            Some((format!("n{}", index + 1), model.metadata_bytes))
        };
        world.presets.metadata_bytes = (0..nodes).filter_map(size).collect();
        world
    }

    fn fanout_names(&self) -> String {
        let name =
            |fanout: &Fanout| fanout.map_or("adaptive".to_owned(), |peers| peers.to_string());
        Vec::from_iter(self.spec.fanouts().iter().map(name)).join("/")
    }

    /// The main assumptions as one sentence, for a chart.
    pub fn caption(&self) -> String {
        let spec = &self.spec;
        let latency = Duration::from_micros(self.typical_latency().as_micros() as u64);
        let mut items = vec![format!("profile {}", spec.profile())];
        items.push(match spec.zones.len() {
            0 | 1 => format!("{latency:?} one way"),
            zones => format!("{zones} zones, {latency:?} one way on average"),
        });
        if spec.fanouts() != [None] {
            items.push(format!("fanout {}", self.fanout_names()));
        }
        items.extend(
            spec.settings
                .iter()
                .map(|(key, value)| format!("{key}={value}")),
        );
        format!("Simulated without processing time: {}.", items.join(", "))
    }

    /// The assumptions behind a result, as topic and statement.
    pub fn assumptions(&self) -> Vec<(&'static str, String)> {
        let Environment { spec, config, .. } = self;
        let fanout = self.fanout_names();
        let protocol = format!(
            "profile {}, probe period {:?}, pause tolerance {:?}, fanout {fanout}, exit detection {}",
            spec.profile(),
            config.probe_period,
            config.pause_tolerance,
            if self.exit_detection() { "on" } else { "off" }
        );

        let mut lines = vec![("protocol", protocol)];
        let mut list = |topic, items: Vec<String>| {
            if !items.is_empty() {
                lines.push((topic, items.join(", ")));
            }
        };
        list(
            "settings",
            spec.settings
                .iter()
                .map(|(key, value)| format!("{key}={value}"))
                .collect(),
        );
        list("ignored", spec.ignored.iter().cloned().collect());
        list(
            "zones",
            spec.zones.iter().map(ToString::to_string).collect(),
        );
        list(
            "tags",
            Vec::from_iter(spec.zone_tags.then(|| "zone".into())),
        );

        if let Some(source) = &spec.source {
            let bytes = self.metadata_bytes();
            lines.push((
                "members",
                format!(
                    "from {}, with {bytes} bytes of metadata on average",
                    source.path
                ),
            ));
            lines.push(("latency", source.latency_method.clone()));
        }

        // The matrix is symmetric, so each pair of zones is listed once.
        for (from, row) in self.latencies.iter().enumerate() {
            for (to, Latency { median, sigma }) in row.iter().enumerate().skip(from) {
                let pair = spec.zones.get(from).zip(spec.zones.get(to));
                let pair = pair.map_or(String::new(), |(from, to)| {
                    format!("{}:{} ", from.name, to.name)
                });
                lines.push((
                    "latency",
                    format!("{pair}{median:?} one way (lognormal median, sigma {sigma:.2})"),
                ));
            }
        }

        lines.push(("hosts", "no processing time; TCP at 1 Gbit/s".to_owned()));
        lines
    }
}

/// Builds the latency matrix, by source and destination zone.
fn latencies(spec: &Spec) -> Result<Vec<Vec<Latency>>, String> {
    validate_zones(spec)?;
    let medians = median_latencies(spec)?;

    let slowest = medians.iter().flatten().max().copied().unwrap_or_default();
    let jitter = spec.jitter.map(|jitter| match jitter {
        Jitter::Percent(percent) => percent / 100.0,
        Jitter::Absolute(length) => length.div_duration_f64(slowest),
    });
    if jitter.is_some_and(|share| share > JITTER_MAX) {
        return Err(format!(
            "the jitter exceeds {JITTER_MAX} times the latency of {slowest:?}; give less jitter \
             or more latency"
        ));
    }

    let latency = |&median: &Duration| {
        let preset = if median >= WAN_FROM {
            Latency::WAN
        } else {
            Latency::LAN
        };
        Latency {
            median,
            // Jitter is the distance from the median to one deviation above it, as a share of the
            // median. In a lognormal distribution that share is e^sigma - 1.
            sigma: jitter.map_or(preset.sigma, libm::log1p),
        }
    };
    Ok(medians
        .iter()
        .map(|row| row.iter().map(latency).collect())
        .collect())
}

fn validate_zones(spec: &Spec) -> Result<(), String> {
    let count = spec.zones.len();
    if count > ZONES_MAX {
        return Err(format!(
            "{count} zones are too many; the limit is {ZONES_MAX}"
        ));
    }

    for (index, zone) in spec.zones.iter().enumerate() {
        // The lookup finds the first zone with a name.
        if spec.zone(&zone.name)? != index {
            return Err(format!("zone {:?} is listed twice; remove one", zone.name));
        }
        if zone.members.is_some() != spec.zones[0].members.is_some() {
            return Err("give a size to every zone, as in a=10,b=20, or to none".to_owned());
        }
    }
    Ok(())
}

/// The median latency between each pair of zones. Later entries of `zone_latency` override earlier ones.
fn median_latencies(spec: &Spec) -> Result<Vec<Vec<Duration>>, String> {
    let count = spec.zones.len().max(1);
    let between_zones = if spec.profile() == "wan" {
        Latency::WAN
    } else {
        Latency::LAN
    };
    // Without zones, the only entry stands for every link of the profile.
    let within_zone = if spec.zones.is_empty() {
        between_zones
    } else {
        Latency::LAN
    };

    let mut medians = vec![vec![spec.latency.unwrap_or(between_zones.median); count]; count];
    for (zone, row) in medians.iter_mut().enumerate() {
        row[zone] = spec.latency.unwrap_or(within_zone.median);
    }

    for entry in &spec.zone_latency {
        match &entry.zones {
            Some((one, other)) => {
                let one = spec.zone(one)?;
                let other = spec.zone(other)?;
                medians[one][other] = entry.latency;
                medians[other][one] = entry.latency;
            }
            None if count == 1 => {
                return Err("latency between zones needs at least two; give --zones a,b".to_owned());
            }
            // An entry that names no zones applies between all of them, but not within one.
            None => {
                for (zone, row) in medians.iter_mut().enumerate() {
                    row[..zone].fill(entry.latency);
                    row[zone + 1..].fill(entry.latency);
                }
            }
        }
    }
    Ok(medians)
}
