//! Runs each kind of check against servers on loopback.

use std::net::SocketAddr;
use std::sync::Arc;

use http_body_util::{BodyExt, Full};
use hyper::body::{Bytes, Incoming};
use hyper::server::conn::{http1, http2};
use hyper::service::service_fn;
use hyper::{HeaderMap, Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo};
use rustls::ServerConfig;
use rustls::pki_types::PrivateKeyDer;
use rustls::server::WebPkiClientVerifier;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio_rustls::TlsAcceptor;

use super::*;
use crate::connector::Stream;
use crate::member::Health::{Critical, Passing, Warning};
use crate::util::test_clock;

fn spec(definition: Value) -> CheckSpec {
    serde_json::from_value(definition).expect("a definition")
}

async fn run(definition: Value) -> Outcome {
    test_clock::pace();
    let mut spec = spec(definition);
    spec.timeout.get_or_insert_with(|| "2m".into());
    match spec.validate_allowing_commands().expect("valid").kind {
        Kind::Periodic {
            target, timeout, ..
        } => target.run(timeout, &Certificates::default()).await.0,
        Kind::Ttl(_) => panic!("a TTL check cannot be run"),
    }
}

#[track_caller]
fn assert_outcome(outcome: Outcome, status: Health, text: &str) {
    assert_eq!(outcome.status, status, "{outcome:?}");
    assert!(outcome.output.contains(text), "{text:?} in {outcome:?}");
    assert!(outcome.output.len() <= 4096);
}

async fn listen<F>(serve: impl Fn(TcpStream) -> F + Send + 'static) -> SocketAddr
where
    F: Future<Output = ()> + Send + 'static,
{
    test_clock::pace();
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("bind");
    let address = listener.local_addr().expect("bound");
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(serve(stream));
        }
    });
    address
}

/// Answers `/CODE?LOCATION` with that status and location, and echoes the request.
async fn serve_http(stream: impl Stream + 'static) {
    let service = service_fn(|request: Request<Incoming>| async move {
        let (head, body) = request.into_parts();
        let body = body.collect().await.expect("a body").to_bytes();
        let echo = format!("{} {body:?} {:?}", head.method, head.headers);
        Response::builder()
            .status(&head.uri.path()[1..])
            .header("location", head.uri.query().unwrap_or("/302"))
            .body(echo + &"é".repeat(5000))
    });
    let connection = http1::Builder::new().serve_connection(TokioIo::new(stream), service);
    let _ = connection.await;
}

async fn serve_grpc(stream: TcpStream) {
    let service = service_fn(|request: Request<Incoming>| async move {
        assert_eq!(request.uri().path(), "/grpc.health.v1.Health/Check");
        let body = request.into_body().collect().await.expect("a body");
        let (message, code): (&'static [u8], u16) = match &body.to_bytes()[..] {
            b"\0\0\0\0\x02\x0a\0" => (b"\0\0\0\0\x02\x08\x01", 0),
            b"\0\0\0\0\x06\x0a\x04down" => (b"\0\0\0\0\x02\x08\x02", 0),
            _ => (b"", 5),
        };
        let mut trailers = HeaderMap::new();
        trailers.insert("grpc-status", code.into());
        let trailers = std::future::ready(Some(Ok(trailers)));
        let body = Full::new(Bytes::from(message)).with_trailers(trailers);
        Ok::<_, !>(Response::new(body))
    });
    let builder = http2::Builder::new(TokioExecutor::new());
    let _ = builder
        .serve_connection(TokioIo::new(stream), service)
        .await;
}

#[tokio::test]
async fn http_status_decides_the_state_after_redirects() {
    let address = listen(serve_http).await;
    for (path, status, text) in [
        ("200", Passing, "/200: 200 OK Output: GET"),
        ("429", Warning, "429 Too Many Requests"),
        ("503", Critical, "503 Service Unavailable"),
        ("301?/204", Passing, "204"),
        ("307?429", Warning, "429"),
        ("302", Critical, "stopped after 10 redirects"),
        ("302?ftp://localhost/", Critical, "invalid Location"),
    ] {
        let outcome = run(json!({"http": format!("http://{address}/{path}")})).await;
        assert_outcome(outcome, status, text);
    }
    let url = format!("http://{address}/301?/200");
    let outcome = run(json!({"http": url, "disable_redirects": true})).await;
    assert_outcome(outcome, Critical, "301 Moved");
}

