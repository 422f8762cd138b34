use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::thread::{self, JoinHandle};

use super::*;
use crate::cli::EXIT_UNREACHABLE;

/// Answers `refusals` requests as a busy agent does, and the next one with `body`, each after
/// `delay`.
fn serve(refusals: usize, delay: Duration, body: &'static str) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("loopback");
    let url = format!("http://{}", listener.local_addr().expect("bound"));
    let busy = std::iter::repeat_n("503 Busy\r\nRetry-After: 1", refusals);
    thread::spawn(move || {
        busy.chain(["200 OK"]).try_for_each(|head| {
            let (mut stream, _) = listener.accept().expect("a client");
            read_head(&stream);
            thread::sleep(delay);
            let length = body.len();
            write!(
                stream,
                "HTTP/1.1 {head}\r\nConnection: close\r\nContent-Length: {length}\r\n\r\n{body}"
            )
        })
    });
    url
}

#[test]
fn only_a_patient_client_outlasts_a_busy_agent() {
    let read = |patience| {
        let client = Client::new(serve(BUSY_RETRIES + 1, Duration::ZERO, "7"));
        client.with_patience(patience).get::<u8>("/").ok()
    };
    let later = Instant::now() + Duration::from_secs(600);
    thread::scope(|scope| {
        for (patience, expected) in [
            (Patience::None, None),
            (Patience::Until(Instant::now()), None),
            (Patience::Until(later), Some(7)),
            (Patience::Unlimited, Some(7)),
        ] {
            scope.spawn(move || assert_eq!(read(patience), expected, "{patience:?}"));
        }
    });
}

#[test]
fn a_streaming_command_waits_for_a_read_that_the_agent_has_queued() {
    let url = serve(0, BLOCKING_MARGIN + Duration::from_secs(1), "7");
    let client = Client::new(url).with_patience(Patience::Unlimited);
    assert_eq!(client.get_blocking("/", &[], Duration::ZERO), Ok(7));
}

#[test]
fn an_unreachable_agent_is_reported_with_a_remedy() {
    // A bound socket refuses connections until it listens.
    let socket = tokio::net::TcpSocket::new_v4().expect("a socket");
    socket.bind(([127, 0, 0, 1], 0).into()).expect("loopback");
    let address = &socket.local_addr().expect("bound").to_string();
    let client = Client::new(format!("http://{address}"));
    let failure = client
        .get::<Value>("/v1/members")
        .expect_err("nobody there");
    assert_eq!(failure.code, EXIT_UNREACHABLE);
    assert!(failure.message.contains(address), "{}", failure.message);
    assert!(
        failure.message.contains("rumord agent"),
        "{}",
        failure.message
    );
}

#[test]
fn a_name_stays_one_segment_of_the_path() {
    assert_eq!(path_segment("n-1.a_B"), "n-1.a_B");
    assert_eq!(path_segment("../self"), "..%2Fself");
    assert_eq!(path_segment(".."), "%2E%2E");
    assert_eq!(path_segment("a?b"), "a%3Fb");
}

fn read_head(stream: &TcpStream) -> Vec<String> {
    let lines = BufReader::new(stream).lines().map_while(Result::ok);
    lines.take_while(|line| !line.is_empty()).collect()
}

/// Runs `server` on the only connection that it accepts. Returns its `HOST:PORT` too.
fn serve_one_connection<T: Send + 'static>(
    server: impl FnOnce(TcpStream) -> T + Send + 'static,
) -> (String, JoinHandle<T>) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("loopback");
    let address = listener.local_addr().expect("bound").to_string();
    let server = thread::spawn(move || {
        let (stream, _) = listener.accept().expect("a client");
        drop(listener);
        stream
            .set_read_timeout(Some(support::BOUND))
            .expect("a timeout");
        server(stream)
    });
    (address, server)
}

#[test]
fn requests_share_a_connection_and_carry_the_credentials_of_the_url() {
    let (address, server) = serve_one_connection(|mut stream| {
        [1, 2].map(|number| {
            let head = read_head(&stream);
            write!(
                stream,
                "HTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\n{number}"
            )
            .expect("sent");
            head
        })
    });
    let client = Client::new(format!("http://u:p@{address}"));
    assert_eq!([client.get("/"), client.get("/")], [Ok(1), Ok(2)]);

    for head in server.join().expect("served") {
        assert!(
            head.contains(&"authorization: Basic dTpw".into()),
            "{head:?}"
        );
    }
}

#[test]
fn a_request_that_times_out_closes_its_connection() {
    let (address, server) = serve_one_connection(|mut stream| stream.read_to_end(&mut Vec::new()));
    let client = Client::new(format!("http://{address}"));
    let answer = client.send(Request::get("/", Duration::from_millis(50)));
    let message = answer.err().expect("no response").message;
    assert!(message.contains("(timed out); it accepted"), "{message}");
    server
        .join()
        .expect("served")
        .expect("closed by the client");
}

