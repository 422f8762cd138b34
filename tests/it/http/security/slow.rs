//! Slow and idle clients must not delay others.

use std::io::Write;
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use support::stream::text_until_closed;
use support::{Agent, BOUND, SetOnDrop, Starting, poll};

/// Incomplete headers.
const HEAD: &[u8] = b"GET /livez HTTP/1.1\r\nHost: localhost\r\nX-Padding: ";
/// Complete headers without the announced body.
const BODY: &[u8] = b"POST /v1/join HTTP/1.1\r\nHost: localhost\r\n\
                      Content-Type: application/json\r\nContent-Length: 60000\r\n\r\n{";

fn connect(agent: &Agent) -> TcpStream {
    let address = agent.http.parse().unwrap();
    TcpStream::connect_timeout(&address, BOUND).unwrap()
}

/// Asserts that a request on a new connection is answered.
fn live(agent: &Agent) {
    let mut stream = connect(agent);
    stream.set_read_timeout(Some(BOUND)).unwrap();
    stream
        .write_all(b"GET /livez HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
        .unwrap();
    let answer = text_until_closed(stream);
    assert!(answer.starts_with("HTTP/1.1 200 "), "{answer:?}");
}

/// Sends requests for long enough that every slow client trickles a byte.
fn stays_live(agent: &Agent) {
    for _ in 0..50 {
        thread::sleep(Duration::from_millis(25));
        live(agent);
    }
}

/// Trickles a byte a second on many connections while `work` runs, reopening evicted ones.
fn beside_slow(agent: &Agent, start: &[u8], count: usize, work: impl FnOnce()) {
    let open = || {
        let mut stream = connect(agent);
        // The connection may already have been evicted.
        let _ = stream.write_all(start);
        stream
    };
    let is_over = AtomicBool::new(false);
    let mut slow: Vec<TcpStream> = (0..count).map(|_| open()).collect();
    thread::scope(|scope| {
        scope.spawn(|| {
            let pause = Duration::from_secs(1) / u32::try_from(count).unwrap();
            for place in (0..count).cycle() {
                if is_over.load(Ordering::Relaxed) {
                    return;
                }
                if slow[place].write_all(b"x").is_err() {
                    slow[place] = open();
                }
                thread::sleep(pause);
            }
        });
        let _ending = SetOnDrop(&is_over);
        work();
    });
}

#[test]
fn trickling_clients_block_nobody() {
    let agent = Agent::start("n1", &[]);
    beside_slow(&agent, HEAD, 500, || stays_live(&agent));
    beside_slow(&agent, BODY, 600, || stays_live(&agent));
}

/// Unfinished requests must not exhaust the connection limit (gd-arnold/tiny-nginx#3,
/// ninenines/cowboy#212).
#[test]
fn incomplete_requests_do_not_hold_slots() {
    let agent = Agent::start("n1", &[]);
    let half: Vec<TcpStream> = (0..2000)
        .map(|_| {
            let mut stream = connect(&agent);
            let _ = stream.write_all(HEAD);
            stream
        })
        .collect();
    poll("all but 600 to be cut", || {
        live(&agent);
        (agent.metric("rumord_http_refused_total", &["slow"]) >= 1400.0).then_some(())
    });
    drop(half);
    live(&agent);
}

/// Idle connections can be evicted, but blocking queries cannot.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_blocking_query_survives_a_connection_flood() {
    // With this limit on open files the agent has 576 slots, so the flood fills them.
    let limited = ["sh", "-c", r#"ulimit -n 1024 && exec "$@""#, "sh"];
    let agent = Starting::spawn_by(&limited, "n1", &[]).ready();
    let index = agent.members(0).unwrap()["index"].clone();
    let mut reader = connect(&agent);
    let request = format!(
        "GET /v1/members?index={index}&wait=60s HTTP/1.1\r\nHost: localhost\r\n\
         Connection: close\r\n\r\n"
    );
    reader.write_all(request.as_bytes()).unwrap();
    // The connection is evictable until its request has been read.
    live(&agent);
    let crowd: Vec<TcpStream> = (0..1200).map(|_| connect(&agent)).collect();
    live(&agent);
    let change = agent.put("/v1/self/tags", r#"{"zone": "a"}"#);
    assert_eq!(change.unwrap().status, 200);
    reader.set_read_timeout(Some(BOUND)).unwrap();
    let answer = text_until_closed(reader);
    assert!(answer.contains("\"zone\":\"a\""), "{answer:?}");
    drop(crowd);
}
