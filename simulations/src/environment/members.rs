//! Derives zones, metadata sizes and latencies from `rumord members --format json`.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use rumord_scenario::Input;
use serde::Deserialize;
use serde_json::Value;

use super::spec::{LATENCY_MAX, LATENCY_MIN, Member, Source, Spec, ZONES_MAX, Zone, ZoneLatency};
use crate::report::fit::Sample;

/// The zone of members without the zone tag.
const UNTAGGED: &str = "default";
/// Members per zone whose coordinates are compared.
const SAMPLED_MEMBERS: usize = 32;
/// The largest simulated metadata, which leaves room for its encoding within the protocol's limit.
const METADATA_BYTES_MAX: usize = 62_000;
/// Converts a round-trip time in milliseconds to a one-way latency in microseconds.
const ONE_WAY_MICROS_PER_RTT_MS: f64 = 500.0;

/// The part of the command's output that the simulator reads.
#[derive(Deserialize)]
struct List {
    members: Vec<Row>,
}

/// One member of the list.
#[derive(Deserialize)]
struct Row {
    name: String,
    status: String,
    /// Whether this is the agent that produced the list.
    #[serde(default)]
    local: bool,
    #[serde(default)]
    tags: Value,
    #[serde(default)]
    services: Value,
    rtt_ms: Option<f64>,
    coordinate: Option<Coordinate>,
}

/// A network coordinate. The distance between two vectors plus both heights predicts a round trip.
#[derive(Deserialize)]
struct Coordinate {
    vector_ms: Vec<f64>,
    height_ms: f64,
}

/// Reads the alive and suspect members. The tag `zone_tag`, or `zone`, names their zones.
pub fn read(path: &Path, zone_tag: Option<&str>) -> Result<Spec, String> {
    let Input { name: path, text } = Input::read(path)?;
    let remedy = "create it with `rumord members --format json`";
    let list: List = serde_json::from_str(&text).map_err(|error| {
        format!(
            "{path}:{}: invalid member list ({error}); {remedy}",
            error.line()
        )
    })?;

    let tag = zone_tag.unwrap_or("zone");
    if zone_tag.is_some() && list.members.iter().all(|row| row.tags.get(tag).is_none()) {
        return Err(format!(
            "{path}: no member has the tag {tag:?}; give another --zone-tag"
        ));
    }

    let zones = group_by_zone(list.members, tag)
        .map_err(|status| format!("{path}: unknown status {status:?}; {remedy}"))?;
    if zones.is_empty() {
        return Err(format!("{path}: no member is alive; {remedy}"));
    }
    if zones.len() > ZONES_MAX {
        return Err(format!(
            "{path}: more than {ZONES_MAX} zones; give another --zone-tag"
        ));
    }

    let (zone_latency, latency_method) = latencies(&zones);
    let member = |row: &Row| Member {
        name: row.name.clone(),
        metadata_bytes: row.metadata_bytes(),
    };
    Ok(Spec {
        zones: zones
            .iter()
            .map(|(name, rows)| Zone {
                name: name.clone(),
                members: Some(rows.len()),
            })
            .collect(),
        zone_latency,
        members: zones.values().flatten().map(member).collect(),
        source: Some(Source {
            path,
            zone_tag: zone_tag.map(str::to_owned),
            latency_method,
        }),
        ..Spec::default()
    })
}

/// Groups the alive and suspect members by the value of `tag`. The error is an unknown status.
fn group_by_zone(rows: Vec<Row>, tag: &str) -> Result<BTreeMap<String, Vec<Row>>, String> {
    let mut zones: BTreeMap<String, Vec<Row>> = BTreeMap::new();
    for row in rows {
        match &*row.status {
            "alive" | "suspect" => {
                let zone = row.tags[tag]
                    .as_str()
                    .filter(|zone| !zone.is_empty())
                    .unwrap_or(UNTAGGED);
                zones
                    .entry(zone.replace(char::is_control, " "))
                    .or_default()
                    .push(row);
            }
            "dead" | "left" => {}
            other => return Err(other.to_owned()),
        }
    }
    Ok(zones)
}

