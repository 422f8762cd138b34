//! VictoriaMetrics finds targets as it does with Consul, and scrapes them.

use support::http::Client;
use support::tools::require;
use support::{Dir, poll};

use super::programs::{Program, free};
use super::prometheus::scraped;
use super::{endpoints, offering};

#[test]
#[ignore = "needs victoria-metrics"]
fn targets_come_and_go_with_members_and_are_up() {
    let program = require("victoria-metrics");
    let mut agents = offering(4, &[]);
    let dir = Dir::new();
    let consul = &agents[0].http;
    // Like Prometheus, it keeps critical instances and exposes the health as a label.
    let settings = format!(
        "global: {{scrape_interval: 1s, scrape_timeout: 1s}}\n\
         scrape_configs:\n\
         - job_name: web\n  \
           consul_sd_configs:\n  \
           - server: {consul}\n    \
             services: [web]\n  \
           relabel_configs:\n  \
           - {{source_labels: [__meta_consul_health], regex: passing, action: keep}}\n  \
           - {{source_labels: [__meta_consul_node], target_label: member}}\n  \
           - {{source_labels: [__meta_consul_dc], target_label: dc}}\n  \
           - {{source_labels: [__meta_consul_metadata_zone], target_label: zone}}\n  \
           - {{source_labels: [__meta_consul_service_metadata_v], target_label: v}}\n  \
           - {{source_labels: [__meta_consul_tags], regex: '.*,green,.*', action: keep}}\n"
    );
    let address = free();
    let arguments = [
        format!(
            "-promscrape.config={}",
            dir.write("prometheus.yml", &settings)
        ),
        format!("-storageDataPath={}", dir.path("data")),
        format!("-httpListenAddr={address}"),
        "-promscrape.consulSDCheckInterval=1s".to_owned(),
        "-memory.allowedBytes=67108864".to_owned(),
    ];
    let mut victoria = Program::start(&program, &arguments, &dir);

    let mut wait = |what: &str, expected: Vec<String>| {
        poll(what, || {
            victoria.must_run();
            let answer = Client::new(&address).json("/api/v1/targets")?;
            (scraped(&answer) == expected).then_some(answer)
        })
    };
    let answer = wait("all targets are up", endpoints(&agents));
    let labels = &answer["data"]["activeTargets"][0]["labels"];
    assert_eq!(labels["dc"], "default", "{labels}");
    assert_eq!(labels["zone"], "a", "{labels}");
    assert_eq!(labels["v"], "2", "{labels}");
    let member = labels["member"].as_str().unwrap();
    assert!(["n1", "n2", "n3", "n4"].contains(&member), "{labels}");
    agents.pop().unwrap().kill();
    wait("the dead instance is removed", endpoints(&agents));
}
