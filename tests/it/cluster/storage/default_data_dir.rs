//! The data directory of an agent that is given none.

use std::fs;
use std::path::Path;

use support::event_log::user_events;
use support::tools::{clean, failed};
use support::{Agent, Dir, Run, Starting, binary};

/// A command prefix for a user with `home` and further `variables`, without the fixtures' default.
fn as_user(home: &str, variables: &[&str]) -> Vec<String> {
    let home = format!("HOME={home}");
    let unset = ["env", "-u", binary::IN_MEMORY.0, "-u", "XDG_STATE_HOME"];
    let words = [&unset[..], &[&home], variables].concat();
    words.into_iter().map(String::from).collect()
}

fn start(user: &[String], name: &str, flags: &[&str]) -> Agent {
    let wrapper = Vec::from_iter(user.iter().map(String::as_str));
    Starting::spawn_by(&wrapper, name, flags).ready()
}

fn run(user: &[String], arguments: &[&str]) -> std::process::Output {
    let mut command = binary::isolated(&user[0]);
    command.args(&user[1..]).arg(binary::path());
    command.args(arguments).run()
}

fn has_database(dir: &Dir, path: &str) -> bool {
    Path::new(&dir.path(path)).join("rumord.db").is_file()
}

fn is_empty(dir: &Dir) -> bool {
    fs::read_dir(dir).unwrap().next().is_none()
}

#[test]
fn a_restart_keeps_a_registration_a_drain_and_an_event() {
    let home = Dir::new();
    let user = as_user(&home.path(""), &[]);
    let flags = ["--service", "db=5432"];
    let mut agent = start(&user, "n1", &flags);
    let registration = r#"{"Name": "web", "Port": 8080}"#;
    let registered = agent.put("/v1/agent/service/register", registration);
    assert_eq!(registered.unwrap().status, 200);
    clean(&agent.command_line("service disable db"));
    clean(&agent.command_line("event deploy v1"));
    agent.kill();

    let agent = start(&user, "n1", &flags);
    assert!(has_database(&home, ".local/state/rumord/default/n1"));
    let offered = |service: &str| {
        let path = format!("/v1/health/service/{service}?passing");
        let instances = agent.wait_for_status(&path, 200).json();
        instances.as_array().unwrap().len()
    };
    assert_eq!([offered("web"), offered("db")], [1, 0]);
    assert_eq!(user_events(&agent).len(), 1);
}

#[test]
fn every_name_gets_a_directory_of_its_own_which_the_log_names() {
    let home = Dir::new();
    let state = Dir::new();
    let variable = format!("XDG_STATE_HOME={}", state.path(""));
    for (cluster, name, expected) in [
        ("Shop", "Web-1", "rumord/Shop/web-1"),
        ("..", "..", "rumord/%2E%2E/%2E%2E"),
        (".", ".", "rumord/%2E/%2E"),
    ] {
        let log = state.path("log");
        let script = format!("exec \"$@\" 2>{log}");
        let user = as_user(&home.path(""), &[&variable, "sh", "-c", &script, "sh"]);
        let _agent = start(&user, name, &["--cluster", cluster, "--log-level", "info"]);

        assert!(has_database(&state, expected), "{expected}");
        support::poll("the directory in the log", || {
            let text = fs::read_to_string(&log).unwrap();
            text.contains(&state.path(expected)).then_some(())
        });
    }
    assert!(is_empty(&home));
}

#[test]
fn off_and_a_check_of_the_settings_write_nothing() {
    let home = Dir::new();
    let files = Dir::new();
    let user = as_user(&home.path(""), &[]);
    let with_default = |dir: &str| {
        let variable = format!("RUMORD_DEFAULT_DATA_DIR={dir}");
        as_user(&home.path(""), &[&variable])
    };

    let config = files.write("off.toml", "data_dir = 'off'\nlog_level = 'error'");
    for agent in [
        start(&user, "n1", &["--data-dir", "off"]),
        start(&with_default("off"), "n1", &[]),
        start(
            &with_default(&home.path("data")),
            "n1",
            &["--config", &config],
        ),
    ] {
        let refusal = failed(&agent.command_line("tags set a=b --persist"), 1);
        assert!(refusal.contains("no data directory"), "{refusal}");
    }

    let config = files.write(
        "named.toml",
        "name = 'n1'\ncluster = 'shop'\nbind = '127.0.0.1:0'",
    );
    clean(&run(&user, &["config", "check", &config]));
    assert!(is_empty(&home));
}

#[test]
fn without_a_usable_home_the_error_names_both_choices() {
    let dir = Dir::new();
    let missing = as_user(&dir.path("missing"), &["XDG_STATE_HOME=relative"]);
    dir.write(".local", "a file");
    let unwritable = as_user(&dir.path(""), &[]);

    for user in [missing, unwritable] {
        let agent = ["agent", "--bind", "127.0.0.1:0", "--http", "off"];
        let error = failed(&run(&user, &[&agent[..], &["--name", "n1"]].concat()), 78);
        assert!(
            error.contains("--data-dir DIR, or --data-dir off"),
            "{error}"
        );

        start(&user, "n1", &["--data-dir", "off"]);
        start(&user, "n1", &["--data-dir", &dir.path("data")]);
    }
    assert!(!Path::new(&dir.path("missing")).exists());
}

#[test]
#[ignore = "needs namespaces"]
fn on_a_full_disk_the_error_names_both_choices() {
    let home = Dir::new();
    let script = r#"mount -t tmpfs -o size=4k none "$HOME" && exec "$@""#;
    let user = as_user(
        &home.path(""),
        &["unshare", "-rm", "sh", "-c", script, "sh"],
    );

    let agent = ["agent", "--name=n1", "--bind=127.0.0.1:0", "--http=off"];
    let error = failed(&run(&user, &agent), 78);
    assert!(error.contains("disk is full"), "{error}");
    assert!(
        error.contains("--data-dir DIR, or --data-dir off"),
        "{error}"
    );
}
