//! Consul's DNS settings and names.

use serde_json::json;
use support::Dir;
use support::tools::{clean, require, run};

use super::comparison::{Pair, Server, compare};
use super::dig;

/// The output of dig for one UDP exchange.
fn exchange(server: &Server, question: &str) -> String {
    let (ip, port) = server.dns.split_once(':').unwrap();
    let line = format!("-r @{ip} -p {port} +ignore +time=10 {question}");
    clean(&run("dig", &Vec::from_iter(line.split(' ')), ""))
}

#[test]
#[ignore = "needs consul and dig"]
fn large_answers_warnings_and_ttls_match_a_real_consul_agent() {
    let program = require("consul");
    require("dig");
    let dir = Dir::new();
    let web = |n| json!({"name": "web", "id": format!("w{n}"), "address": format!("10.0.0.{n}"), "port": 80});
    let config = json!({
        "dns_config": {"only_passing": true, "service_ttl": {"*": "7s"}},
        "services": Vec::from_iter((1..=130).map(web)),
        "service": {"name": "db", "check": {"ttl": "1h", "status": "passing"}},
    });
    dir.write("consul.json", &config.to_string());
    let pair = Pair::start_imported(&program, &dir);
    for line in [
        "DNS 130 +ignore +bufsize=16384 web.service.consul SRV",
        "DNS 1 db.service.consul A",
        "200 PUT agent/check/warn/service:db",
        "DNS 0 db.service.consul A",
    ] {
        compare(line, &pair.servers);
    }
    for server in &pair.servers {
        for kind in ["A", "SRV"] {
            let text = exchange(server, &format!("+noedns web.service.consul {kind}"));
            let records = |kind| {
                text.replace('\t', " ")
                    .matches(&format!(" 7 IN {kind} "))
                    .count()
            };
            assert!(text.contains("flags: qr aa rd;"), "{text}");
            assert!(
                records(kind) >= 3 && records("A") == records(kind),
                "{text}"
            );
        }
    }
    let question = "+ignore +bufsize=8192 _web._tcp.service.consul SRV";
    assert_eq!(dig(&pair.servers[1].dns, question).len(), 130);
}

#[test]
#[ignore = "needs consul and dig"]
fn a_dotted_name_cannot_take_the_answer_for_another_services_tag() {
    let program = require("consul");
    require("dig");
    let dir = Dir::new();
    let services = json!({"services": [
        {"name": "shop-eu.db", "address": "10.0.0.1"},
        {"name": "db", "address": "10.0.0.2", "tags": ["shop-eu"]},
        {"name": "shop-us.db", "address": "10.0.0.3"},
    ]});
    dir.write("consul.json", &services.to_string());
    let pair = Pair::start_imported(&program, &dir);
    for line in [
        "DNS 1 shop-eu.db.service.consul A",
        "200 PUT agent/service/maintenance/db?enable=true",
        "DNS 0 shop-eu.db.service.consul A",
    ] {
        compare(line, &pair.servers);
    }
    let own = exchange(&pair.servers[1], "+short shop-us.db.service.consul A");
    assert_eq!(own.trim(), "10.0.0.3");
}
