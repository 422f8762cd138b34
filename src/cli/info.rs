//! `rumord info`: the agent's identity, health and counters.

use clap::Args;
use serde_json::Value;

use super::client::Target;
use super::output::{Format, escape};
use super::table::align;
use super::{Failure, print};

/// Fields printed first. The others follow in alphabetical order, with the counters last.
const LEADING: [&str; 10] = [
    "name",
    "full_name",
    "cluster",
    "version",
    "readiness",
    "advertised",
    "bound",
    "maintenance",
    "tags",
    "services",
];

/// Arguments of `rumord info`.
#[derive(Args, Debug)]
pub(super) struct Arguments {
    #[command(flatten)]
    target: Target,
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
}

/// Prints the fields of `/v1/self`.
pub(super) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let body: Value = arguments.target.client()?.get("/v1/self")?;
    match arguments.format {
        Format::Json => print(&format!("{body:#}\n")),
        Format::Text => print(&text(&body)),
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
