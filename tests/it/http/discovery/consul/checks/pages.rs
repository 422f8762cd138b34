//! Health pages that are large or slow.

use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::Duration;

use serde_json::json;
use support::stream::text_until_closed;
use support::{Agent, BOUND, own_address};

use super::{Api, with_both};

/// Accepts `runs` connections in the background. Returns the URL, and each result of `respond`.
fn serve<T: Send + 'static>(
    runs: usize,
    respond: impl Fn(TcpStream) -> T + Send + 'static,
) -> (String, Receiver<T>) {
    let listener = TcpListener::bind(own_address()).unwrap();
    let url = format!("http://{}/", listener.local_addr().unwrap());
    let (sender, results) = mpsc::channel();
    thread::spawn(move || {
        for mut stream in listener.incoming().take(runs).flatten() {
            assert_ne!(stream.read(&mut [0; 4096]).unwrap(), 0);
            let _ = sender.send(respond(stream));
        }
    });
    (url, results)
}

#[test]
#[ignore = "needs consul"]
fn a_page_that_is_written_in_pieces_is_read_to_its_end() {
    with_both(|api| {
        let cases = [
            (200, 8192, 5),
            (503, 100_000, 5),
            (200, 10, 100),
            (200, 8192, 300),
        ];
        let servers = cases.map(|(status, piece, pause)| {
            let (url, results) = serve(2, move |mut stream| -> io::Result<()> {
                let length = 8 * piece;
                write!(
                    stream,
                    "HTTP/1.1 {status} X\r\nConnection: close\r\nContent-Length: {length}\r\n\r\n"
                )?;
                (0..8).try_for_each(|_| {
                    thread::sleep(Duration::from_millis(pause));
                    stream.write_all(&vec![b'x'; piece])
                })
            });
            let check = json!({"HTTP": url, "Interval": "1s", "Timeout": "1m"});
            api.register(&format!("s{piece}-{pause}"), &check);
            results
        });
        for (case, results) in cases.iter().zip(servers) {
            for _ in 0..2 {
                let written = results.recv_timeout(BOUND).unwrap();
                assert!(written.is_ok(), "{case:?}: {written:?}");
            }
        }
    });
}

#[test]
fn a_stalled_page_delays_the_next_run_but_not_its_result() {
    let agent = Agent::start("n1", &[]);
    let api = Api::of(&agent);
    let (url, streams) = serve(100, |mut stream| {
        stream
            .write_all(b"HTTP/1.1 200 OK\r\n\r\nthe start")
            .unwrap();
        stream
    });
    let (other, runs) = serve(3, |mut stream| stream.write_all(b"HTTP/1.1 204 X\r\n\r\n"));
    let check = |url| json!({"HTTP": url, "Interval": "1s", "Timeout": "1h"});
    api.register("web", &check(url));
    api.wait_for("web", "passing");
    let first = streams.recv_timeout(BOUND).unwrap();
    // Another check counts the intervals.
    api.register("clock", &check(other));
    for _ in 0..3 {
        runs.recv_timeout(BOUND).unwrap().unwrap();
    }
    assert!(streams.try_recv().is_err(), "the runs overlap");
    drop(first);
    let second = streams.recv_timeout(BOUND).unwrap();
    api.put("service/deregister/web", &json!(null));
    second.set_read_timeout(Some(BOUND)).unwrap();
    assert_eq!(text_until_closed(second), "", "closed with its check");
}
