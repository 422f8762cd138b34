//! Connection limits and slow clients.

use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::api::{Api, SOON, until};
use super::nodes::lone;
use super::snapshot;
use crate::daemon::http::Writes;
use crate::daemon::http::server::connection::Listener;

const SHORT: Duration = Duration::from_millis(150);

async fn impatient() -> Api {
    Api::serve_with(snapshot(), Writes::On, |listener| {
        listener.with_pause_timeout(SHORT)
    })
    .await
}

/// Reads until the server closes.
async fn drained(mut stream: TcpStream) -> String {
    let mut bytes = Vec::new();
    let read = stream.read_to_end(&mut bytes);
    let _ = tokio::time::timeout(SOON, read)
        .await
        .expect("closed in time");
    String::from_utf8_lossy(&bytes).into_owned()
}

#[tokio::test]
async fn incomplete_headers_time_out() {
    let api = impatient().await;
    let mut stream = TcpStream::connect(api.address).await.expect("connects");
    let (mut reader, mut writer) = stream.split();
    let trickle = async {
        // Trickling bytes does not extend the timeout.
        while writer.write_all(b"G").await.is_ok() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    let closed = async {
        let mut bytes = Vec::new();
        let _ = reader.read_to_end(&mut bytes).await;
    };
    let cut = async {
        tokio::select! {
            () = trickle => {}
            () = closed => {}
        }
    };
    tokio::time::timeout(SOON, cut)
        .await
        .expect("cut off in time");
}

#[tokio::test]
async fn blocked_and_idle_connections_outlast_the_timeout() {
    let api = impatient().await;
    let mut stream = TcpStream::connect(api.address).await.expect("connects");
    let wait = 3 * SHORT.as_millis();
    let blocked = format!("GET /v1/members?index=42&wait={wait}ms HTTP/1.1\r\n\r\n");
    for request in [&blocked, "GET /livez HTTP/1.1\r\nConnection: close\r\n\r\n"] {
        tokio::time::sleep(3 * SHORT).await;
        stream.write_all(request.as_bytes()).await.expect("sent");
        stream.peek(&mut [0]).await.expect("a response");
    }
    let text = drained(stream).await;
    assert!(
        text.contains("\"index\":42") && text.ends_with("ok\n"),
        "{text}"
    );
}

#[tokio::test]
async fn a_client_that_closes_its_sending_side_gets_its_response() {
    let api = Api::serve(lone()).await;
    let large = format!(r#"{{"large": "{}"}}"#, "x".repeat(50_000));
    let json = ["Content-Type: application/json"];
    assert_eq!(
        api.send("PUT", "/v1/self/tags", &json, &large).await.status,
        200
    );
    let index = api.get("/v1/members").await.json()["index"].take();
    let put = "PUT /v1/self/tags HTTP/1.1\r\nContent-Type: application/json\r\n";
    for (request, status, end) in [
        (
            &*format!("GET /v1/members?index={index}&wait=10m HTTP/1.1\r\n\r\n"),
            200,
            "}",
        ),
        ("GET /openapi.json HTTP/1.1\r\n\r\n", 200, "\n}\n"),
        (
            "GET /v1/events HTTP/1.1\r\n\r\nGET /livez HTTP/1.1\r\n\r\n",
            200,
            "ok\n",
        ),
        (&format!("{put}Content-Length: 2\r\n\r\n{{}}"), 200, "{}"),
        (
            &format!("{put}Transfer-Encoding: chunked\r\n\r\n2\r\n{{}}\r\n0\r\n\r\n"),
            200,
            "{}",
        ),
        (&format!("{put}Content-Length: 3\r\n\r\n{{}}"), 400, "}"),
    ] {
        let mut stream = TcpStream::connect(api.address).await.expect("connects");
        stream.write_all(request.as_bytes()).await.expect("sent");
        stream.shutdown().await.expect("closed");
        let text = drained(stream).await;
        let is_right = text.starts_with(&format!("HTTP/1.1 {status}")) && text.ends_with(end);
        assert!(is_right, "{request}: {text:.500}");
    }
}

#[tokio::test]
async fn a_closed_stream_frees_its_place_however_many_connections_are_open() {
    let widen = |listener| Listener {
        connections_max: 400,
        ..listener
    };
    let api = Api::serve_with(snapshot(), Writes::On, widen).await;
    let open = async |path: &str| {
        let mut stream = TcpStream::connect(api.address).await.expect("connects");
        let request = format!("GET {path} HTTP/1.1\r\nAccept: text/event-stream\r\n\r\n");
        stream.write_all(request.as_bytes()).await.expect("sent");
        let mut status = [0; 12];
        stream.read_exact(&mut status).await.expect("a response");
        assert_eq!(&status, b"HTTP/1.1 200");
        stream
    };
    let mut idle = Vec::new();
    for _ in 0..210 {
        idle.push(open("/livez").await);
        drop(open("/v1/events").await);
        let mut stream = open("/v1/events").await;
        stream.shutdown().await.expect("closed");
        drained(stream).await;
    }
}

#[tokio::test]
async fn an_excess_connection_waits_for_a_slot() {
    let api = impatient().await;
    let mut idle = Vec::new();
    for _ in 0..8 {
        idle.push(TcpStream::connect(api.address).await.expect("connects"));
    }
    // Idle connections hold every slot until one is evicted.
    assert_eq!(api.get("/livez").await.status, 200);
}

/// Eviction happens long before the timeout.
#[tokio::test]
async fn incomplete_requests_are_evicted() {
    let api = Api::serve(snapshot()).await;
    let body = "POST /v1/join HTTP/1.1\r\nHost: localhost\r\nContent-Length: 9\r\n\r\n{";
    let starts = ["", "G", "GET /livez HTTP/1.1\r\nHost: localhost\r\n", body];
    let mut slow = Vec::new();
    for start in starts.into_iter().cycle().take(24) {
        let mut stream = TcpStream::connect(api.address).await.expect("connects");
        // The connection may already have been evicted.
        let _ = stream.write_all(start.as_bytes()).await;
        slow.push(stream);
    }
    for _ in 0..8 {
        assert_eq!(api.get("/livez").await.status, 200);
    }
    let text = api.get("/metrics").await.body;
    let cut = text
        .lines()
        .find_map(|line| line.strip_prefix("rumord_http_refused_total{reason=\"slow\"} "));
    let cut: u32 = cut.and_then(|count| count.parse().ok()).expect("counted");
    assert!((16..=33).contains(&cut), "{cut} were cut");
    drop(slow);
}

/// A blocking query is a complete request, so it is not evicted.
#[tokio::test]
async fn blocking_queries_are_not_evicted() {
    let api = Api::serve(snapshot()).await;
    let read = api.get("/v1/members?index=42&wait=10m");
    let crowd = async {
        until(async || api.blocked_readers() > 0).await;
        let mut silent = Vec::new();
        for _ in 0..24 {
            silent.push(TcpStream::connect(api.address).await.expect("connects"));
        }
        assert_eq!(api.get("/livez").await.status, 200);
        api.change(|snapshot| snapshot.index = 43);
        silent
    };
    let (answer, _silent) = tokio::join!(read, crowd);
    assert_eq!(answer.json()["index"], 43);
}

#[tokio::test]
async fn header_size_is_limited() {
    let api = Api::serve(snapshot()).await;
    let long = format!("X-Long: {}", "x".repeat(40_000));
    assert_eq!(api.send("GET", "/livez", &[&long], "").await.status, 431);
    let fits = format!("X-Long: {}", "x".repeat(20_000));
    assert_eq!(api.send("GET", "/livez", &[&fits], "").await.status, 200);
    let many: Vec<String> = (0..101).map(|n| format!("X-{n}: 1")).collect();
    let many: Vec<&str> = many.iter().map(String::as_str).collect();
    assert_eq!(api.send("GET", "/livez", &many, "").await.status, 431);
    assert_eq!(api.exchange("nonsense\r\n\r\n").await.status, 400);
}

#[tokio::test]
async fn open_connections_do_not_delay_shutdown() {
    let api = Api::serve(snapshot()).await;
    let idle = TcpStream::connect(api.address).await.expect("connects");
    let mut half = TcpStream::connect(api.address).await.expect("connects");
    half.write_all(b"POST /v1/join HTTP/1.1\r\nHost: localhost\r\nContent-Length: 9\r\n\r\n{")
        .await
        .expect("sent");
    api.stop().await;
    drop((idle, half));
}

#[tokio::test]
async fn a_refusal_is_short_and_a_body_with_too_many_objects_is_not_parsed() {
    let api = Api::serve(lone()).await;
    let register = "/v1/agent/service/register";
    // Only the parser would find that the body has no end.
    let checks = format!(r#"{{"Checks": [{}"#, r#"{"TTL":"1s"},"#.repeat(35_000));
    let long_key = format!(r#"{{"Name": "a", "{}": 1}}"#, "x ".repeat(200_000));
    let long_tag = format!(r#"{{"{}": 1}}"#, "x".repeat(400_000));
    for (path, body, status, remedy) in [
        (register, checks, 413, "limit of 10000; remove some"),
        (register, long_key, 400, "check its spelling"),
        ("/v1/self/tags", long_tag, 400, "1-512 bytes"),
    ] {
        let json = ["Content-Type: application/json"];
        let answer = api.send("PUT", path, &json, &body).await;
        assert_eq!(answer.status, status, "{remedy}");
        assert!(answer.body.len() < 800 && answer.body.contains(remedy));
    }
}
