//! Checks the OpenAPI document against live agents: every route, every status that a client can
//! provoke, each response's media type and schema, and the examples.
//!
//! Build the agent first, with `cargo build --all-features`.

#![cfg(test)]

mod consul;
mod document;
mod locks;
mod wire;

use std::collections::BTreeSet;
use std::fs;

use serde_json::Value;
use support::{Agent, Dir, count, key_file, keygen, poll};

use self::document::Document;
use self::wire::{Answer, Request};

/// Statuses that need a full queue, a concurrent request, a disk failure or a slow client. The unit
/// tests cover them with a fake node.
const ELSEWHERE: [&str; 5] = ["408", "409", "410", "429", "503"];

/// The agents under test, and the responses seen so far.
struct Walk {
    document: Document,
    agent: Agent,
    authorization: String,
    /// Requires a token for reads and writes.
    guarded: Agent,
    seen: BTreeSet<(String, String, String)>,
}

impl Walk {
    fn start(dir: &Dir) -> Self {
        let keys = key_file(dir, "keys", &[&keygen()]);
        let tokens = dir.secret("tokens", "alice:0123456789abcdef0123\n");
        let settings = dir.path("rumord.toml");
        let handler = "[[handler]]\nname = \"bad\"\ncommand = [\"false\"]\nattempts = 1\n\
                       kinds = [\"user\"]\n";
        fs::write(&settings, handler).unwrap();
        let own = [
            "--key-file",
            &keys,
            "--config",
            &settings,
            "--log-level",
            "error",
            "--service",
            "api=9000",
        ];
        let agent = Agent::start("n1", &own);
        let text = agent.get("/openapi.json").unwrap().body;
        Walk {
            document: Document::parse(&text),
            authorization: agent.admin_authorization(),
            agent,
            guarded: Agent::start(
                "guarded",
                &[
                    "--http-token-file",
                    &tokens,
                    "--http-reads",
                    "authenticated",
                ],
            ),
            seen: BTreeSet::new(),
        }
    }

    /// Sends `request` to `address`, and checks the answer against the description of `route`.
    fn send(&mut self, address: &str, route: &str, request: &Request) -> Answer {
        let answer = request.send(address);
        let status = answer.status.to_string();
        self.document.check(request.method, route, &answer);
        let seen = (request.method.to_owned(), route.to_owned(), status);
        self.seen.insert(seen);
        answer
    }

    /// As [`Walk::send`], to the first agent and with its admin token. The answer must have `status`.
    fn expect(&mut self, status: u16, route: &str, request: &Request) -> Answer {
        let address = self.agent.http.clone();
        let request = request.clone().header("Authorization", &self.authorization);
        let answer = self.send(&address, route, &request);
        assert_eq!(answer.status, status, "{request:?}: {}", answer.body);
        answer
    }

    fn get(&mut self, route: &str, path: &str) -> Answer {
        self.expect(200, route, &Request::new("GET", path))
    }

