//! Server and client certificates with real agents.

use std::time::Duration;

use rustix::process::Signal;
use serde_json::Value;
use support::tools::{self, clean};
use support::{Agent, Dir, Starting, poll};

use super::files::{Authority, EVENT, failed, program, refused};

/// A command's flags for an agent with TLS.
fn at<'a>(command: &[&'a str], url: &'a str, rest: &[&'a str]) -> Vec<&'a str> {
    [command, &["--http", url], rest].concat()
}

/// An agent with a certificate and its key, at the address that the certificate is for.
fn serve(name: &str, [certificate, key]: &[&str; 2]) -> Agent {
    let tls = ["--tls-cert", certificate, "--tls-key", key];
    Agent::start(name, &[&tls[..], &["--http", "127.0.0.1:0"]].concat())
}

fn url(agent: &Agent) -> String {
    format!("https://{}", agent.http)
}

#[test]
fn commands_verify_the_server_certificate() {
    let dir = Dir::new();
    let authority = Authority::new("servers");
    let ca = authority.file(&dir, "ca");
    let other = Authority::new("other").file(&dir, "other");
    let [certificate, key] = authority.server(&dir, "server");
    let agent = serve("n1", &[&certificate, &key]);
    let url = url(&agent);
    for command in [&["members"][..], &["event", "deploy"], &["info"]] {
        let output = program(&at(command, &url, &["--ca-file", &ca]), &[]);
        assert!(output.status.success(), "{output:?}");
    }
    let output = program(&at(&["members"], &url, &[]), &[("RUMORD_CA_FILE", &ca)]);
    assert!(output.status.success(), "{output:?}");
    let output = program(&at(&["members"], &url, &[]), &[("SSL_CERT_FILE", &ca)]);
    assert!(
        output.status.success(),
        "the system's authorities: {output:?}"
    );
    let said = failed(
        &program(&at(&["members"], &url, &["--ca-file", &other]), &[]),
        69,
    );
    assert!(
        said.contains("UnknownIssuer") && said.contains("--ca-file"),
        "{said}"
    );
    // Plain HTTP gets no response.
    let clear = format!("http://{}", agent.http);
    failed(&program(&["members", "--http", &clear], &[]), 69);
    for (file, expected) in [
        (key.as_str(), "no certificate"),
        ("/nowhere/ca", "cannot be read"),
    ] {
        let said = failed(
            &program(&at(&["members"], &url, &["--ca-file", file]), &[]),
            78,
        );
        assert!(said.contains(expected), "{expected} in {said}");
    }
}

#[test]
fn mismatched_tls_files_are_named() {
    let dir = Dir::new();
    let authority = Authority::new("servers");
    let [certificate, key] = authority.server(&dir, "server");
    let [_, other] = authority.server(&dir, "other");
    for (files, expected) in [
        ([certificate.as_str(), &other], "does not match"),
        ([&key, &key], "contains no certificate"),
        (
            [&certificate, &certificate],
            "contains no usable private key",
        ),
        (
            [&certificate, "/nowhere/key"],
            "/nowhere/key: cannot be read",
        ),
    ] {
        let [certificate, key] = files;
        let said = refused(&["--tls-cert", certificate, "--tls-key", key]);
        assert!(said.contains(expected), "{expected} in {said}");
        assert!(!said.contains("-----"), "{said}");
    }
    refused(&["--tls-cert", &certificate]);
    // A mismatched client key is reported before connecting.
    let ca = authority.file(&dir, "ca");
    let flags = [
        "--ca-file",
        &ca,
        "--client-cert",
        &certificate,
        "--client-key",
        &other,
    ];
    let said = failed(
        &program(&at(&["members"], "https://127.0.0.1:1", &flags), &[]),
        78,
    );
    assert!(said.contains("does not match"), "{said}");
}

