//! Files with secrets, and requests that use them.

use std::process::Output;

use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa,
    KeyPair,
};
use support::http::{self, JSON};
use support::{Agent, Answer, Dir, Run, binary};
use ureq::tls::{Certificate, RootCerts, TlsConfig};

pub(super) const EVENT: &str = r#"{"name": "charge", "payload": "5"}"#;

/// A certificate authority.
pub struct Authority(CertifiedIssuer<'static, KeyPair>);

impl Authority {
    pub fn new(name: &str) -> Self {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().unwrap();
        Authority(CertifiedIssuer::self_signed(params, key).unwrap())
    }

    /// Its certificate, in a file.
    pub fn file(&self, dir: &Dir, name: &str) -> String {
        dir.write(&format!("{name}.crt"), &self.0.pem())
    }

    /// The files of a certificate for a server on loopback, and of its key.
    pub(super) fn server(&self, dir: &Dir, name: &str) -> [String; 2] {
        let hosts = ["127.0.0.1".to_owned(), "localhost".to_owned()];
        let params = CertificateParams::new(hosts).unwrap();
        self.issue(dir, name, params, ExtendedKeyUsagePurpose::ServerAuth)
    }

    /// The files of a certificate for a client called `name`, and of its key.
    pub(super) fn client(&self, dir: &Dir, name: &str) -> [String; 2] {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        self.issue(dir, name, params, ExtendedKeyUsagePurpose::ClientAuth)
    }

    pub fn issue(
        &self,
        dir: &Dir,
        name: &str,
        mut params: CertificateParams,
        usage: ExtendedKeyUsagePurpose,
    ) -> [String; 2] {
        params.extended_key_usages.push(usage);
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &self.0).unwrap();
        [
            dir.write(&format!("{name}.crt"), &certificate.pem()),
            dir.secret(&format!("{name}.key"), &key.serialize_pem()),
        ]
    }

    /// A client that trusts this CA.
    pub(super) fn trusting_client(&self) -> ureq::Agent {
        http::config().tls_config(self.trust()).build().into()
    }

    /// The TLS settings of such a client.
    pub fn trust(&self) -> TlsConfig {
        let root = Certificate::from_der(self.0.der()).to_owned();
        let tls = TlsConfig::builder()
            .root_certs(RootCerts::new_with_certs(&[root]))
            .unversioned_rustls_crypto_provider(crate::tls_provider());
        tls.build()
    }
}

/// Sends an event under `key` with `token`, where there is one.
pub(super) fn charge(agent: &Agent, key: &str, token: Option<&str>) -> Answer {
    let bearer = token.map(|token| format!("Bearer {token}"));
    let mut headers = vec![JSON, ("Idempotency-Key", key)];
    headers.extend(bearer.as_deref().map(|bearer| ("Authorization", bearer)));
    let answer = agent
        .client()
        .send("POST", "/v1/events", &headers, Some(EVENT));
    answer.unwrap()
}

/// Runs rumord with only `variables` in its environment.
pub(super) fn program(arguments: &[&str], variables: &[(&str, &str)]) -> Output {
    binary::command()
        .args(arguments)
        .env_clear()
        .envs([binary::IN_MEMORY])
        .envs(variables.iter().copied())
        .run()
}

/// The error output of an agent that refuses to start with exit code 78.
pub(super) fn refused(arguments: &[&str]) -> String {
    let common = ["agent", "--name", "n1", "--bind", "127.0.0.1:0"];
    let output = program(&[&common[..], arguments].concat(), &[]);
    support::tools::failed(&output, 78)
}

/// Standard error of a command that ended with `code`.
pub(super) fn failed(output: &Output, code: i32) -> String {
    let said = support::tools::failed(output, code);
    assert_eq!(said.lines().count(), 1, "{said}");
    said
}
