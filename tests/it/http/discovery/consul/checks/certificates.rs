//! HTTPS checks of servers whose certificates were made with `openssl`.

use std::fs;
use std::path::Path;

use serde_json::json;
use support::{Agent, Dir, Starting, tools};

use super::{Api, with_both, with_both_by};
use crate::http::discovery::programs::{Program, free};

const RSA: &str = "-newkey rsa:2048";
const P256: &str = "-newkey ec -pkeyopt ec_paramgen_curve:P-256";
const P521: &str = "-newkey ec -pkeyopt ec_paramgen_curve:P-521";
const REQUEST: &str = "openssl req -nodes -keyout key -subj /CN=shop";

/// `openssl s_server` with a certificate for the name `shop`.
struct Server {
    _process: Program,
    url: String,
    dir: Dir,
}

impl Server {
    /// `script` writes the files `key` and `cert`, and `ca` if that is the one to trust. `$IP`
    /// is the server's address.
    fn start(script: &str, option: &str) -> Self {
        let (dir, address) = (Dir::new(), free());
        let script = format!(
            "cd {} && IP={} && {script} && (test -e ca || cp cert ca)",
            dir.path(""),
            address.split_once(':').unwrap().0
        );
        tools::clean(&tools::run("sh", &["-c", &script], ""));
        let (key, cert) = (dir.path("key"), dir.path("cert"));
        let line = format!(
            "s_server -www -accept {address} -key {key} -cert {cert} -cipher DEFAULT@SECLEVEL=0 {option}"
        );
        let arguments: Vec<_> = line.split_whitespace().map(str::to_owned).collect();
        let process = Program::start(Path::new("openssl"), &arguments, &dir);
        support::poll("the server", || std::net::TcpStream::connect(&address).ok());
        Server {
            _process: process,
            url: format!("https://{address}/"),
            dir,
        }
    }

    fn register(&self, api: &Api, id: &str, name: &str) {
        api.register(
            id,
            &json!({"HTTP": self.url, "Interval": "1s", "TLSServerName": name}),
        );
    }
}

/// A self-signed certificate that is marked as a CA.
fn self_signed(options: &str) -> String {
    format!("{REQUEST} -x509 {options} -out cert")
}

/// A certificate without extensions, which OpenSSL before 3.2 makes as version 1.
fn plain(key: &str, options: &str) -> String {
    format!("{REQUEST} {key} -out request && openssl x509 -req -in request {options} -out cert")
}

fn issued(options: &str) -> String {
    let ca = format!("openssl req -x509 -nodes {RSA} -keyout ca.key -subj /CN=ca -out ca");
    let options = format!("-CA ca -CAkey ca.key -set_serial 1 -extfile names {options}");
    format!(
        "{ca} && echo subjectAltName=DNS:shop >names && {}",
        plain(P256, &options)
    )
}

fn trusting<'a>(servers: impl Iterator<Item = &'a Server>, dir: &Dir) -> Agent {
    let certificates = servers.map(|server| fs::read_to_string(server.dir.path("ca")).unwrap());
    let file = dir.write("trusted", &certificates.collect::<String>());
    Starting::spawn_by(&["env", &format!("SSL_CERT_FILE={file}")], "n1", &[]).ready()
}

#[test]
#[ignore = "needs openssl and consul"]
fn any_certificate_passes_if_verification_is_skipped() {
    tools::require("openssl");
    let servers = [
        Server::start(&plain(RSA, "-signkey key"), ""),
        Server::start(&plain(P256, "-signkey key"), "-tls1_2"),
        Server::start(&self_signed("-newkey rsa:1024"), "-tls1_2"),
        Server::start(&self_signed(P521), ""),
    ];
    with_both(|api| {
        for (number, server) in servers.iter().enumerate() {
            let check = json!({"HTTP": server.url, "Interval": "1s", "TLSSkipVerify": true});
            api.register(&format!("s{number}"), &check);
        }
        for number in 0..servers.len() {
            api.wait_for(&format!("s{number}"), "passing");
        }
    });
}

