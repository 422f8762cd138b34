//! The data directory of an agent that is given none.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use rustix::process::Signal;
use support::event_log::user_events;
use support::tools::{clean, failed};
use support::{Agent, Dir, Run, Starting, all_alive, binary, users};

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

/// The names of the members that `agent` lists once it claims keys.
fn listed(agent: &Agent) -> String {
    agent.wait_for_status("/v1/ring/key", 200);
    let table = agent.json("/v1/members");
    let members = table["members"].as_array().unwrap().iter();
    Vec::from_iter(members.filter_map(|member| member["name"].as_str())).join(" ")
}

#[test]
fn an_experiment_on_loopback_does_not_return_to_the_last_one() {
    let home = Dir::new();
    let user = as_user(&home.path(""), &[]);
    let first = Agent::start("first", &[]);
    let second = Agent::start("second", &[]);

    let mut agent = start(&user, "n1", &["--join", &first.gossip]);
    all_alive([&first, &agent]);
    agent.signal(Signal::USR2);
    agent.wait_for_end();

    // Each run has another address, so only the saved members lead back.
    agent = start(&user, "n1", &[]);
    all_alive([&first, &agent]);
    agent.kill();

    agent = start(&user, "n1", &["--join", &second.gossip]);
    all_alive([&second, &agent]);
    assert_eq!(listed(&agent), "n1 second");
    agent.signal(Signal::INT);
    agent.wait_for_end();

    agent = start(&user, "n1", &["--service=web=80"]);
    assert_eq!(agent.get("/v1/ring/key?service=web").unwrap().status, 200);
    assert_eq!(listed(&agent), "n1");
    assert_eq!(listed(&first), "first n1");
}

#[test]
fn an_announced_restart_does_not_bring_back_an_earlier_experiment() {
    let home = Dir::new();
    let user = as_user(&home.path(""), &[]);
    let first = Agent::start("first", &[]);
    let mut agent = start(&user, "n1", &["--join", &first.gossip]);
    all_alive([&first, &agent]);
    agent.signal(Signal::INT);
    agent.wait_for_end();

    agent = start(&user, "n1", &["--join", support::NOBODY]);
    agent.signal(Signal::USR2);
    agent.wait_for_end();
    assert_eq!(listed(&start(&user, "n1", &[])), "n1");
}

#[test]
#[ignore = "needs root"]
fn as_root_nothing_is_created_in_the_home_of_another_user() {
    let [home, own_home, files] = [(); 3].map(|()| Dir::new());
    std::os::unix::fs::chown(&home, Some(1234), None).unwrap();
    let passwd = files.write("passwd", &format!("root:x:0:0::{}:", own_home.path("")));
    let script = r#"mount --bind "$0" /etc/passwd && exec "$@""#;
    let root = as_user(
        &home.path(""),
        &["unshare", "-m", "sh", "-c", script, &passwd],
    );

    start(&root, "n1", &[]);
    assert!(has_database(&own_home, ".local/state/rumord/default/n1"));
    assert!(is_empty(&home));

    let existing = ".local/state/rumord/default/n2";
    fs::create_dir_all(home.path(existing)).unwrap();
    start(&root, "n2", &[]);
    assert!(has_database(&home, existing));
}

#[test]
#[ignore = "needs root"]
fn as_root_a_user_keeps_its_data_in_a_home_that_belongs_to_root() {
    let (home, program) = users::shared_program();
    fs::set_permissions(&home, fs::Permissions::from_mode(0o777)).unwrap();
    let words = [
        as_user(&home.path(""), &[]),
        users::as_user(1234),
        vec![program],
    ]
    .concat();
    Starting::spawn_program(&Vec::from_iter(words.iter().map(String::as_str)), "n1", &[]).ready();
    assert!(has_database(&home, ".local/state/rumord/default/n1"));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_home_without_shared_mappings_is_named_as_the_cause() {
    let home = support::disk::faulty();
    let preload = format!("LD_PRELOAD={}", home.path("fsync.so"));
    let user = as_user(&home.path(""), &[&preload, "FAIL_SHARED_MAPPINGS=1"]);
    let agent = ["agent", "--name=n1", "--bind=127.0.0.1:0", "--http=off"];

    // The second start finds a database.
    for _ in 0..2 {
        let error = failed(&run(&user, &agent), 78);
        assert!(error.contains("no shared memory mappings"), "{error}");
        assert!(error.contains("local disk"), "{error}");
        start(&as_user(&home.path(""), &[]), "n1", &[]);
    }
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
