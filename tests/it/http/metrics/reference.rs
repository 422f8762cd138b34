//! Generates the manual's list of metrics from a running agent.

use std::collections::{BTreeMap, BTreeSet};

use support::Agent;

use super::{metrics, series, types};
use crate::generated::assert_generated_section;

/// Labels whose values are not a fixed set.
const OPEN_LABELS: [&str; 3] = ["name", "service", "version"];

/// The labels of the metric `name` and their values, as a table cell.
fn labels(series: &BTreeSet<String>, name: &str) -> String {
    let lists = series.iter().filter_map(|it| {
        let rest = it.strip_prefix(name)?.trim_start_matches("_count");
        rest.strip_prefix('{')?.strip_suffix('}')
    });
    let mut labels: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for pair in lists.flat_map(|it| it.split(',')) {
        let (label, value) = pair.split_once('=').unwrap();
        labels
            .entry(label)
            .or_default()
            .insert(value.trim_matches('"'));
    }
    let lines = labels.into_iter().map(|(label, values)| {
        if OPEN_LABELS.contains(&label) {
            return format!("`{label}`");
        }
        format!("`{label}`: {}", Vec::from_iter(values).join(", "))
    });
    Vec::from_iter(lines).join("<br>")
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn generated_metrics_reference_is_current() {
    let text = metrics(&Agent::start("n1", &["--service", "web=80"]));
    let series = series(&text);
    let mut table = String::from("\n| Metric | Type | Description | Labels |\n|---|---|---|---|\n");
    for (name, kind) in types(&text) {
        let prefix = format!("# HELP {name} ");
        let help = text.lines().find_map(|line| line.strip_prefix(&prefix));
        let (help, labels) = (help.expect(name), labels(&series, name));
        table += &format!("| `{name}` | {kind} | {help} | {labels} |\n");
    }
    assert_generated_section("docs/reference/metrics.md", &table);
}
