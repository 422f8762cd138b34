//! Load balancers stop sending requests to an instance whose check fails. Neither has health checks
//! or retries of its own here, so a request to the failed instance would be an error.

use std::path::Path;
use std::thread;
use std::time::Duration;

use serde_json::json;
use support::http::Client;
use support::tools::require;
use support::{Agent, Dir};

use super::{pair, put};
use crate::http::discovery::backend::{Backend, assert_failover};
use crate::http::discovery::programs::{Program, free};

/// Runs `program` with `flag` and a file made by `settings` from an agent and a listen address.
fn assert_proxy_follows(program: &Path, flag: &str, settings: impl Fn(&Agent, &str) -> String) {
    let ([owner, reader], backends) = (pair(), Backend::pair());
    for backend in &backends {
        put(&owner, "service/register", &backend.definition());
    }
    let (dir, front) = (Dir::new(), free());
    let file = dir.write("settings.yml", &settings(&reader, &front));
    let mut proxy = Program::start(program, &[flag.to_owned(), file], &dir);
    let request = |_| {
        let answer = Client::new(&front).get("/");
        answer.map_or("no response".into(), |answer| answer.body)
    };
    assert_failover(backends, || {
        proxy.must_run();
        thread::sleep(Duration::from_millis(100));
        (0..20).map(request).collect()
    });
}

#[test]
#[ignore = "needs traefik"]
fn traefik_routes_only_to_healthy_instances() {
    let program = require("traefik");
    assert_proxy_follows(&program, "--configfile", |agent, front| {
        let catalog = json!({"endpoint": {"address": agent.http}, "watch": true});
        let settings = json!({
            "global": {"checkNewVersion": false, "sendAnonymousUsage": false},
            "entryPoints": {"web": {"address": front}},
            "providers": {"providersThrottleDuration": "100ms", "consulCatalog": catalog},
        });
        settings.to_string()
    });
}

#[test]
#[ignore = "needs haproxy"]
fn haproxy_routes_only_to_healthy_instances() {
    let program = require("haproxy");
    assert_proxy_follows(&program, "-f", |agent, front| {
        format!(
            "global
                maxconn 100
            resolvers rumord
                nameserver local {}
                hold valid 1s
                hold obsolete 1s
            listen web
                bind {front}
                mode http
                balance roundrobin
                retries 0
                timeout connect 10s
                timeout client 10s
                timeout server 10s
                server-template w 4 _web._tcp.service.rumord resolvers rumord init-addr none\n",
            agent.dns
        )
    });
}