#[test]
#[ignore = "needs openssl"]
fn a_listed_client_certificate_admits_only_itself() {
    tools::require("openssl");
    let dir = Dir::new();
    let script = r#"cd "$0" && make() {
            name=$1 && shift
            openssl req -x509 -config /dev/null -nodes -newkey ed25519 -subj /CN=$name -out $name \
                -keyout $name.key -addext basicConstraints=CA:FALSE \
                -addext subjectAltName=IP:127.0.0.1 "$@"
        } && make listed && make forged -CA listed -CAkey listed.key"#;
    clean(&tools::run("sh", &["-c", script, &dir.path("")], ""));
    let (listed, key) = (dir.path("listed"), dir.path("listed.key"));
    let flags = [
        "--tls-cert",
        &listed,
        "--tls-key",
        &key,
        "--tls-client-ca",
        &listed,
    ];
    let agent = Agent::start("n1", &at(&[], "127.0.0.1:0", &flags));
    for (name, code) in [("listed", 0), ("forged", 69)] {
        let (own, key) = (dir.path(name), dir.path(&format!("{name}.key")));
        let flags = [
            "--ca-file",
            &listed,
            "--client-cert",
            &own,
            "--client-key",
            &key,
        ];
        let output = program(&at(&["members"], &url(&agent), &flags), &[]);
        assert_eq!(output.status.code(), Some(code), "{output:?}");
    }
}

#[test]
#[ignore = "needs openssl"]
fn only_a_ca_signs_for_others_whatever_its_path_length() {
    tools::require("openssl");
    let dir = Dir::new();
    let script = r#"cd "$0" && make() {
            name=$1 constraints=$2 && shift 2
            openssl req -x509 -config /dev/null -nodes -newkey ed25519 -subj /CN=$name -out $name \
                -keyout $name.key -addext basicConstraints=$constraints -days 1 \
                -addext subjectAltName=IP:127.0.0.1 "$@"
        } && make ca CA:TRUE,pathlen:256 && make leaf CA:FALSE -CA ca -CAkey ca.key &&
        make forged CA:FALSE -CA leaf -CAkey leaf.key"#;
    clean(&tools::run("sh", &["-c", script, &dir.path("")], ""));
    let files = |name: &str| [dir.path(name), dir.path(&format!("{name}.key"))];
    for (trusted, name, code) in [
        ("ca", "leaf", 0),
        ("leaf", "forged", 69),
        ("ca", "forged", 69),
    ] {
        let ([own, key], trusted) = (files(name), dir.path(trusted));
        let server = ["--tls-cert", &own, "--tls-key", &key];
        let agent = Agent::start("n1", &at(&server, "127.0.0.1:0", &[]));
        let output = program(
            &at(&["members"], &url(&agent), &["--ca-file", &trusted]),
            &[],
        );
        assert_eq!(output.status.code(), Some(code), "{output:?}");

        let agent = Agent::start(
            "n1",
            &at(&server, "127.0.0.1:0", &["--tls-client-ca", &trusted]),
        );
        let client = [
            "--ca-file",
            &own,
            "--client-cert",
            &own,
            "--client-key",
            &key,
        ];
        let output = program(&at(&["members"], &url(&agent), &client), &[]);
        assert_eq!(output.status.code(), Some(code), "{output:?}");
    }
    for (trusted, is_useless) in [("ca", false), ("leaf", true)] {
        let ([own, key], trusted) = (files("leaf"), dir.path(trusted));
        let text = format!(
            "insecure = true\ntls_cert = '{own}'\ntls_key = '{key}'\ntls_client_ca = '{trusted}'"
        );
        let check = program(&["config", "check", &dir.write("rumord.toml", &text)], &[]);
        let warnings = String::from_utf8_lossy(&check.stderr);
        assert_eq!(
            warnings.contains("admits no client"),
            is_useless,
            "{warnings}"
        );
    }
}

/// The files for an agent with mutual TLS.
struct Mutual {
    dir: Dir,
    authority: Authority,
    ca: String,
    clients: Authority,
    server: Vec<String>,
}

