//! Lock traffic. One lock stays with its holder throughout, and the tokens of another only grow.

use std::sync::Mutex;

use serde_json::{Value, json};
use support::Agent;
use support::locks::Api;

use super::Hosts;

const HELD: &str = "/v1/locks/held";
const SHARED: &str = "/v1/locks/shared";

pub(super) struct Locks {
    held_token: u64,
    last_token: Mutex<u64>,
}

/// Acquires a lock that is free or already with `holder`, and returns its token.
fn acquire(api: &Api, path: &str, holder: &str) -> u64 {
    let (status, lock) = api.send("POST", path, &json!({"holder": holder, "ttl": "5m"}));
    assert_eq!(status, 200, "{lock}");
    lock["token"].as_u64().unwrap()
}

impl Locks {
    const HOLDER: &str = "the-only-holder-0001";

    pub(super) fn start(agent: &Agent) -> Self {
        let held_token = acquire(&Api::new(&agent.http), HELD, Self::HOLDER);
        Locks {
            held_token,
            last_token: Mutex::new(held_token),
        }
    }

    /// Uses both locks through every running agent. While a voter is down, this needs both others.
    pub(super) fn take_turns(&self, hosts: &Hosts) {
        let mut last_token = self.last_token.lock().unwrap();
        hosts.for_each(|_, agent| {
            let api = Api::new(&agent.http);
            let holder = format!("{:016}", *last_token);

            let rival = json!({ "holder": holder });
            let (status, body) = api.send("POST", &format!("{HELD}?wait=10ms"), &rival);
            assert_eq!(status, 409, "{body}");
            assert_eq!(acquire(&api, HELD, Self::HOLDER), self.held_token);

            let token = acquire(&api, SHARED, &holder);
            assert!(token > *last_token, "{token} after {last_token}");
            *last_token = token;

            // A repeated release may be refused. The next holder notices one that has had no effect.
            let release = format!("{SHARED}?holder={holder}&token={token}");
            api.send("DELETE", &release, &Value::Null);
        });
    }
}
