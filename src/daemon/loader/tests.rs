//! Sources, precedence and defaults of the settings.

use std::ffi::OsString;
use std::path::Path;
use std::time::Duration;

use clap::{Args, Command, FromArgMatches};

use super::*;
use crate::daemon::settings::*;
use crate::member::{Attribute, NodeName};

fn flags(args: &[&str]) -> Flags {
    let words = ["agent"].iter().chain(args);
    let matches = Flags::augment_args(Command::new("agent")).get_matches_from(words);
    Flags::from_arg_matches(&matches).expect("the flags were accepted")
}

fn load(args: &[&str], variables: &[(&str, &str)]) -> Result<AgentConfig, SettingsError> {
    AgentConfig::load(Phase::Startup, &flags(args), |name| {
        variables
            .iter()
            .find(|(key, _)| *key == name)
            .map(|(_, text)| OsString::from(text))
    })
}

fn loaded(args: &[&str], variables: &[(&str, &str)]) -> AgentConfig {
    load(args, variables).expect("these settings are right")
}

fn parsed(text: &str) -> Result<AgentConfig, SettingsError> {
    check_text_as(Path::new("x.toml"), text)
}

fn file_problem(text: &str) -> String {
    parsed(text).expect_err("this file is wrong").to_string()
}

#[test]
fn the_default_file_holds_the_defaults() {
    let settings = parsed(&default_file()).expect("the default file is right");
    assert_eq!(settings, AgentConfig::preset(Profile::Lan));
}

/// The default is read from the settings and stored through the key, so both agree on the form.
#[test]
fn every_default_and_every_example_is_accepted() {
    for profile in [Profile::Local, Profile::Lan, Profile::Wan] {
        for key in keys() {
            let mut settings = AgentConfig::preset(profile);
            let text = key.default_text(profile).unwrap_or(key.example.into());
            (key.set)(&mut settings, &text).expect(key.name);
            if key.default_text(profile).is_some() {
                assert_eq!(settings, AgentConfig::preset(profile), "{}", key.name);
            }
        }
    }
}

#[test]
fn key_names_are_unique_and_the_profile_comes_first() {
    let names: Vec<_> = keys().map(|key| key.name).collect();
    let mut unique = names.clone();
    unique.sort_unstable();
    unique.dedup();
    assert_eq!(unique.len(), names.len());
    let position = |name| names.iter().position(|other| *other == name);
    assert!(position("profile") < position("probe_period"));
    let preset = |key: &&Key| key.other_defaults().is_some();
    for key in keys().filter(preset) {
        assert!(position("profile") < position(key.name), "{}", key.name);
    }
}

#[test]
fn a_single_key_overrides_the_profile_whatever_its_source() {
    let settings = loaded(&["--profile", "wan"], &[("RUMORD_PAUSE_TOLERANCE", "7s")]);
    assert_eq!(settings.protocol.pause_tolerance, Duration::from_secs(7));
    assert_eq!(settings.protocol.ack_timeout, Duration::from_millis(200));
    let settings = loaded(&["--pause-tolerance", "7s"], &[("RUMORD_PROFILE", "wan")]);
    assert_eq!(settings.protocol.pause_tolerance, Duration::from_secs(7));
    assert_eq!(settings.protocol.push_gap, Duration::from_millis(200));
}

#[test]
fn a_flag_replaces_a_whole_list() {
    let environment = [("RUMORD_JOIN", "a, b:1 ,"), ("RUMORD_TAG", "x=1,y=2")];
    let settings = loaded(&["--join", "c"], &environment);
    assert_eq!(settings.join, ["c"]);
    assert_eq!(settings.tags.len(), 2);
    assert_eq!(loaded(&[], &environment).join, ["a", "b:1"]);
}

#[test]
fn an_empty_variable_counts_as_absent() {
    let settings = loaded(&[], &[("RUMORD_BIND", ""), ("RUMORD_TAG", "")]);
    assert_eq!(settings.gossip, AgentConfig::preset(Profile::Lan).gossip);
    assert!(settings.tags.is_empty());
}

#[test]
fn services_are_sorted_and_duplicates_are_rejected() {
    let settings = loaded(&["--service", "web=80", "--service", "db=5432"], &[]);
    let names: Vec<_> = settings
        .services
        .iter()
        .map(|service| service.name.as_str())
        .collect();
    assert_eq!(names, ["db", "web"]);
    let error = load(&["--tag", "a=1", "--tag", "a=2"], &[]).expect_err("twice");
    assert_eq!(error.exit_code(), 2);
    assert_eq!(
        error.to_string(),
        "--tag: duplicate tag \"a\"; set it only once"
    );
    let error = load(&[], &[("RUMORD_SERVICE", "a=1,a=1")]).expect_err("twice");
    assert_eq!(error.exit_code(), 78);
}