    fn reads(&mut self) {
        for route in [
            "/v1/members",
            "/v1/events",
            "/v1/self",
            "/v1/self/tags",
            "/v1/outbox",
            "/v1/keys",
            "/v1/agreement",
            "/v1/reachability",
            "/v1/problems",
            "/v1/history",
            "/v1/paths",
            "/v1/coordinates",
            "/v1/sd/prometheus",
            "/v1/agent/self",
            "/v1/agent/members",
            "/v1/status/leader",
            "/v1/status/peers",
            "/v1/coordinate/nodes",
            "/v1/catalog/datacenters",
            "/v1/catalog/nodes",
            "/v1/catalog/services",
            "/",
            "/livez",
            "/readyz",
            "/metrics",
            "/openapi.json",
        ] {
            self.get(route, route);
        }
        self.get("/v1/members/{name}", "/v1/members/n2");
        self.get("/v1/members/{name}/explain", "/v1/members/n3/explain");
        self.get("/v1/coordinate/node/{name}", "/v1/coordinate/node/n1");
        self.get("/v1/ring/{key}", "/v1/ring/user-42?n=2");
        for (route, path) in [
            ("/v1/catalog/service/{name}", "/v1/catalog/service/api"),
            ("/v1/catalog/node/{name}", "/v1/catalog/node/n1"),
            (
                "/v1/catalog/node-services/{name}",
                "/v1/catalog/node-services/n1",
            ),
            ("/v1/health/service/{name}", "/v1/health/service/api"),
            ("/v1/health/node/{name}", "/v1/health/node/n1"),
            ("/v1/health/checks/{name}", "/v1/health/checks/api"),
            ("/v1/health/state/{state}", "/v1/health/state/any"),
        ] {
            let answer = self.get(route, path);
            assert!(answer.body.len() > 10, "{path}: {}", answer.body);
        }
        for file in ["app.js", "style.css", "icon.svg"] {
            self.get("/page/{file}", &format!("/page/{file}"));
        }
        for (route, path) in [
            ("/v1/members", "/v1/members"),
            ("/", "/"),
            ("/page/{file}", "/page/app.js"),
        ] {
            let held = Request::new("GET", path).header("If-None-Match", "*");
            self.expect(304, route, &held);
        }
        let stream = Request::new("GET", "/v1/events").header("Accept", "text/event-stream");
        let answer = self.expect(200, "/v1/events", &stream);
        assert_eq!(answer.content_type.as_deref(), Some("text/event-stream"));
        self.get("/livez", "/livez?verbose");
        self.get("/readyz", "/readyz?verbose");
    }

