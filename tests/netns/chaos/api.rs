//! An HTTP client for use inside an agent's namespace.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use serde_json::Value;

/// Every agent can use this address, because each has its own loopback interface.
pub const ADDRESS: &str = "127.0.0.1:7481";
/// Request timeout, for paused agents.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Status code and body.
pub type Answer = (u16, String);

/// `GET path`; `None` when there is no answer.
pub fn get(path: &str) -> Option<Answer> {
    answer(client().get(format!("http://{ADDRESS}{path}")).call())
}

/// `GET path`, as JSON.
pub fn json(path: &str) -> Option<Value> {
    let (status, body) = get(path)?;
    (status == 200).then(|| serde_json::from_str(&body).ok())?
}

/// Whether the agent responds within a second.
pub fn answers_soon() -> bool {
    let soon = Duration::from_secs(1);
    TcpStream::connect(ADDRESS).is_ok_and(|mut stream| {
        let asked = stream.write_all(b"GET /livez HTTP/1.1\r\nHost: localhost\r\n\r\n");
        let patient = stream.set_read_timeout(Some(soon));
        asked.is_ok() && patient.is_ok() && stream.read(&mut [0]).is_ok_and(|read| read > 0)
    })
}

/// `POST path` with a JSON body, and an idempotency key.
pub fn post(path: &str, body: &str, key: &str) -> Option<Answer> {
    let request = client()
        .post(format!("http://{ADDRESS}{path}"))
        .header("Idempotency-Key", key)
        .header("Content-Type", "application/json");
    answer(request.send(body))
}

/// The sum of all series of the metric `name` in `metrics` that carry `label`.
pub fn metric(metrics: &str, name: &str, label: &str) -> u64 {
    let series = |line: &&str| line.starts_with(name) && line.contains(label);
    let value = |line: &str| line.rsplit(' ').next()?.parse::<f64>().ok();
    let lines = metrics.lines().filter(series).filter_map(value);
    lines.sum::<f64>() as u64
}

fn client() -> ureq::Agent {
    let config = ureq::Agent::config_builder()
        .timeout_global(Some(TIMEOUT))
        .http_status_as_error(false);
    ureq::Agent::new_with_config(config.build())
}

fn answer(result: Result<http::Response<ureq::Body>, ureq::Error>) -> Option<Answer> {
    let mut response = result.ok()?;
    let status = response.status().as_u16();
    let body = response.body_mut().with_config().limit(64 << 20);
    Some((status, body.read_to_string().ok()?))
}