#[test]
fn metadata_that_does_not_fit_is_refused_with_the_limit() {
    let tag = format!("k={}", "v".repeat(524_288));
    let error = load(&[], &[("RUMORD_TAG", &tag)])
        .expect_err("too large")
        .to_string();
    assert!(
        error.starts_with("RUMORD_TAG: ") && error.contains("at most 524288"),
        "{error}"
    );
    let many: Vec<_> = (0..4097).map(|n| format!("k{n}=")).collect();
    let error = load(&[], &[("RUMORD_TAG", &many.join(","))])
        .expect_err("too many")
        .to_string();
    assert!(error.contains("limit of 4096"), "{error}");
}

#[test]
fn files_take_numbers_booleans_and_lists_as_such() {
    let settings = parsed(
        "relays = 0x4\nphi_dead = 10\npush_rate = 100_000\nhttp_writes = true\ntags = ['a=1']\n",
    )
    .expect("right");
    assert_eq!(settings.protocol.relays, 4);
    assert_eq!(settings.protocol.push_rate, 100_000);
    assert_eq!(settings.http_writes, HttpWrites::On);
    assert_eq!(settings.tags["a"], "1");
    assert!(parsed("name = true").is_err());
}

#[test]
fn errors_report_line_value_and_remedy() {
    assert_eq!(
        file_problem("# a comment\n\nprobe_period = \"5\"\n"),
        "x.toml:3: probe_period: invalid duration \"5\": expected a number with a unit, such as \
         500ms or 5s"
    );
    assert_eq!(
        file_problem("probe_period = [5]"),
        "x.toml:1: probe_period: unexpected array; write it like probe_period = \"1s\""
    );
    assert_eq!(
        file_problem("tags = [\n \"a=1\",\n \"b:1\",\n]"),
        "x.toml:3: tags: invalid tag \"b:1\": expected KEY or KEY=VALUE, with a key of 1-512 \
         bytes without spaces"
    );
    assert_eq!(
        file_problem("name = \"a\"\nname = \"b\"\n")
            .split(' ')
            .next(),
        Some("x.toml:2:"),
        "TOML's own errors have their line too"
    );
}

#[test]
fn a_line_in_another_encoding_is_named() {
    let latin1 = b"name = 'a'\ntags = ['owner=J\xfcrgen']\n";
    let error = file::decode(Path::new("x.toml"), latin1).expect_err("it is wrong");
    let message = error.to_string();
    assert_eq!(
        message,
        "x.toml:2: invalid encoding; save the file as UTF-8"
    );
}

#[test]
fn a_file_in_utf_16_has_the_same_text_and_limits() {
    let decoded = |text: &str| {
        let marked = format!("\u{feff}{text}");
        let bytes = Vec::from_iter(marked.encode_utf16().flat_map(u16::to_le_bytes));
        file::decode(Path::new("x.toml"), &bytes).map(String::from)
    };
    assert_eq!(decoded("tags = ['a=ü']"), Ok("tags = ['a=ü']".into()));

    let error = decoded(&"[".repeat(100_001)).expect_err("too many lists");
    assert!(error.to_string().contains("split it"), "{error}");
}

#[test]
fn unknown_keys_are_refused_and_the_nearest_is_named() {
    let near = |key: &str| file_problem(&format!("{key} = 1"));
    assert_eq!(
        near("probe-period"),
        "x.toml:1: unknown key \"probe-period\"; did you mean probe_period?"
    );
    assert!(near("tag").ends_with("did you mean tags?"));
    assert!(near("encryption").ends_with("`rumord config default` lists all keys"));
    assert!(near("config").contains("use --config"));
}

/// The first wrong line is reported, not the first in the order of the alphabet.
#[test]
fn the_first_wrong_line_is_reported() {
    assert!(file_problem("relays = \"x\"\nbind = \"x y\"\n").starts_with("x.toml:1: relays"));
}