    fn metadata(&mut self) {
        let tags = Request::new("PUT", "/v1/self/tags").json("{\"zone\": \"a\"}");
        self.expect(200, "/v1/self/tags", &tags);
        let (route, path) = ("/v1/self/services/{name}", "/v1/self/services/web");
        let service = Request::new("PUT", path).json("{\"port\": 8080}");
        self.expect(201, route, &service);
        let checked = Request::new("PUT", path).json(r#"{"port": 80, "checks": [{"ttl": "1h"}]}"#);
        self.expect(200, route, &checked);
        self.expect(
            409,
            "/v1/services/{name}",
            &Request::new("DELETE", "/v1/services/web"),
        );
        self.expect(
            200,
            "/v1/services/{name}",
            &Request::new("DELETE", "/v1/services/gone"),
        );
        let report = Request::new("PUT", "/v1/self/checks/service:web").json("{}");
        self.expect(204, "/v1/self/checks/{id}", &report);
        for method in ["POST", "DELETE"] {
            let request = Request::new(method, &format!("{path}/maintenance")).json("{}");
            self.expect(204, &format!("{route}/maintenance"), &request);
        }
        for route in [
            "/v1/services",
            "/v1/self/checks",
            "/v1/members",
            "/v1/events",
        ] {
            self.get(route, route);
        }
        self.get(route, path);
        self.expect(204, route, &Request::new("DELETE", path));
        let lease = Request::new("POST", "/v1/maintenance").json("{\"for\": \"60s\"}");
        self.expect(200, "/v1/maintenance", &lease);
        let end = Request::new("DELETE", "/v1/maintenance");
        self.expect(204, "/v1/maintenance", &end);
    }

    fn events(&mut self) {
        let event = Request::new("POST", "/v1/events")
            .json("{\"name\": \"deploy\", \"payload\": \"v1\"}")
            .header("Idempotency-Key", "once");
        let published = self.expect(201, "/v1/events", &event).json();
        self.expect(200, "/v1/events", &event);
        let path = format!("/v1/events/{}", published["id"]);
        self.get("/v1/events/{id}", &path);
        let parked = poll("a parked call", || {
            let calls = self.agent.get("/v1/outbox")?.body;
            let calls: Value = serde_json::from_str(&calls).ok()?;
            let parked = calls["calls"][0]["state"] == "parked";
            parked.then(|| calls["calls"][0]["id"].to_string())
        });
        self.get("/v1/outbox", "/v1/outbox");
        let path = format!("/v1/outbox/{parked}/redrive");
        let redrive = Request::new("POST", &path).json("{}");
        self.expect(202, "/v1/outbox/{id}/redrive", &redrive);
        // This works whether or not the retry has already failed.
        let discard = Request::new("DELETE", &format!("/v1/outbox/{parked}"));
        self.expect(204, "/v1/outbox/{id}", &discard);
    }

    fn control(&mut self, other: &str) {
        let query = Request::new("POST", "/v1/queries").json(r#"{"name": "load"}"#);
        self.expect(200, "/v1/queries", &query);
        let join = |address: &str| {
            let body = format!("{{\"addresses\": [\"{address}\"]}}");
            Request::new("POST", "/v1/join").json(&body)
        };
        self.expect(200, "/v1/join", &join(other));
        self.expect(502, "/v1/join", &join("127.0.0.1:1"));
        let key = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=";
        let body = format!("{{\"op\": \"install\", \"key\": \"{key}\"}}");
        let install = Request::new("POST", "/v1/keys").json(&body);
        self.expect(202, "/v1/keys", &install);
        let unknown = "{\"op\": \"use\", \"key\": \"0123456789abcdef\"}";
        let unknown = Request::new("POST", "/v1/keys").json(unknown);
        self.expect(404, "/v1/keys", &unknown);
        self.consul_lifecycle(other);
        let route = "/v1/members/{name}";
        let forget = |name: &str| Request::new("DELETE", &format!("/v1/members/{name}"));
        self.expect(202, route, &forget("n3"));
        self.expect(202, route, &forget("n2"));
        let address = self.agent.http.clone();
        poll("the refusal to forget a running member", || {
            (self.send(&address, route, &forget("n2")).status == 409).then_some(())
        });
        let leave = Request::new("POST", "/v1/leave").json("{}");
        self.expect(202, "/v1/leave", &leave);
    }

    fn restart(&mut self, dir: &Dir) {
        let agent = Agent::start("restarted", &["--data-dir", &dir.path("restarted")]);
        let reload = Request::new("POST", "/v1/reload").json("{}");
        assert_eq!(self.send(&agent.http, "/v1/reload", &reload).status, 200);
        let restart = Request::new("POST", "/v1/restart").json("{}");
        assert_eq!(self.send(&agent.http, "/v1/restart", &restart).status, 202);
    }

    /// Provokes each documented client error on each route.
    fn client_errors(&mut self) {
        for (method, route, statuses) in self.document.operations() {
            let path = filled(&route, false);
            let plain = || {
                let request = Request::new(&method, &path);
                match method.as_str() {
                    "GET" => request,
                    _ => request.json("{}"),
                }
            };
            for status in statuses {
                let own_key = format!("{method}-{route}-{status}");
                let wrong = match status.as_str() {
                    "400" if consul::takes_no_input(&route) => {
                        plain().header("Idempotency-Key", "two words")
                    }
                    // These routes ignore unknown parameters, and have no filter.
                    "400" if route.starts_with("/v1/status/") => {
                        Request::new(&method, &format!("{path}?dc={}", "x".repeat(1025)))
                    }
                    "400" => {
                        let nonsense = match is_consul_route(&route) {
                            true => "filter=x",
                            false => "nonsense=1",
                        };
                        let path = match route.split_once('{') {
                            // These routes ignore the query string.
                            Some((prefix, _))
                                if prefix == "/page/" || prefix.starts_with("/v1/agent/") =>
                            {
                                format!("{prefix}%ff")
                            }
                            _ => format!("{path}?{nonsense}"),
                        };
                        Request::new(&method, &path).body_of(&plain())
                    }
                    "403" => plain().header("Host", "elsewhere.example"),
                    "404" if route.contains('{') && !consul::needs_valid_input(&route) => {
                        Request::new(&method, &filled(&route, true)).body_of(&plain())
                    }
                    "412" => plain_change(&method, &path).header("If-Match", "\"1-1\""),
                    "413" => Request::new(&method, &path)
                        .json(&"x".repeat(2 << 20))
                        // Without a key, not all routes look at their body.
                        .header("Idempotency-Key", &own_key),
                    "500" => Request::new(&method, &format!("{path}?dc=elsewhere")),
                    "415" => Request::new(&method, &path).text("{}"),
                    _ => continue,
                };
                let number = status.parse().unwrap();
                self.expect(number, &route, &wrong);
            }
        }
    }

    /// Sends each request without the required token.
    fn unauthenticated(&mut self) {
        let address = self.guarded.http.clone();
        for (method, route, statuses) in self.document.operations() {
            if statuses.iter().any(|status| status == "401") {
                let path = filled(&route, false);
                let request = Request::new(&method, &path).json("{}");
                let answer = self.send(&address, &route, &request);
                assert_eq!(answer.status, 401, "{request:?}");
            }
        }
    }

    /// One key for two requests.
    fn keys_used_twice(&mut self) {
        for (method, route, statuses) in self.document.operations() {
            if statuses.iter().any(|status| status == "422") {
                let key = format!("{method} {route}").replace(' ', "-");
                // The admin token gives changes of keys another client identity than the other writes.
                let (first, status) = match route.as_str() {
                    "/v1/keys" => ("/v1/keys", 400),
                    _ => ("/v1/events", 201),
                };
                let request = Request::new("POST", first).json("{\"name\": \"x\"}");
                self.expect(status, first, &request.header("Idempotency-Key", &key));

                let path = filled(&route, false);
                let other = Request::new(&method, &path).json("{\"name\": \"y\"}");
                self.expect(422, &route, &other.header("Idempotency-Key", &key));
            }
        }
    }

    fn assert_complete(&self) {
        for (method, route, statuses) in self.document.operations() {
            for status in statuses {
                let seen = (method.clone(), route.clone(), status.clone());
                let shown = self.seen.contains(&seen) || ELSEWHERE.contains(&status.as_str());
                assert!(
                    shown,
                    "no request here is answered {status} to {method} {route}"
                );
            }
        }
    }
}

/// Fills the route's parameters with existing or unknown values.
fn filled(route: &str, unknown: bool) -> String {
    let [name, id, file] = match unknown {
        true => ["nobody", "9000000000000000000", "nothing"],
        false => ["n1", "1", "app.js"],
    };
    let places = [("{name}", name), ("{id}", id), ("{file}", file)];
    let others = [
        ("{key}", "user-42"),
        ("{state}", "any"),
        ("{address}", "127.0.0.1:1"),
    ];
    let fill = |path: String, (place, text): (&str, &str)| path.replace(place, text);
    places
        .into_iter()
        .chain(others)
        .fold(route.to_owned(), fill)
}

/// Whether this is a Consul route, which ignores unknown parameters.
fn is_consul_route(route: &str) -> bool {
    [
        "/v1/agent/",
        "/v1/catalog/",
        "/v1/coordinate/",
        "/v1/health/",
    ]
    .iter()
    .any(|prefix| route.starts_with(prefix))
}

/// A minimal valid metadata write.
fn plain_change(method: &str, path: &str) -> Request {
    match path.contains("services") {
        true => Request::new(method, path).json("{\"port\": 1}"),
        false => Request::new(method, path).json("{}"),
    }
}

#[test]
fn every_response_matches_the_openapi_document() {
    let dir = Dir::new();
    let mut walk = Walk::start(&dir);
    let join = walk.agent.gossip.clone();
    let keys = dir.path("keys");
    let arguments = ["--key-file", &keys, "--join", &join];
    let other = Agent::start("n2", &arguments);
    let mut lost = Agent::start("n3", &arguments);
    walk.agent
        .wait_for("three alive", |table| count(table, "alive") == 3);
    lost.kill();
    walk.agent
        .wait_for("one dead", |table| count(table, "dead") == 1);
    walk.client_errors();
    walk.unauthenticated();
    walk.keys_used_twice();
    walk.events();
    walk.reads();
    walk.metadata();
    walk.consul_agent();
    walk.control(&other.gossip);
    walk.restart(&dir);
    walk.locks();
    walk.assert_complete();
}

/// Keeps the examples in step with the schemas.
#[test]
fn examples_are_as_described() {
    let agent = Agent::start("n1", &[]);
    let text = agent.get("/openapi.json").unwrap().body;
    Document::parse(&text).check_examples();
}

#[test]
fn readiness_errors_match_the_openapi_document() {
    let agent = Agent::start("n1", &["--join", "127.0.0.1:1"]);
    let text = agent.get("/openapi.json").unwrap().body;
    let document = Document::parse(&text);
    for path in ["/readyz", "/readyz?verbose"] {
        let answer = Request::new("GET", path).send(&agent.http);
        assert_eq!(answer.status, 503, "{}", answer.body);
        document.check("GET", "/readyz", &answer);
    }
}