#[test]
#[ignore = "needs openssl and consul"]
fn a_self_signed_certificate_passes_only_if_trusted() {
    tools::require("openssl");
    let script = self_signed(&format!("{RSA} -addext subjectAltName=IP:$IP"));
    let [trusted, unknown] = [(); 2].map(|()| Server::start(&script, ""));
    let trust = format!("SSL_CERT_FILE={}", trusted.dir.path("ca"));
    with_both_by(&["env", &trust], |api| {
        for (server, status) in [(&trusted, "passing"), (&unknown, "critical")] {
            api.register(status, &json!({"HTTP": server.url, "Interval": "1s"}));
            api.wait_for(status, status);
        }
    });
}

#[test]
#[ignore = "needs openssl"]
fn a_trusted_certificate_passes_for_its_own_name() {
    tools::require("openssl");
    let alternative = format!("{P256} -addext subjectAltName=DNS:shop");
    let servers = [
        Server::start(&plain(RSA, "-signkey key"), ""),
        Server::start(&plain(P256, "-signkey key"), "-tls1_2"),
        Server::start(&self_signed(RSA), "-tls1_2"),
        Server::start(&self_signed("-newkey ed25519"), ""),
        Server::start(&self_signed(&alternative), ""),
        Server::start(&issued(""), ""),
    ];
    let dir = Dir::new();
    let agent = trusting(servers.iter(), &dir);
    let api = Api::of(&agent);
    for (number, server) in servers.iter().enumerate() {
        let (right, wrong) = (format!("right{number}"), format!("wrong{number}"));
        server.register(&api, &right, "shop");
        server.register(&api, &wrong, "other");
        api.wait_for(&right, "passing");
        let output = api.wait_for(&wrong, "critical");
        assert!(output.contains("\"other\""), "{output}");
    }
}

#[test]
#[ignore = "needs openssl"]
fn a_rejected_certificate_has_its_cause_named() {
    tools::require("openssl");
    let other_name = format!("{P256} -addext subjectAltName=DNS:other");
    let cases = [
        (self_signed(P256), "self-signed"),
        (plain(P256, "-signkey key -days -1"), "valid only from"),
        (self_signed(&other_name), "not valid for name"),
        (self_signed("-newkey rsa:1024"), "under 2048 bits"),
        (self_signed(P521), "P-521"),
        (issued("-sha1"), "sha1WithRSAEncryption"),
    ];
    let servers = cases
        .each_ref()
        .map(|(script, _)| Server::start(script, ""));
    let dir = Dir::new();
    // The first is not trusted, although others have the same subject.
    let agent = trusting(servers.iter().skip(1), &dir);
    let api = Api::of(&agent);
    for (number, (server, (_, cause))) in servers.iter().zip(cases).enumerate() {
        let id = format!("s{number}");
        server.register(&api, &id, "shop");
        let output = api.wait_for(&id, "critical");
        assert!(output.contains(cause), "{output}");
    }
}

#[test]
#[ignore = "needs openssl and consul"]
fn only_a_ca_vouches_for_other_certificates() {
    tools::require("openssl");
    let [by_ca, by_server] = ["TRUE", "FALSE"].map(|is_ca| {
        let issuer = format!("/CN={is_ca} -config /dev/null -addext basicConstraints=CA:{is_ca}");
        let script = issued("").replace("/CN=ca", &issuer);
        Server::start(&script.replace("DNS:shop", "IP:$IP"), "")
    });
    let dir = Dir::new();
    let both = [&by_ca, &by_server].map(|it| fs::read_to_string(it.dir.path("ca")).unwrap());
    let trust = format!("SSL_CERT_FILE={}", dir.write("trusted", &both.concat()));
    with_both_by(&["env", &trust], |api| {
        for (server, status) in [(&by_ca, "passing"), (&by_server, "critical")] {
            api.register(status, &json!({"HTTP": server.url, "Interval": "1s"}));
            api.wait_for(status, status);
        }
    });
}