#[test]
fn conflicts_are_reported_at_the_key_that_caused_them() {
    assert_eq!(
        file_problem("name = \"a\"\nprofile = \"wan\"\nprobe_period = \"500ms\"\n"),
        "x.toml:3: probe_period: with the value \"500ms\", ack_timeout = 200ms is out of range; \
         it must be 1ms \
         to 125ms"
    );
    assert_eq!(
        file_problem("\nrelays = 17\n"),
        "x.toml:2: relays = 17 is out of range; it must be 1 to 16"
    );
    let error = load(&["--relays", "0"], &[]).expect_err("no relays");
    assert_eq!(error.exit_code(), 2);
    assert!(
        error
            .to_string()
            .starts_with("--relays: relays = 0 is out of range"),
        "{error}"
    );
}

#[test]
fn writes_beyond_loopback_are_refused() {
    let wide = ["--http", "0.0.0.0:7481"];
    let error = load(&wide, &[("RUMORD_HTTP_WRITES", "on")]).expect_err("open to the network");
    assert_eq!(error.exit_code(), 78, "no single flag is wrong");
    assert!(error.to_string().starts_with("--http: "), "{error}");
    let error = load(
        &[],
        &[("RUMORD_HTTP", "0.0.0.0:1"), ("RUMORD_HTTP_WRITES", "on")],
    );
    assert_eq!(error.expect_err("open to the network").exit_code(), 78);
    assert!(load(&wide, &[]).is_ok(), "auto does not write there");
    assert!(load(&["--http-writes", "on", "--http", "[::1]:1"], &[]).is_ok());
    assert!(load(&["--http-writes", "on", "--http", "off"], &[]).is_ok());
    let authentication = [
        &["--http-token-file", "t"][..],
        &["--tls-cert", "c", "--tls-key", "k", "--tls-client-ca", "a"],
    ];
    for method in authentication {
        let flags = [&wide[..], &["--http-writes", "on"], method].concat();
        assert!(load(&flags, &[]).is_ok(), "{method:?}");
    }
    let tls_only = [
        &wide[..],
        &["--http-writes", "on", "--tls-cert", "c", "--tls-key", "k"],
    ];
    let error = load(&tls_only.concat(), &[]).expect_err("TLS alone proves nothing of a client");
    assert_eq!(error.exit_code(), 78);
}

#[test]
fn tls_settings_require_each_other() {
    for (flags, expected) in [
        (
            &["--tls-cert", "c"][..],
            "--tls-cert: tls_cert requires tls_key",
        ),
        (&["--tls-key", "k"], "--tls-key: tls_key requires tls_cert"),
        (&["--tls-client-ca", "a"], "tls_client_ca requires tls_cert"),
        (
            &["--tls-client-auth", "optional"],
            "tls_client_auth requires tls_client_ca",
        ),
    ] {
        let error = load(flags, &[]).expect_err("half of it");
        assert_eq!(error.exit_code(), 78);
        assert!(
            error.to_string().contains(expected),
            "{expected} in {error}"
        );
    }
}

#[test]
fn the_http_variable_accepts_a_url() {
    let expected = ListenAddresses::of([([127, 0, 0, 1], 9000).into()]);
    for url in [
        "http://127.0.0.1:9000/",
        "http://localhost:9000",
        "localhost:9000",
    ] {
        assert_eq!(loaded(&[], &[("RUMORD_HTTP", url)]).http, expected, "{url}");
    }
    let encrypted = [("RUMORD_HTTP", "https://127.0.0.1:9000")];
    let files = ["--tls-cert", "c", "--tls-key", "k"];
    assert_eq!(loaded(&files, &encrypted).http, expected);
    let error = load(&[], &encrypted).expect_err("its clients would speak TLS");
    assert_eq!(error.exit_code(), 78);
    assert!(error.to_string().contains("set tls_cert"), "{error}");
}

#[test]
fn listeners_cannot_share_a_port() {
    for (text, expected) in [
        (
            "http = \"0.0.0.0:7480\"",
            "x.toml:1: bind and http cannot both use port 7480",
        ),
        (
            "dns = \"10.0.0.1:7480\"",
            "x.toml:1: bind and dns cannot both",
        ),
        (
            "dns = \"0.0.0.0:7481\"",
            "x.toml:1: http and dns cannot both",
        ),
    ] {
        let problem = file_problem(text);
        assert!(problem.starts_with(expected), "{problem}");
    }
    for good in [
        "dns = \"127.0.0.2:7481\"",
        "dns = \"[::]:7480\"",
        "bind = \"0.0.0.0:0\"\ndns = \"0.0.0.0:0\"",
    ] {
        assert!(parsed(good).is_ok(), "{good}");
    }
}

