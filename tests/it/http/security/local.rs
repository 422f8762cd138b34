//! Commands that take their connection from the agent's settings, and certificates that expire.

use std::fs::{self, File, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::time::{Duration, SystemTime};

use rcgen::{CertificateParams, ExtendedKeyUsagePurpose};
use rustix::process::Signal;
use support::problems::is_about_stalls;
use support::tools::{self, clean};
use support::{Agent, Dir, Run, binary};

use super::files::{Authority, failed, program};

const HOUR: Duration = Duration::from_hours(1);

/// Writes a certificate that does not name the agent's address.
fn issue(authority: &Authority, dir: &Dir, until: SystemTime) -> [String; 2] {
    let mut params = CertificateParams::new(["n1.example".to_owned()]).unwrap();
    params.not_after = until.into();
    authority.issue(dir, "server", params, ExtendedKeyUsagePurpose::ServerAuth)
}

/// Starts a secured agent, and returns the path of its settings.
fn start(authority: &Authority, dir: &Dir, until: SystemTime) -> (Agent, String) {
    let [certificate, key] = issue(authority, dir, until);
    let tokens = dir.secret(
        "tokens",
        "app:0123456789abcdef read\nops:fedcba9876543210\n",
    );
    let text = format!(
        "tls_cert = '{certificate}'\ntls_key = '{key}'\nhttp_token_file = '{tokens}'\n\
         http_reads = 'authenticated'\nlog_level = 'error'\n"
    );
    let agent = Agent::start("n1", &["--config", &dir.write("rumord.toml", &text)]);
    let config = dir.write("rumord.toml", &format!("{text}http = '{}'", agent.http));
    (agent, config)
}

#[test]
fn the_settings_replace_the_connection_flags_only_for_that_agent() {
    let (authority, dir, later) = (
        Authority::new("ca"),
        Dir::new(),
        SystemTime::now() + 1000 * HOUR,
    );
    let (agent, config) = start(&authority, &dir, later);
    let variable = [("RUMORD_CONFIG", &*config)];
    clean(&program(&["tags", "set", "a=b", "--config", &config], &[]));
    assert!(clean(&program(&["history"], &variable)).contains("by ops: changed tag:a"));

    let other = Agent::start("n2", &["--http-token-file", &dir.path("tokens")]);
    let elsewhere = program(&["tags", "set", "a=b", "--http", &other.http], &variable);
    assert!(failed(&elsewhere, 1).contains("needs a token"));
    let plain = program(
        &[
            "tags",
            "set",
            "a=b",
            "--http",
            &other.http,
            "--config",
            &config,
        ],
        &[],
    );
    assert!(failed(&plain, 1).contains("needs a token"));
    issue(&Authority::new("other"), &dir, later);
    assert!(failed(&program(&["members"], &variable), 69).contains(&agent.http));
}

#[test]
fn an_expiry_is_reported_until_the_certificate_is_renewed() {
    let now = SystemTime::now();
    for (until, words) in [(now + HOUR, "expires soon"), (now - HOUR, "has expired")] {
        let (authority, dir) = (Authority::new("ca"), Dir::new());
        let (agent, config) = start(&authority, &dir, until);
        let reports = || {
            let doctor = program(&["doctor", "--config", &config], &[]).stdout;
            let check = program(&["config", "check", &config], &[binary::INSECURE]).stderr;
            [doctor, check].map(|text| String::from_utf8_lossy(&text).contains(words))
        };
        assert_eq!(reports(), [true; 2], "{words}");
        issue(&authority, &dir, now + 1000 * HOUR);
        if until > now {
            clean(&program(
                &[
                    "reload",
                    "--config",
                    &config,
                    "--ca-file",
                    &authority.file(&dir, "ca"),
                ],
                &[],
            ));
        } else {
            agent.signal(Signal::HUP);
        }
        support::poll("a passing doctor", || {
            let output = program(&["doctor", "--config", &config], &[]);
            let text = String::from_utf8(output.stdout).unwrap();
            let mut failed = text.lines().filter(|line| line.starts_with("FAIL"));
            (!text.is_empty() && failed.all(is_about_stalls)).then_some(())
        });
        assert_eq!(reports(), [false; 2], "{words}");
    }
}

#[test]
fn a_frozen_agent_is_not_mistaken_for_a_missing_one() {
    let dir = Dir::new();
    let (mut agent, config) = start(&Authority::new("ca"), &dir, SystemTime::now() + 1000 * HOUR);
    let error = || failed(&program(&["members", "--config", &config], &[]), 69);

    agent.signal(Signal::STOP);
    let said = error();
    assert!(
        said.contains("overloaded or paused") && !said.contains("start one"),
        "{said}"
    );

    agent.kill();
    assert!(error().contains("start one"));
}

#[test]
#[ignore = "needs setpriv"]
fn a_user_who_may_not_read_the_credentials_is_told_to_use_sudo() {
    let dir = Dir::new();
    let (_agent, config) = start(&Authority::new("ca"), &dir, SystemTime::now() + 1000 * HOUR);
    // The agent's socket hands out the credentials only for the path of its own settings.
    let settings = fs::read_to_string(config).unwrap();
    let config = dir.write("copy.toml", &settings);
    let certificate = settings.split('\'').nth(1).unwrap();
    let system_ca = Authority::new("system").file(&dir, "system");

    let error_without = |file: &str, ca: &str, code| {
        let permissions = fs::metadata(file).unwrap().permissions();
        fs::set_permissions(file, Permissions::from_mode(0o000)).unwrap();
        let mut command = std::process::Command::new(tools::require("setpriv"));
        if File::open(file).is_ok() {
            // Root is subject to permissions once it has no capabilities.
            command.args(["--bounding-set=-all", "--inh-caps=-all"]);
        }
        command.args([binary::path(), "members"]).env_clear();
        let output = command
            .envs([("RUMORD_CONFIG", &*config), ("SSL_CERT_FILE", ca)])
            .run();
        fs::set_permissions(file, permissions).unwrap();
        failed(&output, code)
    };
    for (file, ca, code) in [
        (certificate, &*system_ca, 69),
        (certificate, "/dev/null", 78),
        (&dir.path("tokens"), &*system_ca, 1),
    ] {
        let said = error_without(file, ca, code);
        let advice = format!("may not read {file}, so run the command with sudo");
        assert!(
            said.contains(&advice) && !said.contains("UnknownIssuer"),
            "{said}"
        );
    }

    // More privileges would not help with a certificate that is readable, but not the agent's.
    issue(
        &Authority::new("other"),
        &dir,
        SystemTime::now() + 1000 * HOUR,
    );
    let said = failed(&program(&["members", "--config", &config], &[]), 69);
    assert!(!said.contains("may not read"), "{said}");
}

#[test]
fn the_authority_for_clients_does_not_vouch_for_the_agent() {
    let (clients, dir) = (Authority::new("clients"), Dir::new());
    let later = SystemTime::now() + 1000 * HOUR;
    let (impostor, config) = start(&clients, &dir, later);
    issue(&Authority::new("servers"), &dir, later);
    let text = fs::read_to_string(&config).unwrap();
    let ca = clients.file(&dir, "clients");
    dir.write("rumord.toml", &format!("{text}\ntls_client_ca = '{ca}'"));
    let members = program(&["members", "--config", &config], &[]);
    assert!(failed(&members, 69).contains(&impostor.http));
}

#[test]
fn commands_name_a_bad_edit_if_the_agent_does_not_report_its_address() {
    let dir = Dir::new();
    for mistake in ["bogus = 1", "probe_period = 'soon'", "cluster = 'open"] {
        let config = dir.write("rumord.toml", mistake);
        for output in [
            program(&["members"], &[("RUMORD_CONFIG", &config)]),
            program(&["members", "--config", &config], &[]),
        ] {
            let error = failed(&output, 78);
            assert!(
                error.contains("rumord.toml:1") && error.contains("pass --http"),
                "{error}"
            );
        }
    }
}

#[test]
fn a_certificate_that_is_not_yet_valid_is_reported() {
    let dir = Dir::new();
    let mut params = CertificateParams::new(["n1.example".to_owned()]).unwrap();
    params.not_before = (SystemTime::now() + HOUR).into();
    let usage = ExtendedKeyUsagePurpose::ServerAuth;
    let [certificate, key] = Authority::new("ca").issue(&dir, "server", params, usage);
    let config = dir.write(
        "rumord.toml",
        &format!("tls_cert = '{certificate}'\ntls_key = '{key}'"),
    );
    let check = program(&["config", "check", &config], &[binary::INSECURE]);
    assert!(
        String::from_utf8_lossy(&check.stderr).contains("not yet valid"),
        "{check:?}"
    );
}

#[test]
fn commands_reach_an_agent_whose_flags_and_linked_files_they_cannot_see() {
    let (agent, dir) = (Agent::start("n1", &[]), Dir::new());
    for rest in [
        "voter = true",
        "consul_config = ['/nowhere/consul.d']",
        "http_reads = 'authenticated'",
    ] {
        let config = dir.write("rumord.toml", &format!("http = '{}'\n{rest}", agent.http));
        let output = program(&["members", "--config", &config], &[]);
        assert!(output.status.success(), "{rest}: {output:?}");
    }
}

#[test]
fn commands_reach_an_agent_that_has_lost_an_interface_of_its_settings() {
    let (agent, dir) = (Agent::start("n1", &[]), Dir::new());
    let members = |settings: &str| {
        let config = dir.write("rumord.toml", settings);
        program(&["members", "--config", &config], &[])
    };
    // No interface of the host is in this network.
    let lost = "203.0.113.0/24";
    for settings in [
        format!("http = '{}'\ndns = '{lost}'", agent.http),
        format!("http = ['{lost}', '{}']", agent.http),
    ] {
        let output = members(&settings);
        assert!(output.status.success(), "{settings}: {output:?}");
    }

    let output = members(&format!("http = '{lost}'"));
    assert_eq!(output.status.code(), Some(78), "{output:?}");
}
