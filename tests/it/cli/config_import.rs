//! `rumord config import`, and the settings for Serf handlers.

use std::io::Write;
use std::process::Output;

use rumord::internals::daemon::settings::{Profile, check_text};
use support::tools::{clean, run};
use support::{Dir, binary};

fn import(files: &[&str]) -> (Output, String) {
    let dir = Dir::new();
    for (number, text) in files.iter().enumerate() {
        std::fs::write(dir.path(&format!("{number}.json")), text).unwrap();
    }
    let output = run(binary::path(), &["config", "import", &dir.path("")], "");
    let notes = String::from_utf8_lossy(&output.stderr).into_owned();
    (output, notes)
}

#[test]
fn files_are_merged_into_a_valid_configuration() {
    let (output, _) = import(&[
        r#"{"node_name": "old", "role": "web", "tags": {"role": "db", "dc": "a \"b\""},
            "bind": "192.0.2.1:7946", "start_join": ["seed:7946"], "profile": "wan",
            "event_handlers": ["user=./a.sh --mode='x'"], "reconnect_timeout": "1h30m"}"#,
        "\u{feff}{\r\n\"Node_Name\": \"n1\", \"bind\": \"\"}",
        r#"{"retry_join": ["seed:7946", "n2/[2001:db8::2]:5000"], "tags": {"rack": "7"},
            "event_handlers": ["user=./b.sh"], "log_level": "ERR"}"#,
    ]);
    let settings = check_text(&clean(&output)).unwrap();
    assert_eq!(settings.name.as_str(), "n1");
    assert_eq!(settings.bind().to_string(), "192.0.2.1:7480");
    assert_eq!(settings.join, ["seed:7480", "[2001:db8::2]:5000"]);
    assert_eq!(
        Vec::from_iter(settings.tags.values()),
        ["a \"b\"", "7", "web"]
    );
    assert_eq!(settings.targets().len(), 2);
    assert_eq!(
        (settings.profile, settings.log_level.as_str()),
        (Profile::Wan, "error")
    );
    assert_eq!(settings.protocol.dead_retention.as_secs(), 5400);
}