#[test]
fn a_missing_file_is_a_bad_configuration() {
    let error = load(&["--config", "/nowhere/x.toml"], &[]).expect_err("no such file");
    assert_eq!(error.exit_code(), 78);
    assert!(
        error
            .to_string()
            .starts_with("/nowhere/x.toml: cannot be read"),
        "{error}"
    );
}

#[test]
fn an_error_is_one_line_whatever_was_written() {
    let message = file_problem("log_level = \"a\\nb\\u0007\"");
    assert!(!message.contains(char::is_control), "{message:?}");
    let message = file_problem("\"a\\nb\" = 1");
    assert!(!message.contains(char::is_control), "{message:?}");
}

/// A condition on a span's field is a regular expression, and this one took minutes to compile.
#[test]
fn conditions_on_fields_are_refused_and_not_compiled() {
    let dots = ".".repeat(300);
    let message = file_problem(&format!("log_level = \"info,[span{{field={dots}}}]=warn\""));
    assert!(message.contains("TARGET=LEVEL"), "{message}");
}

fn warnings_for(text: &str) -> Vec<String> {
    parsed(text).expect(text).warnings
}

#[test]
fn flags_accept_common_spellings() {
    for (typed, canonical) in [
        ("--join a,b:1,", "--join a --join b:1"),
        ("--log-level WARNING", "--log-level warn"),
        (
            "--log-level err,rumord=warning",
            "--log-level error,rumord=warn",
        ),
        ("--push-rate 32KiB", "--push-rate 32768"),
        ("--push-rate 32kB/s", "--push-rate 32000"),
        ("--push-burst 1.5mib", "--push-burst 1572864"),
        ("--probe-period 1.5s", "--probe-period 1500ms"),
        ("--tag primary", "--tag primary="),
        ("--service web:80,db=1", "--service web=80 --service db=1"),
        ("--http localhost", "--http 127.0.0.1:7481"),
        ("--http 9000", "--http 127.0.0.1:9000"),
        ("--http :9000", "--http 0.0.0.0:9000"),
        ("--http 127.0.0.0/8", "--http 127.0.0.1:7481"),
        ("--http HTTP://[::1]/", "--http [::1]:7481"),
        ("--http OFF", "--http off"),
        ("--dns 127.0.0.1", "--dns 127.0.0.1:8600"),
        (
            "--join [10.9.0.5]:7,[::1],:7",
            "--join 10.9.0.5:7,::1,127.0.0.1:7",
        ),
        ("--profile WAN", "--profile wan"),
        ("--schedule round_robin", "--schedule round-robin"),
        ("--http-writes false", "--http-writes off"),
    ] {
        let settings = |line: &str| loaded(&line.split(' ').collect::<Vec<_>>(), &[]);
        assert_eq!(settings(typed), settings(canonical), "{typed}");
    }
}

#[test]
fn files_accept_common_spellings() {
    for (typed, canonical) in [
        ("join = 'host'", "join = ['host']"),
        ("join = '''a, b\nc\n'''", "join = ['a', 'b', 'c']"),
        (
            "tags = { zone = 'a', rack = 7 }",
            "tags = ['zone=a', 'rack=7']",
        ),
        (
            "[tags]\napp.v = 1.10\nssd = true",
            "tags = ['app.v=1.10', 'ssd=true']",
        ),
        ("tags = 'primary'", "tags = ['primary=']"),
        ("services = { web = 80 }", "services = ['web=80']"),
        ("push_rate = '32 KiB'", "push_rate = 32768"),
        ("http = false", "http = 'off'"),
        ("name = 17", "name = '17'"),
        ("\u{feff}relays = '4'\r\n", "relays = 4"),
    ] {
        assert_eq!(
            parsed(typed),
            Ok(parsed(canonical).expect(canonical)),
            "{typed}"
        );
    }
}

