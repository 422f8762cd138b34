use std::io::Write;

use hyper::{HeaderMap, Method};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket};

use super::request::Request;
use super::tls::Tls;
use super::url::Url;
use super::*;
use crate::util::test_clock;

const LIMIT: Duration = Duration::from_secs(60);

fn get(url: &str) -> Request {
    Request {
        method: Method::GET,
        url: Url::parse(url).expect(url),
        headers: HeaderMap::new(),
        body: "".into(),
    }
}

/// A bound socket refuses connections until it listens.
fn bound_socket() -> (TcpSocket, SocketAddr) {
    let socket = TcpSocket::new_v4().expect("a socket");
    socket.bind(([127, 0, 0, 1], 0).into()).expect("bind");
    let address = socket.local_addr().expect("bound");
    (socket, address)
}

#[test]
fn url_ports_must_be_in_range() {
    let parse = |authority| Url::parse(&format!("http://{authority}/"));
    for good in ["h", "h:80", "[::1]", "[::1]:65535", "u:p@h", "u:p@h:1"] {
        assert!(parse(good).is_some(), "{good}");
    }
    for bad in ["h:", "h:0", "h:65536", "[::1]:99999", "u:80@h:0"] {
        assert_eq!(parse(bad), None, "{bad}");
    }
}

#[test]
fn urls_are_sent_as_written() {
    for (text, host, target) in [
        ("HTTP://h", "h", "/"),
        ("https://h:443?a", "h", "/?a"),
        ("http://:81/a/../b#c", "localhost:81", "/a/../b"),
        ("http://a@b:c@h_1:443/é", "h_1:443", "/é"),
        ("http://[fe80::1%eth0]/", "[fe80::1%eth0]", "/"),
        ("http://h/{a}|%?b[]=^", "h", "/{a}|%?b[]=^"),
    ] {
        let url = Url::parse(text).expect(text);
        assert_eq!([url.host_header(), url.target()], [host, target]);
    }
    assert_ne!(Url::parse("http://u:p@h"), Url::parse("http://u:P@h"));
}

#[test]
fn locations_are_resolved() {
    let base = Url::parse("https://u:p%40@[::1]:8/a/{b}/c?q[]=1").expect("valid");
    for (location, expected) in [
        ("../ok", "https://u:p%40@[::1]:8/a/ok"),
        ("/ok#a#b", "https://u:p%40@[::1]:8/ok"),
        ("../ok;x=1:2", "https://u:p%40@[::1]:8/a/ok;x=1:2"),
        ("../../../ok#part", "https://u:p%40@[::1]:8/ok"),
        ("./d:e", "https://u:p%40@[::1]:8/a/{b}/d:e"),
        ("?r=a:b", "https://u:p%40@[::1]:8/a/{b}/c?r=a:b"),
        ("/é x%2F?5%", "https://u:p%40@[::1]:8/%C3%A9%20x%2F?5%"),
        ("//[::2]:9/x?y[]", "https://[::2]:9/x?y[]"),
        ("http://h:9/a/../b", "http://h:9/b"),
    ] {
        let expected = Url::parse(expected).expect(expected);
        assert_eq!(base.join(location.as_bytes()), Some(expected), "{location}");
    }
    for location in ["ftp://h/", "mailto:a", "http://h:0/", "//"] {
        assert_eq!(base.join(location.as_bytes()), None, "{location}");
    }
    let base = Url::parse("http://h?q").expect("valid");
    assert_eq!(base.join(b"\xe9"), Url::parse("http://h/%E9"));
}

#[tokio::test]
async fn errors_name_the_stage_and_omit_url_secrets() {
    test_clock::pace();
    let (_closed, closed) = bound_socket();
    let (silent, silent_address) = bound_socket();
    let _silent = silent.listen(8).expect("listen");
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("bind");
    let garbled = listener.local_addr().expect("bound");
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let _ = stream.write_all(b"neither HTTP nor TLS\r\n\r\n").await;
            let _ = stream.read_to_end(&mut Vec::new()).await;
        }
    });
    let fail = async |scheme: &str, host: &dyn fmt::Display, limit| {
        let request = get(&format!("{scheme}://secret:secret@{host}/secret?secret"));
        let error = within(limit, request.send(&[], &Tls::default()))
            .await
            .err()
            .expect(scheme);
        assert!(!format!("{error} {error:?}").contains("secret"), "{error}");
        error
    };
    let error = fail("http", &closed, LIMIT).await;
    assert!(matches!(error, Error::Connect(_)), "{error}");
    let error = fail("https", &garbled, LIMIT).await;
    assert!(matches!(error, Error::Tls(_)), "{error}");
    let error = fail("http", &garbled, LIMIT).await;
    assert!(matches!(error, Error::Protocol(_)), "{error}");
    let error = fail("http", &silent_address, Duration::from_millis(50)).await;
    assert_eq!(error.to_string(), "timed out after 50ms");
    // A name with a NUL byte fails without a query to any name server.
    let error = Endpoint::new("\0", 80).connect().await.expect_err("NUL");
    assert!(matches!(error, Error::Resolve(_)), "{error}");
}

#[tokio::test]
async fn refusing_and_unresponsive_addresses_are_skipped() {
    let (_closed, closed) = bound_socket();
    // Linux drops connection requests while the accept queue is full.
    let (socket, unresponsive) = bound_socket();
    let _unresponsive = socket.listen(0).expect("listen");
    let _queued = TcpStream::connect(unresponsive).await.expect("connect");
    let (socket, open) = bound_socket();
    let _open = socket.listen(1).expect("listen");
    let connected = timeout(LIMIT, connect_to_any(vec![closed, unresponsive, open])).await;
    let stream = connected.expect("in time").expect("connect");
    assert_eq!(stream.peer_addr().expect("connected"), open);
}

#[tokio::test]
async fn response_may_precede_the_request() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("bind");
    let endpoint = Endpoint::new("127.0.0.1", listener.local_addr().expect("bound").port());
    let mut connection = Connection::open(&endpoint, None).await.expect("connect");
    let (mut stream, _) = listener.accept().expect("accept");
    let response = b"HTTP/1.1 204 No Content\r\n\r\n";
    stream.write_all(response).expect("write");
    // Yielding polls the sockets, so the connection's task can see the response.
    for _ in 0..10 {
        tokio::task::yield_now().await;
    }
    let response = within(LIMIT, connection.send(hyper::Request::default())).await;
    assert_eq!(response.expect("a response").status(), 204);
}

#[tokio::test]
async fn invalid_header_lines_are_skipped() {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("bind");
    let endpoint = Endpoint::new("127.0.0.1", listener.local_addr().expect("bound").port());
    let mut connection = Connection::open(&endpoint, None).await.expect("connect");
    let (mut stream, _) = listener.accept().await.expect("accept");
    let response = b"HTTP/1.1 200 OK\r\nA : b\r\nC D: e\r\nno colon\r\nF: g,\r\n h\r\n\r\n";
    stream.write_all(response).await.expect("write");

    let response = within(LIMIT, connection.send(hyper::Request::default())).await;
    let response = response.expect("a response");
    assert_eq!(response.status(), 200);
    assert_eq!(Vec::from_iter(response.headers().keys()), ["f"]);
}
