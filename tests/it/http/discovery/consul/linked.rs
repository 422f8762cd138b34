//! After `config import --link`, an agent follows the edits in Consul's directory.

use std::fs;

use serde_json::{Value, json};
use support::problems::{await_absence, await_problem, has_problem, problems};
use support::tools::{clean, failed, require};
use support::{Agent, Dir, binary, poll, unstartable};

use super::clients::run_at;
use super::comparison::{Pair, compare};
use super::{get, put};

const WEB: &str = r#"service { name = "web" port = 80 }"#;
const WEB_CHECK: &str = r#"check { name = "beat" service_id = "Web" ttl = "1h" }"#;

/// Consul's directory, and a directory for the imported settings.
struct Host {
    consul: Dir,
    own: Dir,
}

impl Host {
    fn new() -> Self {
        Host {
            consul: Dir::new(),
            own: Dir::new(),
        }
    }

    /// Imports the directory and starts an agent. Also returns the import's warnings.
    fn start(&self, flags: &[&str]) -> (Agent, String) {
        let path = self.consul.path("");
        let output = binary::run(&[&["config", "import", &path], flags].concat(), &[]);
        let decided = clean(&output).replace("undecided.", "# ");
        let file = self.own.write("rumord.toml", &decided);
        let agent = Agent::start("n1", &["--config", &file, "--dns", "off"]);
        (agent, String::from_utf8_lossy(&output.stderr).into())
    }

    /// Defines a service check and a node check that both leave a mark.
    fn add_scripts(&self) {
        let check =
            json!({"name": "mark", "args": ["touch", self.own.path("ran")], "interval": "1s"});
        let file = json!({"service": {"name": "job", "check": check}, "check": check});
        self.consul.write("job.json", &file.to_string());
    }

    fn has_run_a_script(&self) -> bool {
        fs::exists(self.own.path("ran")).unwrap()
    }
}

