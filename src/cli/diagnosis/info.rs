//! `rumord info`: the agent's identity, health and counters.

use std::time::Duration;

use clap::Args;
use serde_json::{Map, Value, json};

use crate::api::ServiceInstances;
use crate::cli::client::requests::{AgentInfo, read};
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
    let mut body: Value = client.get("/v1/self")?;
    let name = read::<AgentInfo>(&body)?.name;
    add_services(&mut body, &own_services(&client, name)?, arguments.format);
    match arguments.format {
        Format::Json => print(&format!("{body:#}\n")),
        Format::Text => print(&text(&body)),
    }
}

fn own_services(client: &Client, name: String) -> Result<Vec<Group>, Failure> {
    let list: ServiceInstances<'_> =
        client.get_blocking(list::PATH, &[("name", name)], Duration::ZERO)?;
    Ok(Group::all(list.instances))
}

/// Adds `service_health`. The API's `services` omits critical instances, so the text, but not the
/// JSON, also gains the services that are missing there.
fn add_services(body: &mut Value, groups: &[Group], format: Format) {
    let health = |group: &Group| match format {
        Format::Json => json!(group),
        Format::Text => {
            let status = group.status.as_str();
            let healthy = group.healthy;
            let total = group.total;
            let text = format!("{status}, {healthy} of {total} healthy");
            match group.instances.first() {
                Some(worst) if !worst.reason.is_empty() => {
                    format!("{text} ({})", worst.brief_reason()).into()
                }
                _ => text.into(),
            }
        }
    };
    let health: Map<_, _> = groups
        .iter()
        .map(|group| (group.name.clone(), health(group)))
        .collect();
    body["service_health"] = health.into();
    if let (Format::Text, Some(Value::Array(services))) = (format, body.get_mut("services")) {
        let listed = |service: &Value| service["name"].as_str().map(str::to_ascii_lowercase);
        let listed: Vec<_> = services.iter().filter_map(listed).collect();
        let missing = groups
            .iter()
            .filter(|group| !listed.contains(&group.name.to_ascii_lowercase()));
        services.extend(missing.filter_map(|group| {
            let best = group.instances.last()?;
            Some(json!({
                "name": group.name, "port": best.port, "tags": *best.meta, "health": best.health,
            }))
        }));
    }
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