impl Mutual {
    fn new() -> Self {
        let dir = Dir::new();
        let (authority, clients) = (Authority::new("servers"), Authority::new("clients"));
        let [certificate, key] = authority.server(&dir, "server");
        let client_ca = clients.file(&dir, "clients");
        let words = [
            "--tls-cert",
            &certificate,
            "--tls-key",
            &key,
            "--tls-client-ca",
            &client_ca,
        ];
        let server = words.map(str::to_owned).to_vec();
        Mutual {
            ca: authority.file(&dir, "ca"),
            dir,
            authority,
            clients,
            server,
        }
    }

    fn start(&self, further: &[&str]) -> Agent {
        let words = self.server.iter().map(String::as_str);
        let at = ["--http", "127.0.0.1:0"];
        let words: Vec<&str> = words.chain(at).chain(further.iter().copied()).collect();
        Agent::start("n1", &words)
    }

    /// Sends an event under one key, with a certificate for `name` of `authority`.
    fn charge(&self, agent: &Agent, name: &str, authority: &Authority) -> std::process::Output {
        let [certificate, key] = authority.client(&self.dir, name);
        let event = ["event", "charge", "5", "--key", "k"];
        let proof = [
            "--ca-file",
            &self.ca,
            "--client-cert",
            &certificate,
            "--client-key",
            &key,
        ];
        program(&at(&event, &url(agent), &proof), &[])
    }
}

/// Client certificates enable writes on a wildcard address.
#[test]
fn a_client_certificate_is_required_and_identifies_the_principal() {
    let mutual = Mutual::new();
    let agent = mutual.start(&["--http-writes", "on"]);
    let url = url(&agent);
    let said = failed(
        &program(&at(&["members"], &url, &["--ca-file", &mutual.ca]), &[]),
        69,
    );
    assert!(said.contains("--client-cert"), "{said}");
    let foreign = mutual.charge(&agent, "alice", &mutual.authority);
    assert!(
        !foreign.status.success(),
        "a certificate of the server CA was accepted: {foreign:?}"
    );
    let first = clean(&mutual.charge(&agent, "alice", &mutual.clients));
    let again = clean(&mutual.charge(&agent, "alice", &mutual.clients));
    let other = clean(&mutual.charge(&agent, "bob", &mutual.clients));
    // Alice keeps her identity with a new certificate, and Bob's keys are separate.
    assert_eq!(again, format!("already {first}"));
    assert!(!other.contains("already"), "{other}");
}

#[test]
fn certificates_may_be_for_changes_only() {
    let mutual = Mutual::new();
    let agent = mutual.start(&["--tls-client-auth", "optional"]);
    let url = url(&agent);
    let ca = ["--ca-file", mutual.ca.as_str()];
    clean(&program(&at(&["members"], &url, &ca), &[]));
    let said = failed(&program(&at(&["event", "deploy"], &url, &ca), &[]), 1);
    assert!(said.contains("--client-cert"), "{said}");
    clean(&mutual.charge(&agent, "alice", &mutual.clients));
    // An invalid certificate is rejected even though none is required.
    let foreign = mutual.charge(&agent, "alice", &mutual.authority);
    assert!(!foreign.status.success(), "{foreign:?}");
}

#[test]
fn sighup_reloads_certificates() {
    let dir = Dir::new();
    let (old, new) = (Authority::new("old"), Authority::new("new"));
    let [certificate, key] = old.server(&dir, "server");
    let agent = serve("n1", &[&certificate, &key]);
    let live = |authority: &Authority| {
        let answer = authority
            .trusting_client()
            .get(format!("{}/livez", url(&agent)));
        answer.call().is_ok_and(|answer| answer.status() == 200)
    };
    assert!(live(&old) && !live(&new));
    dir.secret("server.key", "nothing");
    agent.signal(Signal::HUP);
    for _ in 0..20 {
        assert!(live(&old), "a key that cannot be used changes nothing");
    }
    new.server(&dir, "server");
    agent.signal(Signal::HUP);
    poll("the new certificate", || live(&new).then_some(()));
    assert!(!live(&old));
}