#[test]
fn ambiguous_and_invalid_values_are_rejected() {
    for (text, expected) in [
        (
            "push_rate = '64KiBs'",
            "invalid size \"64KiBs\": expected bytes, such as 65536 or 64KiB",
        ),
        ("push_rate = '5GiB'", "less than 4GiB"),
        ("probe_period = 5", "a number with a unit"),
        ("name =\u{a0}'a'", "non-ASCII space"),
        ("name = “a”", "curly quotes"),
        ("join = ','", "invalid address"),
        ("tags = { 'a=b' = 1 }", "invalid key"),
        ("tags = { a = [1] }", "unexpected array"),
        ("tags = ['_rumord.name=x']", "reserved"),
        ("services = { web = { port = 80 } }", "unexpected table"),
        ("[[handlers]]", "did you mean handler?"),
    ] {
        let problem = file_problem(text);
        assert!(problem.contains(expected), "{problem}");
    }
    let error = load(&[], &[("RUMORD_TAG", "roles=web,db")]).expect_err("one tag or two");
    assert!(error.to_string().contains("ambiguous"), "{error}");
    assert_eq!(loaded(&[], &[("RUMORD_TAG", "primary,a=1")]).tags.len(), 2);
}

#[test]
fn the_default_file_lets_the_profile_take_effect() {
    let text = default_file().replace("# profile = \"lan\"", "profile = \"wan\"");
    assert_eq!(parsed(&text), Ok(AgentConfig::preset(Profile::Wan)));
    assert!(warnings_for(&text).is_empty());
}

#[test]
fn likely_mistakes_produce_warnings() {
    for (text, expected) in [
        (
            "profile = 'wan'\npause_tolerance = '5000ms'\nack_timeout = '20ms'",
            ":2: profile \"wan\" is overridden by lan defaults for pause_tolerance, ack_timeout;",
        ),
        (
            "pause_tolerance = '2s'\npush_rate = 262144\npush_burst = 524288",
            "overridden by local defaults",
        ),
        (
            "tags = 'zone=a,rack=7'",
            "one tag with the value \"a,rack=7\"",
        ),
        (
            "[tags]\nzone = 'a'\njoin = 'b'",
            ":3: join is part of [tags]",
        ),
        ("data_dir = '~/data'", "not expanded"),
        ("http_write_from = ['172.17.0.0/16']", "omits loopback"),
    ] {
        let warnings = warnings_for(text);
        assert!(
            matches!(&warnings[..], [one] if one.contains(expected)),
            "{warnings:?}"
        );
    }
    for intended in [
        "pause_tolerance = '10s'",
        "profile = 'wan'\npause_tolerance = '7s'",
        "tags = { cluster = 'a', roles = 'web,db' }",
        "http_write_from = ['172.17.0.0/16', '127.0.0.0/8']",
        "http_write_from = ['172.17.0.0/16']\nhttp = '172.17.0.1'",
        "http_write_from = ['172.17.0.0/16']\nhttp_token_file = '/etc/tokens'",
    ] {
        assert!(warnings_for(intended).is_empty(), "{intended}");
    }
}

#[test]
fn a_long_name_is_shortened_and_kept_as_an_attribute() {
    let name = "n".repeat(73);
    let settings = loaded(&["--name", &name], &[]);
    assert_eq!(Ok(settings.name), NodeName::shorten(&name));
    assert_eq!(settings.tags[Attribute::FullName.key()], name);
    assert!(loaded(&["--name", &name[..63]], &[]).tags.is_empty());
}

#[test]
fn a_reload_may_not_skip_a_further_file() {
    let dir = tempfile::tempdir().unwrap();
    let load = |name: &str, text: &str| {
        std::fs::write(dir.path().join(name), text).unwrap();
        AgentConfig::check(&[dir.path().to_owned()], &Flags::default(), |_| None).unwrap()
    };
    let mut running = load("old.hcl", "service {");
    let valid = load("web.hcl", "service { name = \"web\", port = 80 }");
    assert_eq!(running.skipped.accept(&valid.skipped), Ok(()));
    let error = running
        .skipped
        .accept(&load("web.hcl", "service {").skipped);
    assert!(error.unwrap_err().contains("web.hcl"));
}

fn numbered(template: &str, count: usize) -> String {
    String::from_iter((0..count).map(|number| template.replace('@', &number.to_string())))
}

#[test]
fn checks_are_refused_at_the_first_surplus_one() {
    let checks = |count| numbered("[[check]]\nid = 'c@'\nttl = '1h'\n", count);
    assert!(parsed(&checks(2048)).is_ok());
    assert_eq!(
        file_problem(&checks(2500)),
        "x.toml:6145: check: 2049 health checks exceed the limit of 2048; remove some"
    );

    // A far larger file does not reach the parser.
    let huge = checks(60_000);
    let error = file::decode(Path::new("x.toml"), huge.as_bytes()).expect_err("too large");
    assert!(error.to_string().contains("over 100,000 tables"), "{error}");
}

