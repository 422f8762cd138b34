//! Real proxies that serve each service at `/NAME`. They have no health checks or retries of their
//! own, so every request to a failed backend fails.

use std::collections::BTreeSet;
use std::process::Stdio;
use std::time::Duration;

use serde_json::json;
use support::http::Client;
use support::{Dir, Process, poll, tools};

use crate::clients::{DNS_PORT, HTTP_PORT, address};

const FIRST_PORT: usize = 13_000;
/// A request that takes longer has failed.
const TIMEOUT: Duration = Duration::from_secs(1);

/// A running proxy, which ends on drop.
pub struct Proxy {
    pub name: &'static str,
    /// The address at which it accepts requests.
    front: String,
    _process: Process,
    _dir: Dir,
}

impl Proxy {
    /// Starts the proxies that are installed, reading from the agent with this index.
    pub fn start_all(agent: usize, services: &[&str]) -> Vec<Proxy> {
        let haproxy = |front: &str| haproxy_settings(agent, front, services);
        let lenient = |front: &str| traefik_settings(agent, front, &["passing", "warning"]);
        let strict = |front: &str| traefik_settings(agent, front, &["passing"]);

        let proxies = [
            Self::start(0, "HAProxy", "haproxy", "-f", haproxy),
            Self::start(1, "Traefik", "traefik", "--configfile", lenient),
            Self::start(
                2,
                "Traefik with `strictChecks=passing`",
                "traefik",
                "--configfile",
                strict,
            ),
        ];
        proxies.into_iter().flatten().collect()
    }

    /// Starts a proxy, unless `program` is not installed. `settings` gets the address to listen at.
    fn start(
        port_offset: usize,
        name: &'static str,
        program: &str,
        settings_flag: &str,
        settings: impl Fn(&str) -> String,
    ) -> Option<Self> {
        if tools::find(program).is_none() {
            eprintln!("{name} is left out: {program} is not installed (see .ci/install-tools)");
            return None;
        }

        let dir = Dir::new();
        let front = address(FIRST_PORT + port_offset);
        let mut command = tools::command(program);
        command
            .args([settings_flag, &dir.write("settings.yml", &settings(&front))])
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        Some(Proxy {
            name,
            front,
            _process: Process::spawn(&mut command),
            _dir: dir,
        })
    }

    /// Sends a request, and returns the address of the backend that answered it.
    pub fn request(&self, service: &str) -> Option<String> {
        let answer = Client::with_timeout(&self.front, TIMEOUT).get(&format!("/{service}"))?;
        (answer.status == 200).then_some(answer.body)
    }

    /// Waits until requests for `service` reach `count` backends.
    pub fn await_backends(&self, service: &str, count: usize) {
        poll(&format!("{service} in {}", self.name), || {
            let answers = (0..2 * count).map(|_| self.request(service));
            (answers.collect::<Option<BTreeSet<_>>>()?.len() == count).then_some(())
        });
    }
}

/// Makes HAProxy follow SRV records, which it requests every 100 ms.
fn haproxy_settings(agent: usize, front: &str, services: &[&str]) -> String {
    let common = format!(
        "global
            maxconn 200
        defaults
            mode http
            balance roundrobin
            retries 0
            timeout connect 2s
            timeout client 2s
            timeout server 2s
        resolvers agent
            nameserver local {}
            accepted_payload_size 4096
            timeout resolve 100ms
            hold valid 100ms
        frontend front
            bind {front}
            use_backend %[path,word(1,/)]\n",
        address(DNS_PORT + agent)
    );
    services.iter().fold(common, |settings, name| {
        format!(
            "{settings}backend {name}
                server-template s 4 _{name}._tcp.service.consul resolvers agent init-addr none\n"
        )
    })
}

/// Makes Traefik follow the catalog with blocking queries, and use the instances in one of these `states`.
fn traefik_settings(agent: usize, front: &str, states: &[&str]) -> String {
    let endpoint = json!({"address": address(HTTP_PORT + agent)});
    let catalog = json!({"endpoint": endpoint, "watch": true, "strictChecks": states});
    let settings = json!({
        "global": {"checkNewVersion": false, "sendAnonymousUsage": false},
        "entryPoints": {"web": {"address": front}},
        "providers": {"providersThrottleDuration": "100ms", "consulCatalog": catalog},
    });
    settings.to_string()
}