#[test]
fn a_pipe_in_place_of_a_certificate_does_not_block_reloads() {
    let dir = Dir::new();
    let [certificate, key] = Authority::new("servers").server(&dir, "server");
    let socket = dir.path("socket");
    let wrapper = ["env", &format!("RUMORD_RELOAD_SOCKET={socket}")];
    let flags = ["--tls-cert", &certificate, "--tls-key", &key];
    let _agent = Starting::spawn_by(&wrapper, "n1", &flags).ready();
    let reload = || support::binary::run(&["reload", "--socket", &socket], &[]);
    let saved = dir.path("saved");
    std::fs::rename(&certificate, &saved).unwrap();
    support::system::make_fifo(certificate.as_str());
    let stderr = String::from_utf8(reload().stderr).unwrap();
    assert!(stderr.contains("not a regular file"), "{stderr}");
    std::fs::rename(&saved, &certificate).unwrap();
    assert_eq!(reload().stdout, b"reloaded\n");
}

/// Nothing is delivered to a webhook whose certificate cannot be verified.
#[test]
fn webhooks_use_the_system_trust_store() {
    let dir = Dir::new();
    let authority = Authority::new("servers");
    let [certificate, key] = authority.server(&dir, "server");
    let target = serve("n2", &[&certificate, &key]);
    // The receiver rejects the body, which shows that it arrived.
    let settings = format!(
        "[[webhook]]\nname = \"w\"\nkinds = [\"user\"]\nattempts = 1\nurl = \"{}/v1/events\"\n",
        url(&target)
    );
    let settings = dir.write("settings.toml", &settings);
    for (roots, expected) in [
        (authority.file(&dir, "ca"), "HTTP 400"),
        (Authority::new("other").file(&dir, "other"), "UnknownIssuer"),
    ] {
        let variable = format!("SSL_CERT_FILE={roots}");
        let wrapper = ["env", &variable];
        let agent = Starting::spawn_by(&wrapper, "n1", &["--config", &settings]).ready();
        agent.wait_for_status("/readyz", 200);
        assert_eq!(agent.post("/v1/events", EVENT).unwrap().status, 201);
        let error = poll("a call that is parked", || {
            let calls = agent.get("/v1/outbox")?.body;
            let calls: Value = serde_json::from_str(&calls).ok()?;
            calls["calls"][0]["error"].as_str().map(str::to_owned)
        });
        assert!(error.contains(expected), "{expected} in {error}");
    }
}

/// Idle and non-TLS connections must not block other handshakes.
#[test]
fn handshakes_that_are_never_finished_delay_nobody() {
    let dir = Dir::new();
    let authority = Authority::new("servers");
    let [certificate, key] = authority.server(&dir, "server");
    let agent = serve("n1", &[&certificate, &key]);
    let address = agent.http.parse().unwrap();
    let timeout = Duration::from_secs(20);
    let connect = |_| std::net::TcpStream::connect_timeout(&address, timeout).unwrap();
    let silent: Vec<_> = (0..700).map(connect).collect();
    let client = authority.trusting_client();
    for _ in 0..20 {
        let answer = client.get(format!("{}/livez", url(&agent))).call();
        assert_eq!(answer.unwrap().status(), 200);
    }
    drop(silent);
}

#[test]
fn the_token_file_gives_scopes_to_certificates() {
    let mutual = Mutual::new();
    let text = "certificate alice events\ncertificate viewer-* read\napp:secret read\n";
    let file = mutual.dir.secret("tokens", text);
    let agent = mutual.start(&["--http-token-file", &file, "--http-reads", "authenticated"]);
    clean(&mutual.charge(&agent, "alice", &mutual.clients));
    for name in ["viewer-1", "unlisted"] {
        let said = failed(&mutual.charge(&agent, name, &mutual.clients), 1);
        assert!(said.contains("missing scope events"), "{said}");
    }
    for (name, may_read) in [("viewer-1", true), ("alice", false), ("unlisted", false)] {
        let [certificate, key] = mutual.clients.client(&mutual.dir, name);
        let proof = ["--client-cert", &certificate, "--client-key", &key];
        let variables = [("RUMORD_CA_FILE", mutual.ca.as_str())];
        let output = program(&at(&["members"], &url(&agent), &proof), &variables);
        assert_eq!(output.status.success(), may_read, "{name}: {output:?}");
    }
}

