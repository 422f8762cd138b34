//! Prometheus finds targets by HTTP service discovery, and scrapes them.

use serde_json::Value;
use support::http::Client;
use support::tools::require;
use support::{Dir, poll};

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