impl Row {
    /// Approximates the encoded size. The field names of a service are not sent.
    fn metadata_bytes(&self) -> usize {
        let services = self.services.as_array().into_iter().flatten();
        let fields = services
            .filter_map(Value::as_object)
            .flat_map(|service| service.values());
        fields
            .chain([&self.tags])
            .map(content_bytes)
            .sum::<usize>()
            .min(METADATA_BYTES_MAX)
    }
}

/// Approximates the encoded size of a JSON value.
fn content_bytes(value: &Value) -> usize {
    match value {
        Value::Null => 0,
        Value::Bool(_) | Value::Number(_) => 2,
        Value::String(text) => text.len(),
        Value::Array(items) => items.iter().map(content_bytes).sum(),
        Value::Object(map) => map
            .iter()
            .map(|(key, value)| key.len() + content_bytes(value))
            .sum(),
    }
}

/// Estimates the latency between each pair of zones, and describes the methods used.
fn latencies(zones: &BTreeMap<String, Vec<Row>>) -> (Vec<ZoneLatency>, String) {
    let local_zone = zones
        .values()
        .position(|rows| rows.iter().any(|row| row.local));
    let median_rtt = |rows: &Vec<Row>| {
        median(
            rows.iter()
                .filter(|row| !row.local)
                .filter_map(|row| row.rtt_ms),
        )
    };
    // The median round-trip time from the agent that produced the list to each zone.
    let measured: Vec<Option<f64>> = zones.values().map(median_rtt).collect();

    let mut entries = Vec::new();
    let mut methods = BTreeMap::<&str, usize>::new();
    for (i, (one, here)) in zones.iter().enumerate() {
        for (j, (other, there)) in zones.iter().enumerate().skip(i) {
            // If the agent is in one of the two zones, it has measured the path to the other.
            let direct = [(i, j), (j, i)]
                .into_iter()
                .find(|&(from, _)| Some(from) == local_zone);
            // The agent measures only its own links. Other zones are assumed to resemble its zone,
            // and to be as far apart as the more distant one is from the agent.
            let inferred = if i == j {
                local_zone.and_then(|zone| measured[zone])
            } else {
                measured[i].zip(measured[j]).map(|(a, b)| a.max(b))
            };

            // The first available estimate is used.
            let estimates = [
                ("measured", direct.and_then(|(_, to)| measured[to])),
                ("from coordinates", predicted_rtt(here, there)),
                ("inferred", inferred),
            ];
            let best = estimates.into_iter().find(|(_, rtt)| rtt.is_some());
            let (method, rtt_ms) = best.unwrap_or(("unknown (default latency)", None));

            *methods.entry(method).or_default() += 1;
            entries.extend(rtt_ms.map(|rtt_ms| {
                ZoneLatency {
                    zones: Some((one.clone(), other.clone())),
                    latency: Duration::from_micros(
                        (rtt_ms * ONE_WAY_MICROS_PER_RTT_MS).round() as u64
                    )
                    .clamp(LATENCY_MIN, LATENCY_MAX),
                }
            }));
        }
    }

    let methods: Vec<String> = methods
        .iter()
        .map(|(method, count)| format!("{count} {method}"))
        .collect();
    (entries, format!("zone pairs: {}", methods.join(", ")))
}

/// The median round-trip time in milliseconds that coordinates predict between two zones.
fn predicted_rtt(here: &[Row], there: &[Row]) -> Option<f64> {
    fn with_coordinates(rows: &[Row]) -> impl Iterator<Item = (&str, &Coordinate)> {
        rows.iter()
            .filter_map(|row| Some((&*row.name, row.coordinate.as_ref()?)))
            .take(SAMPLED_MEMBERS)
    }

    median(with_coordinates(here).flat_map(|(name, from)| {
        with_coordinates(there)
            .filter(move |(other, _)| *other != name)
            .map(move |(_, to)| {
                let squares = from
                    .vector_ms
                    .iter()
                    .zip(&to.vector_ms)
                    .map(|(a, b)| (a - b) * (a - b));
                libm::sqrt(squares.sum()) + from.height_ms + to.height_ms
            })
    }))
}

/// The median of the values that are not negative.
fn median(values: impl Iterator<Item = f64>) -> Option<f64> {
    let sample = Sample::new(values.filter(|&value| value >= 0.0).collect());
    (!sample.is_empty()).then(|| sample.quantile(0.5))
}