#[test]
fn dropped_options_are_listed_and_secrets_are_not_printed() {
    let (output, notes) = import(&[r#"{"encrypt_key": "SECRET", "rpc_auth": "SECRET",
        "discover": "web", "node_name": "a b", "tags": 3, "colour": "red",
        "interface": "eth1", "bind": "0.0.0.0:5000", "retry_join": ["seed"]}"#]);
    let text = clean(&output);
    for option in ["discover", "node_name", "tags", "colour"] {
        assert!(
            notes.contains(&format!("{option}: not converted")),
            "{notes}"
        );
    }
    assert!(!text.contains("SECRET") && !notes.contains("SECRET"));
    assert!(text.contains(r#"bind = "eth1:5000""#), "{text}");
    let settings = check_text(&text).unwrap();
    assert!(settings.key_file.is_some() && settings.http_security.tokens.is_some());
}

const CONSUL_HCL: &str = r#"
datacenter = "eu1"
bind_addr = "{{ GetInterfaceIP \"eth1\" }}"
retry_join = ["seed:8301", "192.0.2.2"]
encrypt = "SECRET"
server = true
node_meta { Rack = "7" }
ports { dns = 53 }
ports { grpc = 8502 }
acl { enabled = true tokens { agent = "SECRET" } }
service { name = "web" port = 80 token = "SECRET" connect { sidecar_service {} } }
service { name = "alias" port = 81 check { alias_service = "web" } }
service { name = "gateway" kind = "mesh-gateway" }
"#;

#[test]
fn a_consul_directory_is_converted_and_every_omission_is_listed() {
    let dir = Dir::new();
    dir.write("consul.hcl", CONSUL_HCL);
    dir.write(
        "db.json",
        r#"{"node_name": "n1", "service": {"name": "db", "port": 5432}}"#,
    );
    let output = binary::run(&["config", "import", &dir.path("")], &[]);
    let (text, notes) = (clean(&output), String::from_utf8_lossy(&output.stderr));
    let settings = check_text(&text).unwrap();
    assert_eq!(
        [
            &settings.cluster,
            settings.name.as_str(),
            &settings.tags["Rack"]
        ],
        ["eu1", "n1", "7"]
    );
    assert_eq!(settings.join, ["seed:7480", "192.0.2.2"]);
    for listener in [r#"http = "127.0.0.1:8500""#, r#"dns = "127.0.0.1:53""#] {
        assert!(text.contains(listener), "{text}");
    }
    assert!(settings.key_file.is_some() && settings.http_security.tokens.is_some());
    assert!(text.contains(r#"bind = "eth1""#), "{text}");
    assert_eq!(text.matches("[[service]]").count(), 2, "{text}");
    assert!(!text.contains("SECRET") && !notes.contains("SECRET"));
    for omitted in [
        "server:",
        "ports.grpc:",
        "acl.tokens:",
        "connect block of service web",
        "service alias: not converted",
        "service gateway",
    ] {
        assert!(notes.contains(omitted), "{omitted} in {notes}");
    }
    assert!(clean(&import(&[r#"{"datacenter": "eu1"}"#]).0).contains("from a Consul"));
}

#[test]
fn an_import_keeps_consuls_restrictions() {
    let (output, _) = import(&[
        "",
        r#"{"client_addr": "0.0.0.0",
        "addresses": {"http": "unix:///run/consul", "dns": "172.17.0.1 127.0.0.1"},
        "acl": {"enabled": true, "default_policy": "deny"},
        "dns_config": {"service_ttl": {"*": "10s", "web": "2s"}},
        "ports": {"serf_lan": 9301}, "retry_join": ["fd00::1"]}"#,
    ]);
    let text = clean(&output);
    for value in [
        "127.0.0.1:8500",
        "127.0.0.1:8600",
        "authenticated",
        "2s",
        "[fd00::1]:9301",
    ] {
        assert!(text.contains(&format!("{value:?}")), "{value} in {text}");
    }
}

#[test]
fn stray_consul_settings_do_not_change_a_serf_import() {
    let dir = Dir::new();
    dir.write(
        "serf.json",
        r#"{"encrypt_key": "SECRET", "data_dir": "/srv"}"#,
    );
    dir.write("other.hcl", "job {");
    let text = clean(&binary::run(&["config", "import", &dir.path("")], &[]));
    assert!(
        text.contains("from a Serf") && text.contains("key_file"),
        "{text}"
    );
}

#[test]
fn invalid_json_is_an_error_with_its_position() {
    let (output, error) = import(&["{\n\"role\": web}"]);
    assert_eq!((output.status.code(), output.stdout.len()), (Some(78), 0));
    assert!(
        error.contains("0.json") && error.contains("line 2"),
        "{error}"
    );
}

#[test]
fn a_tags_file_is_replaced_by_persistent_tags() {
    let (_, notes) = import(&[r#"{"tags_file": "/var/lib/serf/tags"}"#]);
    assert!(notes.contains("`rumord tags set --persist`"), "{notes}");
}

#[test]
fn a_file_is_toml_unless_its_extension_or_a_brace_says_otherwise() {
    let dir = Dir::new();
    let check = |name: &str, text: &str| {
        dir.write(name, text);
        binary::run(&["config", "check", &dir.path(name)], &[])
    };
    let comment = "without comments";
    let extension = "must be TOML or JSON unless it has the extension .hcl";
    for (name, text, place, problem) in [
        ("a.json", "// web\n{}", "line 1", comment),
        ("a.json", "\u{feff}\n/* web */ {}", "line 2", comment),
        ("a.json", "{\n\"service\": {} # web\n}", "line 2", comment),
        ("a.json", "[{}]", "a.json", "expected a JSON object"),
        ("a.json", "insecure = true", "a.json", "invalid JSON"),
        ("a.toml", "service {\n}", "a.toml:1", "invalid TOML"),
        ("a.conf", "{", "a.conf", "invalid JSON"),
        ("a.conf", "service {\n}", "a.conf:1", extension),
        ("a.yaml", "name: n1", "a.yaml:1", extension),
    ] {
        let output = check(name, text);
        let error = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(78), "{text}");
        assert!(error.contains(place) && error.contains(problem), "{error}");
    }
    clean(&check("a.conf", "# A comment\ninsecure = true"));
    for name in ["a.JSON", "a.hcl", "source", "tmp.Ab3dEf9hIj", "a.json.new"] {
        clean(&check(name, r#"{"service": {"name": "web"}}"#));
    }

    let settings = dir.write("a.toml", "insecure = true");
    let blank = dir.write("blank.json", "\n");
    clean(&binary::run(&["config", "check", &settings, &blank], &[]));
    assert!(import(&["// n1\n{}"]).1.contains(comment));
}

#[test]
fn settings_from_a_pipe_are_checked() {
    for (text, insecure, problem) in [
        ("name = 'n1'", "true", None),
        (r#"{"service": {"name": "web"}}"#, "false", None),
        ("name = 'n1'", "false", Some("needs a key")),
        ("nonsense = = 1", "true", Some("invalid TOML")),
        ("nonsense = 1", "false", Some("unknown key")),
    ] {
        let (reader, mut writer) = std::io::pipe().unwrap();
        writer.write_all(text.as_bytes()).unwrap();
        drop(writer);
        let output = binary::command()
            .args(["config", "check", "/dev/stdin"])
            .env("RUMORD_INSECURE", insecure)
            .stdin(reader)
            .output()
            .unwrap();

        let error = String::from_utf8_lossy(&output.stderr);
        assert_eq!(
            output.status.success(),
            problem.is_none(),
            "{text}: {error}"
        );
        assert!(error.contains(problem.unwrap_or_default()), "{error}");
    }
}

#[test]
fn invalid_handlers_are_rejected_with_a_remedy() {
    for (text, remedy) in [
        ("event_handlers = 'member-dead=./a'", "member-failed"),
        ("event_handlers = './a --mode=x'", "put *= before"),
        ("event_handlers = 'user='", "[FILTER=]COMMAND"),
        ("[[handler]]\nformat = 'xml'", "json or serf"),
        ("[[webhook]]\nkinds = 'query'", "use a [[handler]]"),
    ] {
        let error = check_text(text).expect_err(text).to_string();
        assert!(error.contains(remedy), "{error}");
    }
}

#[test]
fn a_dropped_wan_join_points_to_the_recipe_for_separate_clusters() {
    let (output, notes) = import(&[r#"{"datacenter": "dc1", "retry_join_wan": ["192.0.2.1"]}"#]);
    assert!(!clean(&output).contains("192.0.2.1"));
    let note = notes.lines().find(|it| it.contains("retry_join_wan"));
    assert!(note.unwrap().contains("docs/recipes/sites.md"), "{notes}");
}
