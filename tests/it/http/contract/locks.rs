//! The successful responses of the lock routes.

use serde_json::json;

use super::Walk;
use super::wire::Request;
use crate::agent::{Agent, poll};
use crate::support::Dir;

impl Walk {
    pub(super) fn locks(&mut self, dir: &Dir) {
        let first = Agent::start("v1", &["--voter", "--data-dir", &dir.data("v1")]);
        let _others = ["v2", "v3"].map(|name| {
            Agent::start(
                name,
                &[
                    "--voter",
                    "--data-dir",
                    &dir.data(name),
                    "--join",
                    &first.gossip,
                ],
            )
        });
        let mut attempt = |method: &str, route: &str, query: &str, body: &str| {
            let request = Request::new(method, &(route.replace("{name}", "job") + query));
            let request = if body.is_empty() {
                request
            } else {
                request.json(body)
            };
            Some(self.send(&first.http, route, &request)).filter(|answer| answer.status < 300)
        };
        let (lock, holder) = ("/v1/locks/{name}", "0123456789abcdef");
        poll("a round without an election", || {
            attempt("GET", "/v1/voters", "", "")?;
            attempt(
                "POST",
                "/v1/voters/init",
                "",
                r#"{"voters": ["v1", "v2", "v3"]}"#,
            )?;
            attempt(
                "POST",
                "/v1/voters/replace",
                "",
                r#"{"old": "v2", "new": "v2"}"#,
            )?;
            let grant = attempt("POST", lock, "", &json!({"holder": holder}).to_string())?.json();
            let token = &grant["token"];
            attempt(
                "PUT",
                lock,
                "",
                &json!({"holder": holder, "token": token}).to_string(),
            )?;
            attempt("GET", "/v1/locks", "", "")?;
            attempt("GET", lock, "", "")?;
            attempt(
                "DELETE",
                lock,
                &format!("?holder={holder}&token={token}"),
                "",
            )?;
            attempt("GET", lock, "", "")
        });
    }
}
