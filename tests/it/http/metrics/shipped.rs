//! The dashboard and the alerts of the repository, against a live agent and promtool.

use std::collections::BTreeSet;
use std::fs;

use serde_json::Value;
use support::tools::{clean, repository, require, run};
use support::{Agent, Dir};

use super::{metrics, series};

const ALERTS: &str = "config/prometheus/alerts.yml";
const ALERTS_TEST: &str = "config/prometheus/alerts_test.yml";
const DASHBOARD: &str = "config/grafana/rumord.json";

fn dashboard() -> Value {
    let text = fs::read_to_string(repository(DASHBOARD)).unwrap();
    serde_json::from_str(&text).unwrap()
}

fn panels(dashboard: &Value) -> &Vec<Value> {
    dashboard["panels"].as_array().unwrap()
}

/// Every query of the dashboard, with the panel that it belongs to.
fn queries(dashboard: &Value) -> Vec<(&str, &str)> {
    let mut queries = Vec::new();
    for panel in panels(dashboard) {
        let title = panel["title"].as_str().unwrap();
        for target in panel["targets"].as_array().into_iter().flatten() {
            queries.push((title, target["expr"].as_str().unwrap()));
        }
    }
    queries
}

/// Returns the rules' expressions, with their more deeply indented lines.
fn alerts() -> Vec<String> {
    let text = fs::read_to_string(repository(ALERTS)).unwrap();
    let unfolded = text.replace("\n          ", " ");
    let queries = unfolded
        .lines()
        .filter_map(|line| line.trim().strip_prefix("expr: "));
    queries.map(str::to_owned).collect()
}

/// The metrics that a query names.
fn names(query: &str) -> impl Iterator<Item = &str> {
    let words =
        query.split(|letter: char| !letter.is_ascii_alphanumeric() && !"_:".contains(letter));
    let prefixes = ["rumord_", "rumord:", "process_"];
    words.filter(move |word| prefixes.iter().any(|it| word.starts_with(it)))
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn dashboard_and_alerts_use_only_existing_metrics() {
    let agent = Agent::start("n1", &[]);
    clean(&agent.command(&["service", "add", "web", "--port", "80"]));
    let (text, rules) = (
        metrics(&agent),
        fs::read_to_string(repository(ALERTS)).unwrap(),
    );
    let recorded = rules
        .lines()
        .filter_map(|line| line.trim().strip_prefix("- record: "));
    let served: BTreeSet<String> = series(&text)
        .iter()
        .map(|series| series.split('{').next().unwrap().to_owned())
        .chain(recorded.map(String::from))
        .collect();
    let dashboard = dashboard();
    let alerts = alerts();
    let of_alerts = alerts.iter().map(|query| ("alert", query.as_str()));
    let queries: Vec<(&str, &str)> = queries(&dashboard).into_iter().chain(of_alerts).collect();
    assert!(queries.len() > 40, "{}", queries.len());
    for (title, query) in queries {
        assert!(names(query).next().is_some(), "{title}: {query}");
        for name in names(query) {
            assert!(served.contains(name), "{title}: no agent serves {name}");
        }
    }
}

#[test]
fn the_dashboard_can_be_imported() {
    let dashboard = dashboard();
    assert_eq!(dashboard["uid"], "rumord");
    assert_eq!(dashboard["title"], "rumord");
    assert!(dashboard["schemaVersion"].as_u64() >= Some(36));
    let variables = dashboard["templating"]["list"].as_array().unwrap();
    assert_eq!(variables[0]["type"], "datasource");
    let mut ids = BTreeSet::new();
    let mut taken = BTreeSet::new();
    for panel in panels(&dashboard) {
        let title = &panel["title"];
        assert!(ids.insert(panel["id"].as_u64()), "{title}: its id is taken");
        let place = |key: &str| panel["gridPos"][key].as_u64().unwrap();
        assert!(place("x") + place("w") <= 24, "{title} is too wide");
        for x in place("x")..place("x") + place("w") {
            for y in place("y")..place("y") + place("h") {
                assert!(taken.insert((x, y)), "{title} lies on another panel");
            }
        }
        if panel["type"] != "row" {
            assert_eq!(panel["datasource"]["uid"], "${datasource}", "{title}");
            assert!(!panel["description"].as_str().unwrap().is_empty());
        }
    }
}

#[test]
#[ignore = "needs promtool"]
fn promtool_understands_every_query_of_the_dashboard() {
    require("promtool");
    let dashboard = dashboard();
    let mut rules = String::from("groups:\n  - name: dashboard\n    rules:\n");
    for (number, (_, query)) in queries(&dashboard).into_iter().enumerate() {
        let query = query.replace("$__rate_interval", "5m");
        let quoted = Value::from(query).to_string();
        rules += &format!("      - record: panel:{number}\n        expr: {quoted}\n");
    }
    let dir = Dir::new();
    let path = dir.path("rules.yml");
    fs::write(&path, rules).unwrap();
    clean(&run("promtool", &["check", "rules", &path], ""));
}

#[test]
#[ignore = "slow, and needs promtool"]
fn slow_alerts_pass_promtool_checks_and_tests() {
    require("promtool");
    clean(&run(
        "promtool",
        &["check", "rules", &repository(ALERTS)],
        "",
    ));
    let test = repository(ALERTS_TEST);
    clean(&run("promtool", &["test", "rules", &test], ""));
    let tested = fs::read_to_string(test).unwrap();
    let text = fs::read_to_string(repository(ALERTS)).unwrap();
    let alerts = text
        .lines()
        .filter_map(|line| line.trim().strip_prefix("- alert: "));
    for alert in alerts {
        let named = format!("alertname: {alert}\n        exp_alerts:");
        assert!(tested.contains(&named), "nothing shows that {alert} fires");
    }
}