/// A step that is quadratic in the number of entries would take minutes for these.
#[test]
fn surplus_entries_just_within_the_caps_of_a_file_are_refused() {
    let service = "[[service]]\nname = 'a'\nport = 1\n";
    let in_service = |start| format!("{service}{start}");
    for (start, entry, count, end) in [
        ("", "[[check]]\nid='c@'\nttl='1h'\n", 49_000, ""),
        ("", "[[service]]\nname='s@'\nport=1\n", 49_000, ""),
        ("", "[[handler]]\nname='h@'\ncommand='a'\n", 49_000, ""),
        (service, "[[service.checks]]\nttl='1h'\n", 33_000, ""),
        ("[tags]\n", "t@=1\n", 370_000, ""),
        ("services = [", "'s@=1',", 740_000, "]"),
        (&in_service("tags = ["), "'t@',", 740_000, "]"),
        (r#"{"services": ["#, r#"{"name":"s@"},"#, 99_000, "{}]}"),
    ] {
        let problem = file_problem(&format!("{start}{}{end}", numbered(entry, count)));
        assert!(problem.contains("remove some"), "{entry}: {problem}");
    }
}

#[test]
fn errors_and_warnings_quote_little_of_a_long_input() {
    let long = "x".repeat(100_000);
    for (path, text, remedy) in [
        ("x.toml", "@ = 1", "lists all keys"),
        ("x.toml", "name = '@'", "1-253 characters"),
        ("x.toml", "[tags.@]\na = 1", "shorten it"),
        ("x.toml", "[[handler]]\n@ = 1", "expected one of"),
        ("x.toml", "[[check]]\nid = 'a'\nttl = '@'", "such as"),
        ("x.json", r#"{"@": 1}"#, "converts them"),
        ("x.hcl", r#"service { name = "a", @ = 1 }"#, "spelling"),
    ] {
        let error = check_text_as(Path::new(path), &text.replace('@', &long)).expect_err(text);
        let error = error.to_string();
        assert!(error.len() < 700 && error.contains(remedy), "{text}");
    }

    let config = check_text_as(Path::new("x.hcl"), &format!("{long} = 1")).expect("a warning");
    assert!(config.warnings[0].len() < 700);
}

#[test]
fn only_the_repeated_and_surplus_definitions_of_a_directory_are_skipped() {
    let dir = tempfile::tempdir().unwrap();
    let twice = "check { id = \"c@\", ttl = \"1h\" }\n".repeat(2);
    std::fs::write(dir.path().join("a.hcl"), numbered(&twice, 3000)).unwrap();

    let config = check_file(dir.path()).expect("HCL files cannot stop an agent");
    assert_eq!(config.definitions.checks.len(), 2048);
    assert_eq!(config.skipped.messages().count(), 6000 - 2048);
}

#[test]
fn a_wrong_check_id_costs_only_its_own_service() {
    let dir = tempfile::tempdir().unwrap();
    let mut text = String::new();
    for number in 0..240 {
        let id = match number % 18 {
            5 => "c0".to_owned(),
            11 => format!("_lock:db@{number}"),
            17 => "_node_maintenance".to_owned(),
            _ => format!("c{number}"),
        };
        text += &format!(
            "service {{ name = \"s{number}\", port = 1, check {{ id = \"{id}\", ttl = \"1h\" }} }}\n\
             check {{ id = \"extra{number}\", service_id = \"s{number}\", ttl = \"1h\" }}\n"
        );
    }
    std::fs::write(dir.path().join("a.hcl"), text).unwrap();

    let config = check_file(dir.path()).unwrap();
    assert_eq!(config.definitions.services.len(), 200);
    assert_eq!(config.definitions.checks.len(), 200);
    assert_eq!(config.skipped.messages().count(), 2 * 40);
}

#[test]
fn a_file_cannot_give_a_check_the_id_of_a_lease() {
    let text = |id: &str| {
        [
            format!("[[service]]\nname = 'db'\nport = 1\ncheck = {{ id = '{id}', ttl = '1h' }}\n"),
            format!("[[check]]\nname = '{id}'\nttl = '1h'\n"),
        ]
    };
    for (reserved, ordinary) in text("_lock:db@1").into_iter().zip(text("lock:db@1")) {
        let error = check_text_as(Path::new("x.toml"), &reserved).unwrap_err();
        assert!(error.to_string().contains("is reserved"), "{error}");
        check_text_as(Path::new("x.toml"), &ordinary).unwrap();
    }
}
