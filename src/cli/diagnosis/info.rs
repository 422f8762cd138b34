//! `rumord info`: the agent's identity, health and counters.

use std::time::Duration;

use clap::Args;
use serde_json::{Map, Value, json};

use crate::api::ServiceInstances;
use crate::cli::client::requests::{AgentInfo, WithJson};
use crate::cli::client::{Client, Target};
use crate::cli::display::table::align;
use crate::cli::output::{Format, escape};
use crate::cli::service::groups::Group;
use crate::cli::service::list;
use crate::cli::{Failure, print};

/// Fields printed first. The others follow in alphabetical order, with the counters last.
const LEADING: [&str; 12] = [
    "name",
    "full_name",
    "cluster",
    "version",
    "commit",
    "readiness",
    "advertised",
    "bound",
    "maintenance",
    "tags",
    "services",
    "service_health",
];

/// Arguments of `rumord info`.
#[derive(Args, Debug)]
pub(crate) struct Arguments {
    #[command(flatten)]
    target: Target,
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
}

/// Prints the fields of `/v1/self`, and the health of the node's services.
pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let client = arguments.target.client()?;
    let WithJson::<AgentInfo> {
        value: own,
        mut json,
    } = client.get("/v1/self")?;
    let groups = own_services(&client, own.name.clone())?;

    let health = groups.iter().map(|group| match arguments.format {
        Format::Json => (group.name.clone(), json!(group)),
        Format::Text => (group.name.clone(), describe_health(group).into()),
    });
    json["service_health"] = Map::from_iter(health).into();
    if arguments.format == Format::Json {
        return print(&format!("{json:#}\n"));
    }

    if let Some(Value::Array(services)) = json.get_mut("services") {
        services.extend(unlisted_services(&own, &groups));
    }
    print(&text(&json))
}

/// The instances of the member `name`, grouped by service.
fn own_services(client: &Client, name: String) -> Result<Vec<Group>, Failure> {
    let list: ServiceInstances<'_> =
        client.get_blocking(list::PATH, &[("name", name)], Duration::ZERO)?;
    Ok(Group::all(list.instances))
}

/// Describes one service, as in `degraded, 1 of 2 healthy (disk full)`.
fn describe_health(group: &Group) -> String {
    let text = format!(
        "{}, {} of {} healthy",
        group.status.as_str(),
        group.healthy,
        group.total
    );
    match group.instances.first() {
        Some(worst) if !worst.reason.is_empty() => format!("{text} ({})", worst.brief_reason()),
        _ => text,
    }
}

/// An entry for each service that `services` in `/v1/self` lacks, because that omits critical instances. The text adds
/// them, so that a failing service does not seem to be gone.
fn unlisted_services(own: &AgentInfo, groups: &[Group]) -> impl Iterator<Item = Value> {
    let is_listed = |group: &Group| {
        own.services
            .iter()
            .any(|service| service.name.eq_ignore_ascii_case(&group.name))
    };
    groups.iter().filter(move |group| !is_listed(group)).filter_map(|group| {
        // A group lists its worst instance first.
        let best = group.instances.last()?;
        Some(json!({"name": group.name, "port": best.port, "tags": *best.meta, "health": best.health}))
    })
}

fn text(body: &Value) -> String {
    let mut rows = Vec::new();
    flatten("", body, &mut rows);
    rows.sort_by_key(|[path, _]| {
        let field = path.split('.').next().unwrap_or_default();
        let rank = LEADING.iter().position(|leading| *leading == field);
        (rank.unwrap_or(LEADING.len()), field == "counters")
    });
    align(&rows)
}

/// Nested objects become dotted keys.
fn flatten(path: &str, value: &Value, rows: &mut Vec<[String; 2]>) {
    if let Value::Object(fields) = value {
        for (key, value) in fields {
            let dot = if path.is_empty() { "" } else { "." };
            flatten(&format!("{path}{dot}{key}"), value, rows);
        }
        return;
    }
    let shown = match value {
        Value::Null => "-".into(),
        Value::String(text) => escape(text),
        other => escape(&other.to_string()),
    };
    rows.push([escape(path), shown]);
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn nested_counters_become_dotted_lines() {
        let body = json!({
            "name": "n1", "advertised": null,
            "counters": {"bytes": {"sent": {"datagram": 9}}},
        });
        let lines: Vec<String> = text(&body).lines().map(str::to_owned).collect();

        assert_eq!(
            lines,
            [
                "name                          n1",
                "advertised                    -",
                "counters.bytes.sent.datagram  9",
            ]
        );
    }
}
