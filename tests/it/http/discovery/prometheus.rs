//! Prometheus finds targets by HTTP service discovery, and scrapes them.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use support::http::Client;
use support::recipes::{blocks, packaged, relocate};
use support::tools::{clean, require};
use support::{Agent, Dir, member, poll};

use super::programs::{Program, free};
use super::{endpoints, offering};

/// The addresses of targets that were scraped, sorted, in the form of Prometheus's API, which
/// VictoriaMetrics shares.
pub fn scraped(answer: &Value) -> Vec<String> {
    let targets = answer["data"]["activeTargets"].as_array();
    let up = targets
        .into_iter()
        .flatten()
        .filter(|target| target["health"] == "up");
    let address = |target: &Value| target["labels"]["instance"].as_str().map(str::to_owned);
    let mut addresses: Vec<_> = up.filter_map(address).collect();
    addresses.sort();
    addresses
}

#[test]
#[ignore = "needs prometheus"]
fn targets_come_and_go_with_members_and_are_up() {
    let program = require("prometheus");
    let mut agents = offering(4, &[]);
    let dir = Dir::new();
    let sd = &agents[0].http;
    let settings = format!(
        "global: {{scrape_interval: 1s, scrape_timeout: 1s}}\n\
         scrape_configs:\n\
         - job_name: web\n  \
           http_sd_configs:\n  \
           - url: http://{sd}/v1/sd/prometheus?service=web\n    \
             refresh_interval: 1s\n  \
           relabel_configs:\n  \
           - {{source_labels: [__meta_rumord_member], target_label: member}}\n  \
           - {{source_labels: [__meta_rumord_member_tag_zone], target_label: zone}}\n  \
           - {{source_labels: [__meta_rumord_service_tags], regex: '.*,v=2,.*', action: keep}}\n"
    );
    let address = free();
    let arguments = [
        format!("--config.file={}", dir.write("prometheus.yml", &settings)),
        format!("--storage.tsdb.path={}", dir.path("data")),
        format!("--web.listen-address={address}"),
    ];
    let mut prometheus = Program::start(&program, &arguments, &dir);

    let mut wait = |what: &str, expected: Vec<String>| {
        poll(what, || {
            prometheus.must_run();
            let answer = Client::new(&address).json("/api/v1/targets")?;
            (scraped(&answer) == expected).then_some(answer)
        })
    };
    let answer = wait("all targets are up", endpoints(&agents));
    let target = &answer["data"]["activeTargets"][0];
    assert_eq!(target["labels"]["zone"], "a");
    let member = target["labels"]["member"].as_str().unwrap();
    assert!(["n1", "n2", "n3", "n4"].contains(&member), "{target}");
    let discovered = &target["discoveredLabels"];
    assert_eq!(discovered["__meta_rumord_service_tag_v"], "2");
    agents.pop().unwrap().kill();
    wait("the dead instance is removed", endpoints(&agents));
}

/// The health label of each target of the job `web`, by member.
fn health_labels(prometheus: &Client) -> Option<BTreeMap<String, String>> {
    let answer = prometheus.json("/api/v1/targets")?;
    let entry = |target: &Value| {
        let member = target["labels"]["member"].as_str()?;
        let health = target["discoveredLabels"]["__meta_rumord_service_health"].as_str()?;
        Some((member.to_owned(), health.to_owned()))
    };
    let targets = answer["data"]["activeTargets"].as_array()?;
    let web = targets.iter().filter(|it| it["labels"]["job"] == "web");
    web.map(entry).collect()
}

#[test]
#[ignore = "needs prometheus"]
fn the_recipe_keeps_unhealthy_targets_and_reports_a_dead_host_as_down() {
    let program = require("prometheus");
    let mut agents = offering(5, &[]);
    let dir = Dir::new();
    let job = relocate(
        &blocks("clients", "yaml")[0],
        "127.0.0.1:7481",
        &agents[0].http,
    );
    let job = relocate(&job, "10s", "1s");
    let address = free();
    // Prometheus itself stands in for Alertmanager and the node exporter.
    let existing = packaged(
        "/etc/prometheus/prometheus.yml",
        &[
            ("15s", "1s"),
            ("localhost:9090", &address),
            ("localhost:9093", &address),
            ("localhost:9100", &address),
        ],
    );
    let settings = existing + &job;
    let arguments = [
        format!("--config.file={}", dir.write("prometheus.yml", &settings)),
        format!("--storage.tsdb.path={}", dir.path("data")),
        format!("--web.listen-address={address}"),
    ];
    let mut prometheus = Program::start(&program, &arguments, &dir);
    let client = Client::new(&address);
    poll("all targets", || {
        prometheus.must_run();
        (health_labels(&client)?.len() == agents.len()).then_some(())
    });

    let failing = r#"{"Name": "beat", "ServiceID": "web", "TTL": "1h"}"#;
    let added = agents[1].put("/v1/agent/check/register", failing);
    assert_eq!(added.unwrap().status, 200);
    clean(&agents[2].command(&["maintenance", "on", "--for", "10m"]));
    clean(&agents[3].command(&["leave"]));
    agents[4].kill();

    let expected = [
        ("n1", "passing"),
        ("n2", "critical"),
        ("n3", "critical"),
        ("n5", "critical"),
    ];
    let expected = BTreeMap::from(expected.map(|(member, health)| (member.into(), health.into())));
    poll("the health of the members that have not left", || {
        (health_labels(&client)? == expected).then_some(())
    });
    poll("up == 0 for the dead host alone", || {
        let answer = client.json("/api/v1/query?query=up%3D%3D0")?;
        let down = answer["data"]["result"].as_array()?;
        (down.len() == 1 && down[0]["metric"]["member"] == "n5").then_some(())
    });

    poll("the packaged jobs", || {
        let up = scraped(&client.json("/api/v1/targets")?);
        (up.iter().filter(|it| **it == address).count() == 2).then_some(())
    });

    let healthy = agents[0].json("/v1/sd/prometheus?service=web&passing");
    assert_eq!(healthy.as_array().unwrap().len(), 1, "{healthy}");
}

#[test]
fn a_dead_member_is_a_target_until_another_takes_over_its_address() {
    let mut agents = offering(3, &[]);
    let await_targets = |agent: &Agent, expected: &[&str]| {
        poll("the targets", || {
            let groups = agent.json("/v1/sd/prometheus?service=web");
            let members = groups.as_array()?.iter();
            let members = members.map(|group| &group["labels"]["__meta_rumord_member"]);
            members.eq(expected).then_some(())
        });
    };
    let service = agents[2].json("/v1/services?service=web")["instances"][2].take();
    agents[2].kill();
    agents[0].wait_for("the death", |table| member(table, "n3")["status"] == "dead");
    await_targets(&agents[0], &["n1", "n2", "n3"]);

    let replacement = json!({"address": service["address"], "port": service["port"]});
    let added = agents[1].put("/v1/self/services/web", &replacement.to_string());
    assert_eq!(added.unwrap().status, 200);
    await_targets(&agents[0], &["n1", "n2"]);
}