#[test]
#[ignore = "needs consul"]
fn edits_and_reloads_have_the_same_effect_as_in_consul() {
    let program = require("consul");
    let dir = Dir::new();
    dir.write("agent.json", r#"{"disable_update_check": true}"#);
    dir.write("web.hcl", WEB);
    let pair = Pair::start_linked(&program, &dir);

    let db = r#"{"service": {"name": "db", "port": 5432, "check": {"ttl": "1h"}}}"#;
    for (name, text) in [
        ("db.json", Some(db)),
        ("web.hcl", Some(&WEB.replace("80", "81"))),
        (
            "z-override.json",
            Some(r#"{"service": {"name": "web", "port": 82}}"#),
        ),
        (".hidden.hcl", Some(r#"service { name = "cache" }"#)),
        ("db.json", Some(&db.replace("5432", "5433"))),
        ("web.hcl.bak", Some("{")),
        ("z-override.json", None),
        (".hidden.hcl", Some("")),
        ("db.json", None),
        ("web.hcl", None),
    ] {
        match text {
            Some(text) => drop(dir.write(name, text)),
            None => fs::remove_file(dir.path(name)).unwrap(),
        }
        for server in &pair.servers {
            clean(&run_at(&program, &server.http, ["reload"]));
        }
        compare("200 GET agent/services", &pair.servers);
        compare("200 GET agent/checks", &pair.servers);
    }
}

#[test]
fn a_plain_import_copies_and_says_that_edits_are_ignored() {
    let host = Host::new();
    let file = host.consul.write("web.hcl", WEB);
    let (agent, notes) = host.start(&[]);
    assert!(
        notes.contains("later edits") && notes.contains("--link"),
        "{notes}"
    );

    let both = [
        "--config",
        &host.own.path("rumord.toml"),
        "--consul-config",
        &file,
    ];
    assert!(unstartable(&both).contains("also in rumord's own settings"));

    fs::remove_file(file).unwrap();
    clean(&agent.command(&["reload"]));
    assert_eq!(get(&agent, "agent/service/web")["Port"], 80);
}

#[test]
fn only_an_empty_directory_removes_the_services() {
    let host = Host::new();
    host.consul.write("web.hcl", WEB);
    let (agent, _) = host.start(&["--link"]);
    let assert_refused = |cause: &str| {
        assert!(failed(&agent.command(&["reload"]), 1).contains(cause));
        assert_eq!(get(&agent, "agent/service/web")["Port"], 80);
    };

    host.consul.write("web.hcl", &WEB.replace("port", "prot"));
    assert_refused("prot");
    host.consul
        .write("web.hcl", &WEB.replace("service", "servce"));
    assert_refused("servce");
    host.consul.write("web.hcl", "service {");
    assert_refused("invalid HCL");
    assert!(unstartable(&["--config", &host.own.path("rumord.toml")]).contains("web.hcl"));
    fs::remove_dir_all(host.consul.path("")).unwrap();
    assert_refused("cannot be read");

    fs::create_dir(host.consul.path("")).unwrap();
    clean(&agent.command(&["reload"]));
    assert_eq!(get(&agent, "agent/services"), json!({}));
}

#[test]
fn a_reload_warns_of_the_edits_that_it_ignores() {
    let host = Host::new();
    let (agent, _) = host.start(&["--link"]);
    host.consul.write("agent.hcl", r#"encrypt = "SECRET""#);
    host.consul.write(
        "web.hcl",
        r#"service { name = "web" connect { sidecar_service {} } }"#,
    );

    // The warning lasts as long as the difference.
    clean(&agent.command(&["reload"]));
    let output = agent.command(&["reload"]);
    let said = clean(&output) + &String::from_utf8_lossy(&output.stderr);
    assert!(
        said.contains("change of encrypt") && said.contains("connect block"),
        "{said}"
    );
    assert!(!said.contains("SECRET"));
    assert_eq!(get(&agent, "agent/service/web")["Service"], "web");
}

#[test]
fn an_edit_of_a_converted_option_is_a_problem_until_it_is_undone() {
    let host = Host::new();
    let original = r#"node_meta { rack = "a" }"#;
    host.consul.write("agent.hcl", original);
    drop(host.start(&["--link"]));

    let edited =
        r#"node_meta { rack = "b" } http_config { allow_write_http_from = ["127.0.0.0/8"] }"#;
    host.consul.write("agent.hcl", edited);
    let agent = Agent::start(
        "n1",
        &["--config", &host.own.path("rumord.toml"), "--dns", "off"],
    );
    let problem = await_problem(&agent, "import-outdated", "import").to_string();
    assert!(
        problem.contains("allow_write_http_from") && problem.contains("node_meta.rack"),
        "{problem}"
    );

    let ignored = "ui_config { enabled = true } enable_local_script_checks = true retry_join = []";
    host.consul.write("ignored.hcl", ignored);
    host.consul.write("web.hcl", WEB);
    host.consul.write("agent.hcl", original);
    await_absence(&[agent], "import-outdated");
}

#[test]
fn a_new_restriction_is_a_problem_until_it_is_decided() {
    for (option, restriction) in [
        (
            "block_endpoints",
            r#"http_config { block_endpoints = ["/v1/agent"] }"#,
        ),
        (
            "serf_lan_allowed_cidrs",
            r#"serf_lan_allowed_cidrs = ["10.0.0.0/8"]"#,
        ),
    ] {
        let host = Host::new();
        host.consul.write("agent.hcl", r#"datacenter = "east""#);
        let (agent, _) = host.start(&["--link"]);
        host.consul.write("restriction.hcl", restriction);
        let problem = await_problem(&agent, "import-outdated", "import").to_string();
        assert!(problem.contains(option), "{problem}");
        drop(agent);

        let (agent, notes) = host.start(&["--link"]);
        assert!(notes.contains("until you decide"), "{notes}");
        assert!(!has_problem(&agent, "import-outdated"));
    }
}

#[test]
fn a_port_may_be_a_float() {
    let host = Host::new();
    host.consul.write(
        "web.json",
        r#"{"service": {"name": "web", "port": 8080.0}}"#,
    );
    host.consul
        .write("db.hcl", r#"service { name = "db" port = 5432.0 }"#);
    let (agent, _) = host.start(&["--link"]);

    assert_eq!(get(&agent, "agent/service/web")["Port"], 8080);
    assert_eq!(get(&agent, "agent/service/db")["Port"], 5432);
}

#[test]
fn deleting_consuls_options_after_the_switch_is_no_problem() {
    let host = Host::new();
    host.consul.write("web.hcl", WEB);
    host.consul.write("agent.hcl", r#"datacenter = "east""#);
    let (agent, _) = host.start(&["--link"]);
    host.consul.write("agent.hcl", r#"datacenter = "west""#);
    await_problem(&agent, "import-outdated", "import");

    fs::remove_file(host.consul.path("agent.hcl")).unwrap();
    await_absence(&[agent], "import-outdated");
}

#[test]
fn only_an_import_with_hashes_notices_a_first_option() {
    let host = Host::new();
    let (agent, _) = host.start(&["--link"]);
    host.consul.write("agent.hcl", r#"datacenter = "east""#);
    await_problem(&agent, "import-outdated", "import");

    let earlier = format!("consul_config = [{:?}]", host.consul.path(""));
    let file = host.own.write("rumord.toml", &earlier);
    assert!(!has_problem(
        &Agent::start("n2", &["--config", &file]),
        "import-outdated"
    ));

    // The first agent still runs with the imported settings.
    assert!(has_problem(&agent, "import-outdated"));
}

#[test]
fn forbidden_scripts_never_run_and_their_instance_is_not_offered() {
    let host = Host::new();
    host.consul
        .write("agent.hcl", "enable_script_checks = false");
    host.add_scripts();
    let (agent, notes) = host.start(&["--link"]);

    assert!(notes.contains("until you decide"), "{notes}");
    assert_eq!(get(&agent, "agent/service/job")["Service"], "job");
    assert_eq!(get(&agent, "health/service/job?passing"), json!([]));
    let checks = get(&agent, "agent/checks");
    assert!(
        checks["mark"].is_null() && checks["service:job"].is_null(),
        "{checks}"
    );
    assert!(!host.has_run_a_script());
}

#[test]
fn the_first_script_needs_the_permission_of_the_files() {
    let host = Host::new();
    let (agent, _) = host.start(&["--link"]);
    host.add_scripts();
    assert!(failed(&agent.command(&["reload"]), 1).contains("enable_local_script_checks"));
    assert!(!host.has_run_a_script());

    host.consul
        .write("agent.hcl", "enable_local_script_checks = true");
    clean(&agent.command(&["reload"]));
    poll("a run", || host.has_run_a_script().then_some(()));
}

#[test]
fn scripts_that_a_flag_allowed_keep_running() {
    let host = Host::new();
    host.add_scripts();
    let (_agent, notes) = host.start(&["--link"]);
    assert!(notes.contains("consul_script_checks"), "{notes}");
    poll("a run", || host.has_run_a_script().then_some(()));
}

#[test]
fn a_check_runs_whenever_a_client_has_registered_its_instance() {
    for flag in ["--consul-config", "--config"] {
        let host = Host::new();
        host.consul.write("beat.hcl", WEB_CHECK);
        let flags = [
            flag,
            &host.consul.path(""),
            "--data-dir",
            &host.own.path("data"),
        ];
        let web = json!({"Name": "web", "ID": "WEB"});
        let status = |agent: &Agent| get(agent, "agent/checks")["beat"]["Status"].clone();
        let is_skipped = |agent: &Agent| {
            problems(agent)
                .iter()
                .any(|problem| problem["kind"] == "definition-skipped")
        };

        let agent = Agent::start("n1", &flags);
        poll("the problem", || is_skipped(&agent).then_some(()));
        clean(&agent.command(&["reload"]));
        put(&agent, "service/register", &web);
        put(&agent, "check/pass/beat", &Value::Null);
        put(
            &agent,
            "service/register?replace-existing-checks=true",
            &web,
        );
        poll("the problem's end", || (!is_skipped(&agent)).then_some(()));
        drop(agent);

        let agent = Agent::start("n1", &flags);
        assert_eq!(status(&agent), "passing");
        assert_eq!(
            get(&agent, "health/service/web?passing")[0]["Service"]["ID"],
            "WEB"
        );
        assert!(!is_skipped(&agent));

        put(&agent, "service/deregister/WEB", &Value::Null);
        assert_eq!(status(&agent), Value::Null);
        put(&agent, "service/register", &web);
        assert_eq!(status(&agent), "critical");
    }
}

#[test]
fn a_reload_refuses_a_check_whose_instance_would_not_exist() {
    let host = Host::new();
    let (agent, _) = host.start(&["--link"]);
    let reload = |name, text| {
        host.consul.write(name, text);
        agent.command(&["reload"])
    };
    let has_check = || get(&agent, "agent/checks")["beat"].is_object();

    assert!(failed(&reload("beat.hcl", WEB_CHECK), 1).contains("beat.hcl"));
    put(&agent, "service/register", &json!({"Name": "web"}));
    assert!(!has_check());
    clean(&reload("beat.hcl", WEB_CHECK));
    assert!(has_check());

    clean(&reload("web.hcl", WEB));
    assert!(failed(&reload("web.hcl", ""), 1).contains("nothing was changed"));
    assert!(has_check());
}

#[test]
fn a_plain_import_names_the_checks_that_need_a_link() {
    let host = Host::new();
    host.consul.write("beat.hcl", WEB_CHECK);
    let (_agent, notes) = host.start(&[]);
    assert!(
        notes.contains(r#"the checks of "web": not converted"#),
        "{notes}"
    );
}

#[test]
fn a_client_that_takes_the_id_of_a_waiting_check_leaves_no_instance_unchecked() {
    let host = Host::new();
    host.consul.write("beat.hcl", WEB_CHECK);
    let flags = [
        "--consul-config",
        &host.consul.path(""),
        "--data-dir",
        &host.own.path("data"),
    ];
    let assert_checked = |agent: Agent| {
        assert_eq!(get(&agent, "agent/checks")["beat"]["ServiceID"], "db");
        assert_eq!(get(&agent, "services?passing")["instances"], json!([]));
    };

    let agent = Agent::start("n1", &flags);
    let db = json!({"Name": "db", "Check": {"CheckID": "beat", "TTL": "1h"}});
    put(&agent, "service/register", &db);
    put(&agent, "service/register", &json!({"Name": "web"}));

    assert_checked(agent);
    assert_checked(Agent::start("n1", &flags));
}
