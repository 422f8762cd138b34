//! The assumptions of clients about `X-Consul-Index`, checked against Consul and rumord.

use std::io::Write;
use std::net::TcpStream;
use std::time::{Duration, Instant};

use serde_json::json;
use support::http::Client;
use support::stream::text_until_closed;
use support::tools::require;
use support::{BOUND, Dir};

use super::comparison::{Pair, Server};

fn response(server: &Server, path: &str) -> String {
    let mut stream = TcpStream::connect(&server.http).unwrap();
    stream.set_read_timeout(Some(BOUND)).unwrap();
    write!(stream, "GET /v1/{path} HTTP/1.0\r\n\r\n").unwrap();
    text_until_closed(stream)
}

fn index(server: &Server, path: &str) -> u64 {
    let text = response(server, path);
    for name in [
        "X-Consul-Knownleader",
        "X-Consul-Lastcontact",
        "Content-Type",
    ] {
        assert!(text.contains(&format!("\n{name}: ")), "{name} in {text}");
    }
    let index = text
        .lines()
        .find_map(|it| it.strip_prefix("X-Consul-Index: "));
    index.expect(&text).parse().unwrap()
}

#[test]
#[ignore = "needs consul"]
fn a_watcher_of_the_service_list_learns_of_every_registration() {
    let program = require("consul");
    let pair = Pair::start(&program, &Dir::new());
    for server in &pair.servers {
        let mut known = index(server, "catalog/services");
        // Only the first changes the list itself.
        for (id, port) in [("a", 1), ("b", 2), ("b", 3)] {
            let body = json!({"Name": "web", "ID": id, "Port": port}).to_string();
            Client::new(&server.http).put("/v1/agent/service/register", &body);
            let next = index(server, &format!("catalog/services?index={known}"));
            // Lua prints larger numbers with an exponent.
            assert!(known < next && next < 10_u64.pow(14), "{known}, {next}");
            known = next;
        }
    }
    let rumord = &pair.servers[1];
    let path = "catalog/services?filter=ServiceID==a";
    let (known, start) = (index(rumord, path), Instant::now());
    Client::new(&rumord.http).put("/v1/agent/service/deregister/b", "");
    assert_eq!(
        index(rumord, &format!("{path}&index={known}&wait=200ms")),
        known
    );
    assert!(start.elapsed() >= Duration::from_millis(200));
}
