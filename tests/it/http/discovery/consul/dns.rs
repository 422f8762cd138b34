//! Consul's DNS settings and names.

use serde_json::json;
use support::tools::{clean, has, run};
use support::{Agent, Dir};

use super::comparison::{Pair, Server, compare};
use super::{dig, find};

/// The output of dig for one UDP exchange.
fn exchange(server: &Server, question: &str) -> String {
    let (ip, port) = server.dns.split_once(':').unwrap();
    let line = format!("-r @{ip} -p {port} +ignore +time=10 {question}");
    clean(&run("dig", &Vec::from_iter(line.split(' ')), ""))
}

#[test]
fn large_answers_warnings_and_ttls_match_a_real_consul_agent() {
    let Some(program) = find("consul").filter(|_| has("dig", "bind9-dnsutils")) else {
        return;
    };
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
fn a_token_for_a_prefix_cannot_take_the_name_of_another_services_tag() {
    let (dir, token) = (Dir::new(), "0123456789abcdef0123456789abcdef");
    let file = dir.secret(
        "tokens",
        &format!("shop:{token} services:shop-* services:com.shop.*"),
    );
    let agent = Agent::start("n1", &["--http-token-file", &file]);
    let bearer = format!("Bearer {token}");
    let headers = [
        ("Authorization", &*bearer),
        ("Content-Type", "application/json"),
    ];
    for (name, is_allowed) in [
        ("shop-eu", true),
        ("shop-eu.db", false),
        ("com.shop.cart.v1", true),
    ] {
        let body = json!({"name": name, "port": 1}).to_string();
        for path in [
            "/v1/agent/service/register",
            &format!("/v1/self/services/{name}"),
        ] {
            let answer = agent.client().send("PUT", path, &headers, Some(&body));
            assert_eq!(
                answer.unwrap().status,
                if is_allowed { 200 } else { 403 },
                "{name}"
            );
        }
    }
}
