//! An HTTP client for use inside an agent's namespace.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use support::http::Client;

/// Every agent can use this address, because each has its own loopback interface.
pub const ADDRESS: &str = "127.0.0.1:7481";
/// Request timeout, for paused agents.
const TIMEOUT: Duration = Duration::from_secs(5);

/// A new client of the agent in the current namespace.
pub fn client() -> Client {
    Client::with_timeout(ADDRESS, TIMEOUT)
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
