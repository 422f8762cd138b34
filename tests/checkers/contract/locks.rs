//! The successful responses of the lock routes.

use serde_json::json;
use support::{Cluster, poll};

use super::Walk;
use super::wire::Request;

impl Walk {
    pub(super) fn locks(&mut self) {
        let [first, _others @ ..] = Cluster::new(&[]).voters(3).start::<3>();
        let mut attempt = |method: &str, route: &str, query: &str, body: &str| {
            let request = Request::new(method, &(route.replace("{name}", "job") + query));
            let request = request.header("Authorization", &first.admin_authorization());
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
                r#"{"voters": ["n1", "n2", "n3"]}"#,
            )?;
            attempt(
                "POST",
                "/v1/voters/replace",
                "",
                r#"{"old": "n2", "new": "n2"}"#,
            )?;
            attempt(
                "POST",
                "/v1/voters/set",
                "",
                r#"{"voters": ["n1", "n2", "n3"]}"#,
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