#[tokio::test]
async fn the_output_omits_an_error_page_but_no_other_body() {
    for (status, media_type, body, end) in [
        (
            502,
            "text/html; charset=utf-8",
            "\n<!DOCTYPE html><h1>Oops",
            "502 Bad Gateway",
        ),
        (502, "text/plain", "\u{feff}<HTML>Oops", "502 Bad Gateway"),
        (502, "text/plain", "", "502 Bad Gateway"),
        (500, "text/html", "<b>Fatal</b>: db", "<b>Fatal</b>: db"),
        (502, "text/plain", "got <html>", "Output: got <html>"),
        (503, "text/html", "db is down", "Output: db is down"),
        (
            503,
            "text/xml",
            "<error>disk full",
            "Output: <error>disk full",
        ),
        (200, "text/html", "<p>Fine", "Output: <p>Fine"),
    ] {
        let address = listen(move |stream| async move {
            let service = service_fn(move |_| async move {
                let response = Response::builder().status(status);
                response
                    .header("content-type", media_type)
                    .body(body.to_owned())
            });
            let connection = http1::Builder::new().serve_connection(TokioIo::new(stream), service);
            let _ = connection.await;
        })
        .await;

        let outcome = run(json!({"http": format!("http://{address}/")})).await;
        assert!(outcome.output.ends_with(end), "{outcome:?}");
    }
}

#[tokio::test]
async fn relative_and_non_ascii_redirects_are_followed() {
    let address = listen(|stream| async {
        let service = service_fn(|request: Request<Incoming>| async move {
            let (status, location) = match request.uri().path() {
                "/a/b/up" => (302, "../ok"),
                "/a/raw" => (302, "/grüß"),
                "/a/ok" | "/gr%C3%BC%C3%9F" => (200, ""),
                _ => (404, ""),
            };
            Response::builder()
                .status(status)
                .header("location", location.as_bytes())
                .body(String::new())
        });
        let connection = http1::Builder::new().serve_connection(TokioIo::new(stream), service);
        let _ = connection.await;
    })
    .await;
    for path in ["a/b/up", "a/raw"] {
        let outcome = run(json!({"http": format!("http://{address}/{path}")})).await;
        assert_outcome(outcome, Passing, "200 OK");
    }
}