#[test]
fn lines_are_passed_on_as_they_arrive_however_they_are_split() {
    let (seen, was_seen) = std::sync::mpsc::channel();
    let (address, _server) = serve_one_connection(move |mut stream| {
        // The body of the request is `null`.
        let mut request = BufReader::new(&stream).bytes().map_while(Result::ok);
        let mut text = Vec::new();
        while !text.ends_with(b"null") {
            text.push(request.next().expect("the request"));
        }
        stream
            .write_all(b"HTTP/1.0 200 OK\r\n\r\n1\n\n2")
            .expect("sent");
        was_seen
            .recv_timeout(support::BOUND)
            .expect("the first line");
        stream.write_all(b"3\n4").expect("sent");
    });

    let mut lines = Vec::new();
    let client = Client::new(format!("http://{address}"));
    let result = client.post_lines("/", &Value::Null, Duration::ZERO, |line| {
        lines.push(line);
        let _ = seen.send(());
        Ok(())
    });
    assert_eq!(result, Ok(()));
    assert_eq!(lines, [1, 23, 4]);
}

#[test]
fn items_are_passed_on_before_the_response_ends() {
    let (seen, was_seen) = std::sync::mpsc::channel();
    let (address, _server) = serve_one_connection(move |mut stream| {
        read_head(&stream);
        stream
            .write_all(b"HTTP/1.0 200 OK\r\n\r\n{\"a\":[0],\"list\":[1,2")
            .expect("sent");
        was_seen
            .recv_timeout(support::BOUND)
            .expect("the first item");
        stream.write_all(b"3],\"z\":true}").expect("sent");
    });

    let mut items = Vec::new();
    let client = Client::new(format!("http://{address}"));
    let rest = client.get_items("/", &[], Duration::ZERO, "list", |item: u8| {
        items.push(item);
        let _ = seen.send(());
    });
    assert_eq!(
        rest,
        Ok(serde_json::json!({"a": [0], "list": [], "z": true}))
    );
    assert_eq!(items, [1, 23]);
}

#[test]
fn a_list_that_is_refused_cut_off_or_malformed_is_an_error() {
    for (response, code, message) in [
        ("400 Bad\r\n\r\n{\"detail\":\"no\"}", EXIT_FAILED, "no"),
        (
            "200 OK\r\nContent-Length: 99\r\n\r\n{\"list\":[1,",
            EXIT_UNREACHABLE,
            "",
        ),
        ("200 OK\r\n\r\n{\"list\":[1,", EXIT_FAILED, "unexpected"),
        ("200 OK\r\n\r\n{\"list\":[]}x", EXIT_FAILED, "unexpected"),
        ("200 OK\r\n\r\n<html>", EXIT_FAILED, "unexpected"),
    ] {
        let (address, _server) = serve_one_connection(move |mut stream| {
            read_head(&stream);
            write!(stream, "HTTP/1.0 {response}").expect("sent");
        });
        let client = Client::new(format!("http://{address}"));
        let result = client.get_items("/", &[], Duration::ZERO, "list", |_: u8| {});
        let failure = result.expect_err(response);
        assert_eq!(failure.code, code, "{response}");
        assert!(failure.message.starts_with(message), "{}", failure.message);
    }
}

#[test]
fn reads_of_a_few_members_ask_the_agent_for_no_others() {
    const TABLE: &str = r#"{"cluster":"c","local":"a","index":1,"fingerprint":"","members":[]}"#;
    let (address, server) = serve_one_connection(|mut stream| {
        [(); 4].map(|()| {
            let head = read_head(&stream);
            let length = TABLE.len();
            write!(
                stream,
                "HTTP/1.1 200 OK\r\nContent-Length: {length}\r\n\r\n{TABLE}"
            )
            .expect("sent");
            head[0]
                .replace("GET /v1/members", "")
                .replace(" HTTP/1.1", "")
        })
    });

    let client = Client::new(format!("http://{address}"));
    let many = Vec::from_iter((0..1000).map(|number| format!("n{number}")));
    client.counts(0, Duration::ZERO).expect("counts");
    client.members_named([], &[]).expect("no request");
    client.members_named(["b", "a", "b"], &[]).expect("members");
    assert!(!client.is_tag_key("zone"));
    client
        .members_named(many.iter().map(String::as_str), &[])
        .expect("members");
    assert_eq!(
        server.join().expect("served"),
        [
            "?index=0&wait=0ms&name=-",
            "?name=a&name=b",
            "?tag=zone",
            ""
        ]
    );
}