/// The service is another agent, which admits only clients with a certificate.
#[test]
fn checks_use_a_private_ca_and_a_certificate_that_gives_them_no_rights() {
    let dir = Dir::new();
    let authority = Authority::new("private");
    let ca = authority.file(&dir, "ca");
    let [certificate, key] = authority.server(&dir, "server");
    let tls =
        format!("--tls-cert {certificate} --tls-key {key} --tls-client-ca {ca} --http 127.0.0.1:0");
    let service = Agent::start("service", &Vec::from_iter(tls.split(' ')));
    let url = url(&service);
    let [certificate, key] = authority.client(&dir, "checks");
    let own = [
        "--check-tls-ca",
        &ca,
        "--check-tls-cert",
        &certificate,
        "--check-tls-key",
        &key,
    ];

    let result = |agent: &Agent, id: &str, method: &str, path: &str| {
        let check = serde_json::json!({"id": id, "http": format!("{url}{path}"), "method": method});
        let body = serde_json::json!({"port": 1, "checks": [check]}).to_string();
        assert_eq!(
            agent
                .put(&format!("/v1/self/services/{id}"), &body)
                .unwrap()
                .status,
            201
        );
        poll("a result", || {
            let checks = agent.json("/v1/self/checks");
            let found = checks.as_array()?.iter().find(|it| it["id"] == id)?;
            Some(
                found["output"]
                    .as_str()
                    .filter(|text| !text.is_empty())?
                    .to_owned(),
            )
        })
    };
    for flags in [&own[..0], &own[..2], &own[2..]] {
        let output = result(&Agent::start("n1", flags), "read", "GET", "/livez");
        assert!(!output.contains("200 OK"), "{flags:?}: {output}");
    }
    let agent = Agent::start("n1", &own);
    assert!(result(&agent, "read", "GET", "/livez").contains("200 OK"));
    for (id, method, path) in [
        ("write", "PUT", "/v1/agent/leave"),
        ("private", "GET", "/v1/events"),
        ("members", "GET", "/v1/members"),
    ] {
        let output = result(&agent, id, method, path);
        assert!(output.contains("403 Forbidden"), "{output}");
    }

    assert!(refused(&own[..4]).contains("requires check_tls_key"));
    assert!(refused(&["--check-tls-ca", "/nowhere/ca"]).contains("/nowhere/ca: cannot be read"));
}

#[test]
fn a_check_without_a_server_name_accepts_the_certificate_of_its_member() {
    let dir = Dir::new();
    let authority = Authority::new("private");
    let params = rcgen::CertificateParams::new(["n1".to_owned()]).unwrap();
    let [certificate, key] = authority.issue(
        &dir,
        "n1",
        params,
        rcgen::ExtendedKeyUsagePurpose::ServerAuth,
    );
    let service = serve("service", &[&certificate, &key]);
    let ca = authority.file(&dir, "ca");

    for (member, server_name, passes) in [
        ("n1", None, true),
        ("n2", None, false),
        ("n1", Some("other"), false),
    ] {
        let agent = Agent::start(member, &["--check-tls-ca", &ca]);
        let check = serde_json::json!({"http": format!("{}/livez", url(&service)), "tls_server_name": server_name});
        let body = serde_json::json!({"port": 1, "checks": [check]}).to_string();
        assert_eq!(
            agent.put("/v1/self/services/web", &body).unwrap().status,
            201
        );
        let output = poll("a result", || {
            Some(
                agent.json("/v1/self/checks")[0]["output"]
                    .as_str()
                    .filter(|text| !text.is_empty())?
                    .to_owned(),
            )
        });
        assert_eq!(output.contains("200 OK"), passes, "{member}: {output}");
    }
}