#[tokio::test]
async fn every_request_is_marked_as_a_check() {
    let address = listen(serve_http).await;
    let elsewhere = format!("307?http://localhost:{}/200", address.port());
    for path in ["200", "302?/200", &elsewhere] {
        for values in [json!([]), json!(["0"])] {
            let url = format!("http://{address}/{path}");
            let outcome = run(json!({"http": url, "headers": {"Rumord-Check": values}})).await;
            assert_outcome(outcome, Passing, r#""rumord-check": "1""#);
        }
    }
}

#[tokio::test]
async fn empty_post_has_a_content_length() {
    let url = format!("http://{}/200", listen(serve_http).await);
    let outcome = run(json!({"http": url, "method": "POST"})).await;
    assert_outcome(outcome, Passing, r#""content-length": "0""#);
    let outcome = run(json!({"http": url})).await;
    assert!(!outcome.output.contains("content-length"), "{outcome:?}");
}

#[tokio::test]
async fn http_request_is_configurable_and_url_secrets_are_hidden() {
    let address = listen(serve_http).await;
    let outcome = run(json!({
        "http": format!("http://u:secret@{address}/200?secret"),
        "method": "POST", "body": "ping", "headers": {"Host": ["shop"]},
    }))
    .await;
    assert!(!outcome.output.contains("secret"), "{outcome:?}");
    for part in [r#"POST b"ping""#, r#""host": "shop""#, "Basic ***********="] {
        assert_outcome(outcome.clone(), Passing, part);
    }
}

async fn listen_https(config: ServerConfig) -> SocketAddr {
    let acceptor = TlsAcceptor::from(Arc::new(config));
    listen(move |stream| {
        let handshake = acceptor.accept(stream);
        async move {
            if let Ok(stream) = handshake.await {
                serve_http(stream).await;
            }
        }
    })
    .await
}

#[tokio::test]
async fn https_verifies_the_certificate_by_default() {
    let identity = rcgen::generate_simple_self_signed(["shop".to_owned()]).expect("a certificate");
    let key = PrivateKeyDer::Pkcs8(identity.signing_key.serialize_der().into());
    let config = ServerConfig::builder_with_provider(crate::connector::tls::provider())
        .with_safe_default_protocol_versions()
        .expect("the default versions")
        .with_no_client_auth()
        .with_single_cert(vec![identity.cert.der().clone()], key);
    let address = listen_https(config.expect("a matching key"));
    let url = format!("https://{}/200", address.await);
    assert_outcome(run(json!({"http": url})).await, Critical, "certificate");
    let outcome = run(json!({"http": url, "tls_skip_verify": true})).await;
    assert_outcome(outcome, Passing, "200 OK");
}

/// Serves HTTPS as `shop`, to clients with the returned certificate and key.
async fn listen_for_one_client(dir: &support::Dir) -> (SocketAddr, [String; 3]) {
    let [server, client] = ["shop", "checks"]
        .map(|name| rcgen::generate_simple_self_signed([name.to_owned()]).expect("a certificate"));
    let provider = crate::connector::tls::provider();
    let mut clients = rustls::RootCertStore::empty();
    clients.add(client.cert.der().clone()).expect("a root");
    let verifier = WebPkiClientVerifier::builder_with_provider(clients.into(), provider.clone());
    let config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .expect("the default versions")
        .with_client_cert_verifier(verifier.build().expect("a verifier"))
        .with_single_cert(
            vec![server.cert.der().clone()],
            PrivateKeyDer::Pkcs8(server.signing_key.serialize_der().into()),
        );
    let address = listen_https(config.expect("a matching key"));
    let files = [
        dir.write("ca", &server.cert.pem()),
        dir.write("cert", &client.cert.pem()),
        dir.secret("key", &client.signing_key.serialize_pem()),
    ];
    (address.await, files)
}

#[tokio::test]
async fn renewed_certificates_are_used_and_broken_ones_are_not() {
    let dir = support::Dir::new();
    let (first, files) = listen_for_one_client(&dir).await;
    let [ca, certificate, key] = files.map(|path| Some(path.into()));
    let files = TlsFiles {
        ca,
        certificate,
        key,
    };
    let certificates = Certificates::load(&files, "n1").expect("usable files");
    let status_a_minute_later = async |address: SocketAddr| {
        tokio::time::advance(Duration::from_secs(60)).await;
        let check =
            spec(json!({"http": format!("https://{address}/200"), "tls_server_name": "shop"}));
        let Kind::Periodic { target, .. } = check.validate().expect("valid").kind else {
            panic!("an HTTP check is periodic");
        };
        target
            .run(Duration::from_secs(60), &certificates)
            .await
            .0
            .status
    };
    assert_eq!(status_a_minute_later(first).await, Passing);

    dir.secret("key", "half written");
    assert!(Certificates::load(&files, "n1").is_err());
    assert_eq!(status_a_minute_later(first).await, Passing);

    let (second, _) = listen_for_one_client(&dir).await;
    assert_eq!(status_a_minute_later(second).await, Passing);
    assert_eq!(status_a_minute_later(first).await, Critical);
}

#[tokio::test]
async fn tcp_passes_only_if_the_port_listens() {
    let socket = TcpSocket::new_v4().expect("a socket");
    socket.bind(([127, 0, 0, 1], 0).into()).expect("bind");
    let check = json!({"tcp": socket.local_addr().expect("bound")});
    assert_outcome(run(check.clone()).await, Critical, "refused");
    let _listener = socket.listen(1).expect("listen");
    assert_outcome(run(check).await, Passing, "Success");
}

#[tokio::test]
async fn grpc_passes_only_if_the_service_is_serving() {
    let address = listen(serve_grpc).await;
    for (service, status, text) in [
        ("", Passing, ": SERVING"),
        ("/down", Critical, "/down: NOT_SERVING"),
        ("/other", Critical, "status 5"),
    ] {
        let outcome = run(json!({"grpc": format!("{address}{service}")})).await;
        assert_outcome(outcome, status, text);
    }
}

#[tokio::test]
async fn timeout_closes_the_connection() {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("bind");
    let address = listener.local_addr().expect("bound");
    for (kind, prefix) in [("http", "http://"), ("grpc", "")] {
        let check = json!({kind: format!("{prefix}{address}"), "timeout": "100ms"});
        assert_outcome(run(check).await, Critical, "timed out after 100ms");
        let (mut stream, _) = listener.accept().await.expect("accept");
        let mut request = Vec::new();
        let closed = stream.read_to_end(&mut request);
        let closed = tokio::time::timeout(Duration::from_secs(60), closed).await;
        assert!(closed.is_ok(), "the {kind} connection is still open");
    }
}

/// An endless page ends at the size limit, and a stalled one at the timeout.
#[tokio::test]
async fn a_page_without_an_end_passes_and_is_then_closed() {
    for (piece, timeout) in [(1 << 16, "1h"), (0, "1s")] {
        let address = listen(move |mut stream| async move {
            let head = b"HTTP/1.1 200 OK\r\n\r\nthe start";
            stream.write_all(head).await.expect("write");
            while piece > 0 && stream.write_all(&vec![b'x'; piece]).await.is_ok() {}
            let _ = stream.read_to_end(&mut Vec::new()).await;
        });
        let check = spec(json!({"http": format!("http://{}/", address.await), "timeout": timeout}));
        let Kind::Periodic {
            target, timeout, ..
        } = check.validate().expect("valid").kind
        else {
            panic!("an HTTP check is periodic");
        };
        let (outcome, page) = target.run(timeout, &Certificates::default()).await;
        assert_outcome(outcome, Passing, "200 OK");
        assert!(piece > 0 || page.is_some(), "the outcome does not wait");
        if let Some(page) = page {
            let drained = tokio::time::timeout(Duration::from_secs(60), page.drain());
            drained.await.expect("the page is closed");
        }
    }
}

#[tokio::test]
async fn command_exit_code_decides_the_state() {
    for (script, status, text) in [
        ("echo a; echo b >&2", Passing, "a\nb\n"),
        ("seq 100000; exit 1", Warning, "1\n2\n3\n"),
        ("exit 2", Critical, "exit status: 2"),
        ("sleep 5 & echo started", Passing, "started"),
    ] {
        let outcome = run(json!({"command": ["sh", "-c", script]})).await;
        assert_outcome(outcome, status, text);
    }
    let outcome = run(json!({"command": ["sleep", "600"], "timeout": "50ms"})).await;
    assert_outcome(outcome, Critical, "timed out");
    let outcome = run(json!({"command": ["/no/such/program"]})).await;
    assert_outcome(outcome, Critical, "cannot run \"/no/such/program\"");
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn a_background_job_outlives_its_command_unless_that_times_out() {
    for (end, timeout, survives) in [
        ("exit 0", "2m", true),
        ("exit 2", "2m", true),
        ("sleep 60", "2s", false),
    ] {
        let dir = support::Dir::new();
        let [go, done] = ["go", "done"].map(|name| dir.path(name));
        // The job writes to the check's output long after the run. It holds a lock while it lives.
        let job = format!("until test -e {go}; do sleep 0.05; done; seq 100000 && touch {done}");
        let lock = std::fs::File::create(dir.path("lock")).expect("a file");
        let script = format!(
            "exec 9<{}; flock 9; nohup sh -c '{job}' & {end}",
            dir.path("lock")
        );

        run(json!({"command": ["sh", "-c", script], "timeout": timeout})).await;
        dir.write("go", "");
        let ended = tokio::task::spawn_blocking(move || lock.lock()).await;
        ended.expect("no panic").expect("the lock");
        assert_eq!(std::fs::exists(&done).expect("readable"), survives, "{end}");
    }
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn a_command_that_abandons_a_child_on_every_run_leaves_only_four() {
    for redirection in ["", ">/dev/null 2>&1"] {
        let dir = support::Dir::new();
        let [go, done, path] = ["go", "done", "lock"].map(|name| dir.path(name));
        let job = format!("until test -e {go}; do sleep 0.05; done; echo >>{done}");
        let lock = std::fs::File::create(&path).expect("a file");
        let script = format!("exec 9<{path} {redirection}; flock -s 9; sh -c '{job}' & exit 2");

        for _ in 0..7 {
            run(json!({"command": ["sh", "-c", script], "timeout": "2m"})).await;
        }
        dir.write("go", "");
        let ended = tokio::task::spawn_blocking(move || lock.lock()).await;
        ended.expect("no panic").expect("the lock");
        assert_eq!(std::fs::read(&done).expect("readable").len(), 4);
    }
}

/// The script starts its service again whenever that has ended.
#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn jobs_that_have_ended_do_not_count_against_later_ones() {
    let dir = support::Dir::new();
    let [go, done] = ["go", "done"].map(|name| dir.path(name));
    let job = format!("until rm {go} 2>/dev/null; do sleep 0.05; done; echo && echo >>{done}");
    // Where nothing reaps orphans, a job would otherwise stay in the group as a zombie.
    let script = format!("setsid sh -c '{job}' &");

    for runs in 1..=7 {
        run(json!({"command": ["sh", "-c", script], "timeout": "2m"})).await;
        dir.write("go", "");
        let done = done.clone();
        let has_ended = move || std::fs::read(&done).ok().filter(|ends| ends.len() == runs);
        let ended = tokio::task::spawn_blocking(move || support::poll("the job's end", has_ended));
        ended.await.expect("the job has survived");
    }
}

#[test]
fn validation_names_the_invalid_field() {
    for (field, definition) in [
        ("http", json!({})),
        ("http", json!({"http": "localhost/health"})),
        ("http", json!({"http": "http://localhost:99999/"})),
        ("tcp", json!({"tcp": "localhost"})),
        ("grpc", json!({"grpc": "localhost:0/a"})),
        ("ttl", json!({"ttl": "5"})),
        ("ttl", json!({"ttl": "1000years"})),
        ("ttl", json!({"ttl": "5s", "tcp": ":80"})),
        ("interval", json!({"ttl": "5s", "interval": "1s"})),
        ("interval", json!({"tcp": "[::1]:80", "interval": "1ms"})),
        ("fall", json!({"tcp": ":80", "fall": 0})),
        ("id", json!({"ttl": "5s", "id": "a\nb"})),
        ("method", json!({"http": "http://a", "method": "A B"})),
        (
            "headers",
            json!({"http": "http://a", "headers": {"a": ["\r\n"]}}),
        ),
        ("command", json!({"command": ["true"]})),
    ] {
        let error = spec(definition.clone()).validate().expect_err(field);
        assert_eq!(error.field, field, "{definition}: {error}");
    }
}

#[test]
fn every_text_of_a_definition_is_bounded() {
    let long = "1".repeat(300_000);
    let fields = serde_json::to_value(CheckSpec::default()).expect("serialisable");
    for field in fields.as_object().expect("an object").keys() {
        for value in [json!(long), json!([long]), json!({"a": [long]})] {
            let definition = json!({"ttl": "1s", field: value});
            if let Ok(spec) = serde_json::from_value::<CheckSpec>(definition) {
                let error = spec.validate().expect_err(field);
                assert_eq!(error.field, field);
                assert!(error.problem.len() < 100, "{field}");
            }
        }
    }
}

#[tokio::test]
async fn a_saved_check_with_too_many_headers_loads_and_fails() {
    let headers = (0..24_575).map(|number| (format!("h{number}"), json!([""])));
    let url = format!("http://{}/200", listen(serve_http).await);
    let saved = json!({"http": url, "headers": Value::from_iter(headers)});
    let check: Check = serde_json::from_value(saved).expect("a saved check");
    let Kind::Periodic { target, .. } = check.kind else {
        panic!("an HTTP check is periodic");
    };
    let (outcome, _) = target
        .run(Duration::from_secs(60), &Certificates::default())
        .await;
    assert_outcome(outcome, Critical, "too many headers");
}
