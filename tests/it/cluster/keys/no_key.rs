//! The rule that gossip beyond loopback needs a key, and the variable `RUMORD_KEY`.

use std::fs;
use std::process::Output;

use support::tools::{clean, failed};
use support::{
    Agent, Dir, Process, Starting, all_alive, binary, key_file, keygen, own_address, poll,
};

/// Nothing listens on this address, so an agent that accepts its settings fails to bind it.
const FOREIGN: &str = "192.0.2.1:7480";

fn start_beyond_loopback(flags: &[&str], variables: &[(&str, &str)]) -> Output {
    let common = ["agent", "--name", "n1", "--http", "off", "--bind", FOREIGN];
    binary::run(&[&common, flags].concat(), variables)
}

fn stderr(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

fn with_key_variable(name: &str, keys: &str, flags: &[&str]) -> Agent {
    Starting::spawn_by(&["env", &format!("RUMORD_KEY={keys}")], name, flags).ready()
}

#[test]
fn a_bare_agent_explains_its_choices_and_changes_nothing() {
    let dir = Dir::new();
    let output = binary::run(&["agent"], &[("RUMORD_DATA_DIR", &dir.path("data"))]);
    let message = stderr(&output);

    assert_eq!(output.status.code(), Some(78), "{message}");
    for command in [
        "rumord keygen",
        "--key-file",
        "rumord dev",
        "rumord agent --insecure",
    ] {
        assert!(message.contains(command), "{message}");
    }
    assert!(message.lines().count() < 10, "{message}");
    assert!(!fs::exists(dir.path("data")).unwrap());
}

#[test]
fn a_key_or_insecure_admits_an_address_beyond_loopback() {
    let dir = Dir::new();
    let key = keygen();
    let file = key_file(&dir, "keys", &[&key]);
    let data = dir.path("data");
    let mut rotated = Agent::start("n1", &["--key-file", &file, "--data-dir", &data]);
    clean(&rotated.command(&["keys", "install", &keygen()]));
    rotated.kill();

    for output in [
        start_beyond_loopback(&["--key-file", &file], &[]),
        start_beyond_loopback(&["--insecure"], &[]),
        start_beyond_loopback(&["--data-dir", &data], &[]),
        start_beyond_loopback(&[], &[("RUMORD_KEY", &key)]),
        start_beyond_loopback(&[], &[("RUMORD_INSECURE", "true")]),
    ] {
        assert!(stderr(&output).contains("cannot listen on"), "{output:?}");
    }
    for output in [
        start_beyond_loopback(&[], &[("RUMORD_KEY", "")]),
        start_beyond_loopback(&["--sealing", "accept"], &[]),
        start_beyond_loopback(&["--insecure=off"], &[("RUMORD_INSECURE", "true")]),
    ] {
        assert!(stderr(&output).contains("needs a key"), "{output:?}");
    }
}

#[test]
fn insecure_has_no_effect_together_with_a_key() {
    let agent = with_key_variable("n1", &keygen(), &["--insecure"]);
    let stranger = Agent::start("n2", &["--insecure", "--join", &agent.gossip]);

    poll("the rejection", || {
        let strangers = agent.json("/v1/self")["sealing"]["strangers"].to_string();
        strangers.contains(&stranger.gossip).then_some(())
    });
    assert_eq!(agent.json("/v1/members")["counts"]["alive"], 1);
}

#[test]
fn the_variable_overrides_the_configuration_and_yields_to_the_flag() {
    let dir = Dir::new();
    let [key, other] = [keygen(), keygen()];
    let right = key_file(&dir, "right", &[&key]);
    let wrong = key_file(&dir, "wrong", &[&other]);
    let config = dir.write(
        "rumord.toml",
        &format!("key_file = '{wrong}'\nlog_level = 'error'"),
    );

    let n1 = with_key_variable("n1", &format!("{key}, {other}\n"), &["--config", &config]);
    let n2 = with_key_variable(
        "n2",
        &keygen(),
        &["--key-file", &right, "--join", &n1.gossip],
    );
    assert_eq!(n1.json("/v1/keys")["keys"].as_array().unwrap().len(), 2);
    all_alive(&[n1, n2]);

    let both = start_beyond_loopback(&[], &[("RUMORD_KEY", &key), ("RUMORD_KEY_FILE", &right)]);
    assert!(failed(&both, 78).contains("RUMORD_KEY is set too"));
    let short = start_beyond_loopback(&["--log-level", "error"], &[("RUMORD_KEY", &key[..40])]);
    let message = failed(&short, 78);
    assert!(
        message.contains("RUMORD_KEY") && !message.contains(&key[..20]),
        "{message}"
    );
}

#[test]
fn no_child_inherits_the_key_but_a_restart_keeps_it() {
    let dir = Dir::new();
    let dump = |name| format!("env > {0}.new && mv {0}.new {0}", dir.path(name));
    let settings = format!(
        "log_level = 'error'\njoin_command = '{}'\n\
         [[handler]]\nname = 'dump'\nkinds = 'user'\ncommand = ['sh', '-c', '{}']\n\
         [[service]]\nname = 'web'\nport = 80\nchecks = [{{ command = ['sh', '-c', '{}'], interval = '1s' }}]",
        dump("join"),
        dump("handler"),
        dump("check"),
    );
    let key = keygen();
    let config = dir.write("rumord.toml", &settings);
    let seed = with_key_variable("n2", &key, &[]);
    let http = format!("{}:7481", own_address().ip());
    let flags = [
        "--http",
        &http,
        "--config",
        &config,
        "--join",
        &seed.gossip,
        "--data-dir",
        &dir.path("data"),
    ];
    let agent = with_key_variable("n1", &key, &flags);

    agent.wait_for_status("/readyz", 200);
    clean(&agent.command(&["event", "deploy"]));
    for child in ["join", "handler", "check"] {
        let environment = poll(child, || fs::read_to_string(dir.path(child)).ok());
        assert!(
            environment.contains("PATH=") && !environment.contains(&key),
            "{child}"
        );
    }

    let primary = agent.json("/v1/keys")["primary"].take();
    clean(&agent.command(&["restart"]));
    let keys = clean(&agent.command(&["keys", "list"]));
    assert!(keys.contains(primary.as_str().unwrap()), "{keys}");
}

#[test]
fn a_restart_into_settings_that_need_a_key_is_refused() {
    let dir = Dir::new();
    let own = own_address();
    let configure =
        |bind: &str| dir.write("rumord.toml", &format!("bind = '{bind}'\nhttp = '{own}'"));
    let config = configure(&own.to_string());
    let mut command = binary::command();
    command.args(["agent", "--name", "n1", "--config", &config]);
    let _agent = Process::spawn_logged("n1", command.args(["--data-dir", &dir.path("data")]));
    let run = |name| binary::run(&[name, "--config", &config], &[]);
    poll("the agent", || run("info").status.success().then_some(()));

    configure(FOREIGN);
    assert!(failed(&run("restart"), 1).contains("needs a key"));
    clean(&run("info"));
}

#[test]
#[cfg(feature = "locks")]
#[ignore = "needs namespaces"]
fn a_voter_beyond_loopback_restarts_with_the_key_in_its_environment() {
    support::namespace::isolate(|| {
        let dir = Dir::new();
        let line = format!(
            "--voter --bind :7480 --http 127.0.0.1:7481 --data-dir {}",
            dir.path("data")
        );
        let agent = with_key_variable("n1", &keygen(), &Vec::from_iter(line.split(' ')));
        assert!(agent.command(&["restart"]).status.success());
    });
}

#[test]
fn config_check_requires_a_key_of_whole_settings_but_not_of_fragments() {
    let dir = Dir::new();
    let check = |text: &str, variables: &[(&str, &str)]| {
        binary::run(
            &["config", "check", &dir.write("rumord.toml", text)],
            variables,
        )
    };

    for text in [
        "",
        "join = ['n1']",
        "bind = 'eth0'",
        "name = 'n1'\nservices = { web = 80 }",
    ] {
        assert!(
            failed(&check(text, &[]), 78).contains("needs a key"),
            "{text}"
        );
        clean(&check(text, &[("RUMORD_KEY", &keygen())]));
        clean(&check(text, &[("RUMORD_INSECURE", "true")]));
        assert!(failed(&check(text, &[("RUMORD_KEY", "garbage")]), 78).contains("RUMORD_KEY"));
    }
    for text in [
        "insecure = true",
        "bind = '127.0.0.1'",
        "bind = 'localhost'",
        "[[service]]\nname = 'web'\nport = 80",
        "tags = { zone = 'a' }",
    ] {
        clean(&check(text, &[]));
    }
}

#[test]
fn an_import_is_insecure_only_if_the_original_was() {
    for (original, is_insecure) in [
        (
            r#"{"node_name": "n1", "start_join": ["10.0.0.1"], "role": "web"}"#,
            true,
        ),
        (r#"{"datacenter": "dc1", "retry_join": ["10.0.0.1"]}"#, true),
        (r#"{"node_name": "n1", "encrypt_key": "x"}"#, false),
        (r#"{"datacenter": "dc1", "encrypt": "x"}"#, false),
        (
            r#"{"datacenter": "dc1", "serf_lan_allowed_cidrs": ["10.0.0.0/8"]}"#,
            false,
        ),
        (r#"{"datacenter": "dc1", "bind_addr": "127.0.0.1"}"#, false),
    ] {
        let dir = Dir::new();
        let output = binary::run(
            &["config", "import", &dir.write("agent.json", original)],
            &[],
        );
        let result = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.success(), "{output:?}");
        assert_eq!(
            result.contains("insecure = true"),
            is_insecure,
            "{original}: {result}"
        );
        assert_eq!(
            stderr(&output).contains("any host can join"),
            is_insecure,
            "{original}"
        );
    }
}
