//! A follower of an agent that requires TLS and credentials.

use std::fs;

use rumord::follower::{Credentials, Follower};
use support::{Agent, Dir, binary, poll, tools};

use super::files::Authority;

const TOKEN: &str = "0123456789abcdef0123";

/// Follows `agent` until there is a table or an error.
fn follow(agent: &Agent, credentials: &Credentials) -> Result<(), String> {
    let follower = Follower::start_with([format!("https://{}", agent.http)], credentials).unwrap();
    poll("a table or an error", || match follower.last_error() {
        Some(error) => Some(Err(error.to_string())),
        None => follower.view().member("n1").map(|_| Ok(())),
    })
}

#[test]
fn a_follower_verifies_the_agent_and_proves_itself() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let _context = runtime.enter();
    let (dir, authority) = (Dir::new(), Authority::new("cluster"));
    let (ca, [certificate, key]) = (authority.file(&dir, "ca"), authority.server(&dir, "n1"));
    let tokens = dir.secret("tokens", &format!("reader:{TOKEN}\n"));
    let start = |flags: &[&str]| {
        let tls = ["--tls-cert", &certificate, "--tls-key", &key];
        Agent::start(
            "n1",
            &[&tls[..], &["--http", "127.0.0.1:0"], flags].concat(),
        )
    };
    let read = |path: &str| fs::read(path).unwrap();
    let trusting = Credentials::default().ca_certificates(read(&ca));

    let agent = start(&[
        "--http-token-file",
        &tokens,
        "--http-reads",
        "authenticated",
    ]);
    let with_token = trusting.clone().token(format!("{TOKEN}\n"));
    assert_eq!(follow(&agent, &with_token), Ok(()));
    assert!(!format!("{with_token:?}").contains(TOKEN));
    let other = read(&Authority::new("other").file(&dir, "other"));
    for (credentials, expected) in [
        (trusting.clone(), "401"),
        (trusting.clone().token("wrong"), "401"),
        (with_token.ca_certificates(other), "UnknownIssuer"),
    ] {
        let error = follow(&agent, &credentials).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }

    let agent = start(&["--tls-client-ca", &ca]);
    let [own, own_key] = authority.client(&dir, "app").map(|path| read(&path));
    let certified = trusting.clone().client_certificate(own.clone(), own_key);
    assert_eq!(follow(&agent, &certified), Ok(()));
    assert!(follow(&agent, &trusting).is_err());

    let mismatched = trusting.clone().client_certificate(own, read(&key));
    let broken = [&read(&ca), &b"-----BEGIN CERTIFICATE-----\n?"[..]].concat();
    for (scheme, credentials, expected) in [
        (
            "https",
            trusting.clone().ca_certificates(broken),
            "malformed",
        ),
        ("http", trusting.clone(), "would not use TLS"),
        ("https", trusting.clone().token("a\nb"), "one word"),
        ("https", trusting.ca_certificates("text"), "no CA"),
        ("https", mismatched, "its own key"),
    ] {
        let refused = Follower::start_with([format!("{scheme}://{}", agent.http)], &credentials);
        let error = refused.unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
#[ignore = "needs openssl"]
fn a_follower_trusts_a_certificate_as_openssl_makes_it() {
    tools::require("openssl");
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let _context = runtime.enter();
    let dir = Dir::new();
    let (certificate, key) = (dir.path("cert"), dir.path("key"));
    let request =
        "req -x509 -nodes -newkey rsa:2048 -subj /CN=n1 -addext subjectAltName=IP:127.0.0.1";
    let files = ["-keyout", &key, "-out", &certificate];
    let arguments: Vec<_> = request.split(' ').chain(files).collect();
    tools::clean(&tools::run("openssl", &arguments, ""));
    let tls = ["--tls-cert", &certificate, "--tls-key", &key];
    let agent = Agent::start("n1", &[&tls[..], &["--http", "127.0.0.1:0"]].concat());
    let trusting = Credentials::default().ca_certificates(fs::read(&certificate).unwrap());
    assert_eq!(follow(&agent, &trusting), Ok(()));

    let url = format!("https://{}", agent.http);
    tools::clean(&binary::run(
        &["members", "--http", &url, "--ca-file", &certificate],
        &[],
    ));
}
