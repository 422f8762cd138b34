//! The result of `rumord config import` keeps each restriction, or refuses to start.

use rumord::internals::daemon::settings::check_text;
use support::tools::clean;
use support::{Dir, binary, unstartable};

/// Imports a directory. Returns the settings and the warnings.
fn import(files: &[(&str, &str)]) -> (String, String) {
    let dir = Dir::new();
    for (name, text) in files {
        dir.write(name, text);
    }
    let output = binary::run(&["config", "import", &dir.path("")], &[]);
    let notes = String::from_utf8_lossy(&output.stderr).into_owned();
    (clean(&output), notes)
}

fn convert(hcl: &str) -> String {
    import(&[("consul.hcl", hcl)]).0
}

#[track_caller]
fn assert_valid(text: &str) {
    let dir = Dir::new();
    let file = dir.write("rumord.toml", text);
    clean(&binary::run(&["config", "check", &file], &[]));
}

const HTTPS: &str = r#"ports { http = -1 https = 8501 } cert_file = "c" key_file = "k""#;
const KEY: &str = "key_file = \"/etc/rumord/gossip.key\"";
const TOKENS: &str = "http_token_file = ";
const READS: &str = "http_reads = \"authenticated\"";

#[test]
fn a_restriction_without_an_equivalent_stops_the_agent_until_its_line_is_deleted() {
    let with_https = |rest: &str| format!("{HTTPS} {rest}");
    let consul = [
        ("bind_addr", r#"bind_addr = "{{ GetPrivateIP }}""#),
        ("bind_addr", r#"bind_addr = "10.0.0.256""#),
        (
            "serf_lan",
            r#"serf_lan = "{{ GetPublicIP }}" bind_addr = "::""#,
        ),
        ("client_addr", r#"client_addr = "{{ GetPrivateIPs }}""#),
        ("addresses.http", r#"addresses { http = "unix:///run/c" }"#),
        ("ports.http", r#"ports { http = "-1" }"#),
        ("ports.https", "ports { http = -1 https = 8501 }"),
        ("dns", r#"acl { enabled = true default_policy = "deny" }"#),
        (
            "dns",
            r#"acl { enabled = true tokens { agent = "SECRET" } }"#,
        ),
        (
            "dns",
            r#"acl { enabled = true } server = true primary_datacenter = "other""#,
        ),
        ("data_dir", r#"data_dir = "/dev/null""#),
        (
            "tls_cipher_suites",
            &with_https(r#"tls_cipher_suites = "a""#),
        ),
        ("dns", r#"acl_token = "SECRET" client_addr = "0.0.0.0""#),
        (
            "serf_lan_allowed_cidrs",
            r#"serf_lan_allowed_cidrs = ["10.0.0.0/8"]"#,
        ),
        (
            "http_config.block_endpoints",
            r#"http_config { block_endpoints = ["/v1/agent"] }"#,
        ),
        (
            "http_config.allow_write_http_from",
            r#"http_config { allow_write_http_from = ["lan"] }"#,
        ),
        (
            "http_config.allow_write_http_from",
            r#"acl { enabled = true } http_config { allow_write_http_from = ["10.0.0.0/8"] }"#,
        ),
        (
            "verify_incoming",
            &with_https(r#"verify_incoming = true ca_path = "cas""#),
        ),
        (
            "tls_min_version",
            &with_https(r#"tls { https { tls_min_version = "TLSv1_3" } }"#),
        ),
        (
            "acl.enabled",
            &with_https(r#"verify_incoming_https = true ca_file = "a" acl { enabled = true }"#),
        ),
        ("discard_check_output", "discard_check_output = true"),
        ("segment", r#"segment = "dmz""#),
        ("cloud", r#"cloud { client_secret = "SECRET" }"#),
        ("http_config.later", "http_config { later = false }"),
        ("a\"b", r#""a\"b" = 1"#),
        (
            "enable_local_script_checks",
            r#"enable_script_checks = false check { id = "c" args = ["true"] interval = "9s" }"#,
        ),
    ];
    let serf = [
        ("bind", r#"{"bind": "10.0.0.256:7946"}"#),
        ("interface", r#"{"interface": ["eth0"]}"#),
        ("encrypt", r#"{"role": "web", "encrypt": "SECRET"}"#),
    ];
    let consul = consul.map(|(option, text)| (option, "consul.hcl", text));
    let serf = serf.map(|(option, text)| (option, "serf.json", text));
    for (option, name, original) in consul.into_iter().chain(serf) {
        assert_undecided(option, name, original);
    }
}

/// The import of the file `name` stops the agent because of `option`, and is otherwise valid.
fn assert_undecided(option: &str, name: &str, original: &str) {
    let (text, notes) = import(&[(name, original)]);
    assert!(notes.contains("will not start"), "{original}: {notes}");
    let error = check_text(&text).expect_err(original).to_string();
    assert!(
        error.contains(&format!(") {option}: ")),
        "{original}: {error}"
    );
    assert!(!format!("{text}{notes}").contains("SECRET"), "{original}");
    let decided = text.lines().filter(|line| !line.starts_with("undecided."));
    let mut decided = Vec::from_iter(decided);
    // If a key is among the answers, the operator must also choose between it and plaintext.
    if text
        .lines()
        .any(|line| line.starts_with("undecided.") && line.contains("key_file"))
    {
        assert!(!text.contains("insecure"), "{text}");
        decided.insert(0, "insecure = true");
    }
    assert_valid(&decided.join("\n"));
}

/// Each case has an original, and texts that its valid result must and must not contain.
fn assert_converted(cases: &[(&str, &[&str], &[&str])]) {
    for (original, present, absent) in cases {
        let text = convert(original);
        assert_valid(&text);
        assert!(
            present.iter().all(|it| text.contains(it)),
            "{original}:\n{text}"
        );
        assert!(
            !absent.iter().any(|it| text.contains(it)),
            "{original}:\n{text}"
        );
    }
}

#[test]
fn credentials_are_required_only_where_the_original_required_them() {
    let with_https = |rest: &str| format!("{HTTPS} ca_file = \"a\" {rest}");
    let (ca, writers) = ("tls_client_ca = \"a\"", "http_write_from");
    let cases: &[(&str, &[&str], &[&str])] = &[
        (
            r#"acl { enabled = true default_policy = "deny" } ports { dns = -1 }"#,
            &[KEY, TOKENS, READS, "dns = \"off\""],
            &[],
        ),
        (
            r#"acl { tokens { agent = "t" } } ports { dns = -1 }"#,
            &[KEY, TOKENS, READS],
            &[],
        ),
        (
            "auto_config { enabled = true } ports { dns = -1 }",
            &[KEY, TOKENS, READS],
            &[],
        ),
        (
            r#"acl { enabled = true default_policy = "allow" } client_addr = "0.0.0.0""#,
            &[KEY, TOKENS],
            &[READS, writers],
        ),
        (
            r#"acl { enabled = false default_policy = "deny" }"#,
            &[],
            &[KEY, TOKENS],
        ),
        ("verify_outgoing = true", &[KEY], &[TOKENS]),
        ("auto_encrypt { tls = true }", &[KEY], &[]),
        (
            "tls { internal_rpc { verify_incoming = true } }",
            &[KEY],
            &[],
        ),
        (
            r#"verify_incoming = false encrypt = "" ca_file = "a""#,
            &[],
            &[KEY, ca],
        ),
        (
            &with_https(""),
            &["tls_cert = \"c\"", "127.0.0.1:8501"],
            &[ca],
        ),
        (&with_https("verify_incoming_rpc = true"), &[KEY], &[ca]),
        (
            &with_https(
                r#"verify_incoming = true verify_incoming_https = false client_addr = "::""#,
            ),
            &[ca, "[::]:8501"],
            &[writers],
        ),
        (
            &with_https("tls { defaults { verify_incoming = true } }"),
            &[ca],
            &[],
        ),
        (
            &with_https(
                "tls { defaults { verify_incoming = true } https { verify_incoming = false } }",
            ),
            &[KEY],
            &[ca],
        ),
    ];
    assert_converted(cases);
}

#[test]
fn listeners_keep_their_addresses_and_rules() {
    let cases: &[(&str, &[&str], &[&str])] = &[
        ("Ports { HTTP = -1 }", &["http = \"off\""], &["http_hosts"]),
        (
            r#"check_deregister_interval_min = "1s" datacenter = "a""#,
            &[r#"http_hosts = ["consul.service.consul"]"#],
            &[],
        ),
        (r#"domain = "example.net""#, &[], &["http_hosts"]),
        (
            r#"client_addr = """#,
            &["http = \"off\"", "dns = \"off\""],
            &[],
        ),
        (
            r#"client_addr = "0.0.0.0" recursors = ["192.0.2.53", "fd00::53"]"#,
            &[
                r#"http_write_from = ["self"]"#,
                r#"dns_forward_from = ["self"]"#,
                r#"http = ["0.0.0.0:8500", "[::]:8500"]"#,
                r#"["192.0.2.53", "fd00::53"]"#,
            ],
            &[],
        ),
        (
            r#"client_addr = "192.0.2.1 127.0.0.1""#,
            &[r#"dns = ["127.0.0.1:8600", "192.0.2.1:8600?"]"#],
            &[],
        ),
        (
            r#"http_config { allow_write_http_from = ["10.0.0.0/8"] block_endpoints = ["/v1/kv"] }"#,
            &[r#"http_write_from = ["10.0.0.0/8"]"#],
            &[],
        ),
        (
            r#"serf_lan_allowed_cidrs = [] segment = "" ui_config { enabled = true } retry_max = 3
               limits { rpc_rate = 9 } ports { serf_wan = -1 }"#,
            &[],
            &[KEY],
        ),
    ];
    assert_converted(cases);
}

#[test]
fn an_undecided_address_stops_the_agent_and_stays_on_loopback() {
    let text = convert(r#"bind_addr = "{{ GetPrivateIP }}""#);
    assert!(text.contains("bind = \"127.0.0.1\""), "{text}");
    let dir = Dir::new();
    let error = unstartable(&["--config", &dir.write("rumord.toml", &text)]);
    assert!(error.contains(") bind_addr: "), "{error}");
}

#[test]
fn the_files_are_those_that_the_original_reads() {
    let (text, _) = import(&[
        (".secret.json", r#"{"encrypt": "SECRET"}"#),
        ("._a.json", "\0\u{5}"),
        ("a.json", r#"{"addresses": {"http": "0.0.0.0"}}"#),
        ("b.json", r#"{"addresses": {"http": ""}}"#),
        ("c.JSON", r#"{"client_addr": "0.0.0.0"}"#),
    ]);
    assert!(text.contains(KEY) && !text.contains("0.0.0.0"), "{text}");
}

#[test]
fn a_key_in_consuls_data_directory_is_a_restriction() {
    let data = Dir::new();
    let original = format!("data_dir = {:?}", data.path(""));
    assert!(!convert(&original).contains(KEY));
    std::fs::create_dir(data.path("serf")).unwrap();
    data.secret("serf/local.keyring", "[]");
    assert!(convert(&original).contains(KEY));
}

#[test]
fn serfs_password_protects_reads_too() {
    let (text, _) = import(&[("serf.json", r#"{"rpc_auth": "SECRET"}"#)]);
    assert!(text.contains(TOKENS) && text.contains(READS), "{text}");
}

#[test]
fn a_replaced_definition_is_named_with_both_files() {
    let files = [
        ("a.hcl", r#"service { name = "web" port = 81 }"#),
        ("b.json", r#"{"service": {"name": "web", "port": 82}}"#),
    ];
    let (text, notes) = import(&files);
    assert!(
        text.contains("port = 82") && !text.contains("port = 81"),
        "{text}"
    );
    let expected = ["service web: defined twice", "a.hcl", "b.json"];
    assert!(expected.iter().all(|it| notes.contains(it)), "{notes}");
}

#[test]
fn an_id_that_differs_only_in_case_is_renamed_with_a_warning() {
    let services = r#"service { name = "Web" port = 81 } service { name = "web" port = 82 }"#;
    let (text, notes) = import(&[("a.hcl", services)]);
    assert!(text.contains("id = \"web-82\""), "{text}");
    assert!(notes.contains("its ID is web-82"), "{notes}");
}

#[test]
fn an_agent_that_has_lost_its_only_way_to_join_does_not_start() {
    let cloud = r#"retry_join = ["provider=aws secret_access_key=SECRET"]"#;
    let server = |peers| format!("{cloud} server = true bootstrap_expect = {peers}");
    for (option, name, original) in [
        ("retry_join", "consul.hcl", cloud),
        ("retry_join", "consul.hcl", &server(3)),
        (
            "start_join",
            "consul.hcl",
            r#"start_join = ["{{ GetPrivateIP }}"]"#,
        ),
        (
            "retry_join_ec2",
            "consul.hcl",
            r#"retry_join_ec2 { tag_key = "a" }"#,
        ),
        ("discover", "serf.json", r#"{"discover": "web"}"#),
    ] {
        assert_undecided(option, name, original);
    }

    for (name, original) in [
        ("consul.hcl", server(1).as_str()),
        ("consul.hcl", "server = true retry_join = []"),
        ("consul.hcl", r#"retry_join = ["provider=aws", "seed"]"#),
        (
            "serf.json",
            r#"{"discover": "web", "start_join": ["seed"]}"#,
        ),
        ("serf.json", r#"{"discover": "", "retry_join": []}"#),
    ] {
        assert_valid(&import(&[(name, original)]).0);
    }
}

#[test]
fn the_locality_and_an_explicit_refusal_to_leave_are_converted() {
    let locality = r#"locality { region = "eu" zone = "a" }"#;
    let stays = r#"leave_on_sigterm = "off""#;
    assert_converted(&[
        (locality, &["region=eu", "zone=a"], &[]),
        (
            &format!(r#"node_meta {{ zone = "b" }} {locality}"#),
            &["region=eu", "zone=b"],
            &["zone=a"],
        ),
        ("leave_on_terminate = false", &[stays], &[]),
        ("leave_on_terminate = true", &[], &[stays]),
        ("server = true", &[], &[stays]),
    ]);
    let (serf, _) = import(&[(
        "serf.json",
        r#"{"role": "web", "leave_on_terminate": false}"#,
    )]);
    assert!(serf.contains(stays), "{serf}");
}

#[test]
fn an_option_that_clients_depend_on_needs_a_decision() {
    for (option, original) in [
        (
            "watches",
            r#"watches = [{ type = "event" args = ["SECRET"] }]"#,
        ),
        ("auto_reload_config", "auto_reload_config = true"),
        ("retry_join_wan", r#"retry_join_wan = ["provider=aws"]"#),
        ("translate_wan_addrs", "translate_wan_addrs = true"),
        ("advertise_addr", r#"advertise_addr = "{{ GetPublicIP }}""#),
        ("advertise_addr_wan", r#"advertise_addr_wan = "192.0.2.1""#),
        (
            "advertise_addr_ipv6",
            r#"advertise_addr_ipv6 = "2001:db8::1""#,
        ),
        (
            "server_name",
            r#"enable_agent_tls_for_checks = true server_name = "a""#,
        ),
        ("alt_domain", r#"alt_domain = "example""#),
        ("domain", r#"domain = "a..b""#),
        ("recursors", r#"recursors = ["{{ GetPrivateIP }}"]"#),
        ("max_query_time", r#"max_query_time = "50s""#),
        (
            "dns_config.udp_answer_limit",
            "dns_config { udp_answer_limit = 1 }",
        ),
        (
            "dns_config.a_record_limit",
            "dns_config { a_record_limit = -1 }",
        ),
        (
            "dns_config.allow_stale",
            "dns_config { allow_stale = false }",
        ),
        (
            "dns_config.recursor_timeout",
            r#"dns_config { recursor_timeout = "9s" }"#,
        ),
        (
            "http_config.response_headers",
            r#"http_config { response_headers { A = "*" } }"#,
        ),
        (
            "addresses.http",
            r#"addresses { http = "unix:///run/c 127.0.0.1" }"#,
        ),
        (
            "ports.https",
            r#"ports { https = 8501 } addresses { https = "0.0.0.0" }"#,
        ),
        (
            "ca_path",
            r#"enable_agent_tls_for_checks = true ca_path = "cas""#,
        ),
        (
            "enable_agent_tls_for_checks",
            "enable_agent_tls_for_checks = true auto_encrypt { tls = true }",
        ),
    ] {
        assert_undecided(option, "consul.hcl", original);
    }

    // The address of the lost HTTPS port does not open HTTP.
    let text = convert(r#"ports { https = 8501 } addresses { https = "0.0.0.0" }"#);
    assert!(text.contains("http = \"127.0.0.1:8500\"") && !text.contains("0.0.0.0"));
}

#[test]
fn options_for_clients_and_checks_are_converted_or_have_their_defaults() {
    let files = r#"ca_file = "a" tls { defaults { cert_file = "c" key_file = "k" } }"#;
    let for_checks = [
        r#"check_tls_ca = "a""#,
        r#"check_tls_cert = "c""#,
        r#"check_tls_key = "k""#,
    ];
    assert_converted(&[
        (
            &format!("enable_agent_tls_for_checks = true {files}"),
            &for_checks,
            &[],
        ),
        (
            &format!("enable_agent_tls_for_checks = false {files}"),
            &[],
            &["check_tls"],
        ),
        (
            &format!("enable_agent_tls_for_checks = true {HTTPS}"),
            &["\ntls_cert = \"c\"", for_checks[1]],
            &[],
        ),
        (
            "dns_config { a_record_limit = 1 udp_answer_limit = 1 }",
            &[r#"dns_max_addresses = "1""#],
            &[],
        ),
        (
            r#"advertise_reconnect_timeout = "5m""#,
            &[r#"ephemeral = "5m""#],
            &[],
        ),
        (
            r#"auto_reload_config = false translate_wan_addrs = false watches = [] max_query_time = "600s"
               advertise_addr = "192.0.2.1" advertise_addr_wan = "192.0.2.1"
               dns_config { allow_stale = true udp_answer_limit = 3 recursor_timeout = "2000ms"
                            soa { min_ttl = 30 } }"#,
            &[],
            &[],
        ),
    ]);
}
