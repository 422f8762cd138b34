//! Requests to Consul's agent routes, whose errors need more than the generic invalid input.

use support::Agent;

use super::Walk;
use super::wire::Request;

impl Walk {
    /// Sends a request to `route` below `/v1/agent`, with `value` as its path parameter.
    fn agent_route(&mut self, status: u16, method: &str, route: &str, value: &str, body: &str) {
        let route = format!("/v1/agent/{route}");
        let prefix = route.split('{').next().unwrap_or_default();
        let request = Request::new(method, &format!("{prefix}{value}")).text(body);
        self.expect(status, &route, &request);
    }

    pub(super) fn consul_lifecycle(&mut self, other: &str) {
        self.agent_route(200, "PUT", "join/{address}", other, "");
        self.agent_route(502, "PUT", "join/{address}", "127.0.0.1:1", "");
        self.agent_route(200, "PUT", "force-leave/{name}", "n1", "");
        let agent = Agent::start("leaving", &[]);
        for route in ["/v1/agent/reload", "/v1/agent/leave"] {
            let answer = self.send(&agent.http, route, &Request::new("PUT", route));
            assert_eq!(answer.status, 200, "{route}");
        }
    }

    pub(super) fn consul_agent(&mut self) {
        let service = r#"{"Name": "shop", "Check": {"CheckID": "shop", "TTL": "1h"}}"#;
        self.agent_route(200, "PUT", "service/register", "", service);
        for (status, id) in [(404, "nobody"), (200, "shop")] {
            let check = format!(r#"{{"Name": "extra", "TTL": "1h", "ServiceID": "{id}"}}"#);
            self.agent_route(status, "PUT", "check/register", "", &check);
            self.agent_route(
                status,
                "PUT",
                "check/update/{id}",
                id,
                r#"{"Status": "passing"}"#,
            );
            let disable = format!("{id}?enable=false");
            self.agent_route(status, "PUT", "service/maintenance/{id}", &disable, "");
        }
        self.agent_route(200, "PUT", "check/deregister/{id}", "extra", "");
        self.agent_route(200, "PUT", "maintenance", "?enable=false", "");
        for (verb, status) in [("pass", 200), ("warn", 429), ("fail", 503)] {
            self.agent_route(200, "PUT", &format!("check/{verb}/{{id}}"), "shop", "");
            self.agent_route(status, "GET", "health/service/id/{id}", "shop", "");
            self.agent_route(status, "GET", "health/service/name/{name}", "shop", "");
        }
        for (route, value) in [("services", ""), ("checks", ""), ("service/{id}", "shop")] {
            self.agent_route(200, "GET", route, value, "");
        }
        self.get("/v1/health/service/{name}", "/v1/health/service/shop");
        self.agent_route(200, "PUT", "service/deregister/{id}", "shop", "");
    }
}

/// Whether the route validates other input before it can return 404.
pub(super) fn needs_valid_input(route: &str) -> bool {
    [
        "/v1/agent/check/update/{id}",
        "/v1/agent/service/maintenance/{id}",
    ]
    .contains(&route)
}

/// Whether only a header can make a request to the route invalid.
pub(super) fn takes_no_input(route: &str) -> bool {
    ["/v1/agent/leave", "/v1/agent/reload"].contains(&route)
}
