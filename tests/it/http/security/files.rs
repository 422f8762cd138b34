//! Files with secrets, and requests that use them.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::{Command, Output, Stdio};
use std::time::Duration;

use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa,
    KeyPair,
};
use ureq::tls::{Certificate, RootCerts, TlsConfig};

use crate::agent::{Agent, Answer};

pub(super) const EVENT: &str = r#"{"name": "charge", "payload": "5"}"#;

/// A directory for one test, removed when dropped.
pub(super) struct Dir(PathBuf);

impl Dir {
    pub(super) fn new(test: &str) -> Self {
        let name = format!("rumord-securing-{test}-{}", std::process::id());
        let path = std::env::temp_dir().join(name);
        fs::create_dir_all(&path).expect("a temporary directory");
        Dir(path)
    }

    /// The path of `name` in it.
    pub(super) fn path(&self, name: &str) -> String {
        self.0.join(name).display().to_string()
    }

    /// Writes a file that only its owner can read; its path.
    pub(super) fn secret(&self, name: &str, text: &str) -> String {
        self.file(name, text, 0o600)
    }

    pub(super) fn file(&self, name: &str, text: &str, mode: u32) -> String {
        let path = self.path(name);
        fs::write(&path, text).expect("a temporary file");
        fs::set_permissions(&path, Permissions::from_mode(mode)).expect("it is ours");
        path
    }
}

impl Drop for Dir {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

/// A certificate authority.
pub(super) struct Authority(CertifiedIssuer<'static, KeyPair>);

impl Authority {
    pub(super) fn new(name: &str) -> Self {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().expect("a key");
        Authority(CertifiedIssuer::self_signed(params, key).expect("a certificate"))
    }

    /// Its certificate, in a file.
    pub(super) fn file(&self, dir: &Dir, name: &str) -> String {
        dir.file(&format!("{name}.crt"), &self.0.pem(), 0o644)
    }

    /// The files of a certificate for a server on loopback, and of its key.
    pub(super) fn server(&self, dir: &Dir, name: &str) -> [String; 2] {
        let hosts = ["127.0.0.1".to_owned(), "localhost".to_owned()];
        let params = CertificateParams::new(hosts).expect("addresses");
        self.issue(dir, name, params, ExtendedKeyUsagePurpose::ServerAuth)
    }

    /// The files of a certificate for a client called `name`, and of its key.
    pub(super) fn client(&self, dir: &Dir, name: &str) -> [String; 2] {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        self.issue(dir, name, params, ExtendedKeyUsagePurpose::ClientAuth)
    }

    fn issue(
        &self,
        dir: &Dir,
        name: &str,
        mut params: CertificateParams,
        usage: ExtendedKeyUsagePurpose,
    ) -> [String; 2] {
        params.extended_key_usages.push(usage);
        let key = KeyPair::generate().expect("a key");
        let certificate = params.signed_by(&key, &self.0).expect("a certificate");
        [
            dir.file(&format!("{name}.crt"), &certificate.pem(), 0o644),
            dir.secret(&format!("{name}.key"), &key.serialize_pem()),
        ]
    }

    /// A client that trusts this CA.
    pub(super) fn believed(&self) -> ureq::Agent {
        let root = Certificate::from_der(self.0.der()).to_owned();
        let tls = TlsConfig::builder()
            .root_certs(RootCerts::new_with_certs(&[root]))
            .unversioned_rustls_crypto_provider(rustls::crypto::ring::default_provider().into());
        let config = ureq::Agent::config_builder()
            .timeout_global(Some(Duration::from_secs(20)))
            .http_status_as_error(false)
            .tls_config(tls.build());
        config.build().into()
    }
}

/// Sends an event under `key` with `token`, where there is one.
pub(super) fn charge(agent: &Agent, key: &str, token: Option<&str>) -> Answer {
    let config = ureq::Agent::config_builder()
        .timeout_global(Some(Duration::from_secs(20)))
        .http_status_as_error(false);
    let mut request = ureq::Agent::from(config.build())
        .post(format!("http://{}/v1/events", agent.http))
        .header("Content-Type", "application/json")
        .header("Idempotency-Key", key);
    if let Some(token) = token {
        request = request.header("Authorization", format!("Bearer {token}"));
    }
    let mut answer = request.send(EVENT).expect("the agent answers");
    Answer {
        status: answer.status().as_u16(),
        body: answer.body_mut().read_to_string().expect("text"),
    }
}

/// Runs rumord with only `variables` in its environment.
pub(super) fn program(arguments: &[&str], variables: &[(&str, &str)]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_rumord"))
        .args(arguments)
        .env_clear()
        .envs(variables.iter().copied())
        .stdin(Stdio::null())
        .output()
        .expect("the program runs")
}

/// The error output of an agent that refuses to start with exit code 78.
pub(super) fn refused(arguments: &[&str]) -> String {
    let common = ["agent", "--name", "n1", "--bind", "127.0.0.1:0"];
    let output = program(&[&common[..], arguments].concat(), &[]);
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(78), "{said}");
    said
}

/// Standard error of a command that ended with `code`.
pub(super) fn failed(output: &Output, code: i32) -> String {
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(code), "{said}");
    assert_eq!(said.lines().count(), 1, "{said}");
    said
}
