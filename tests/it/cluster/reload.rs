//! Configuration reload on SIGHUP and with `rumord reload`.

use std::fs;
use std::io::Write;

use rustix::process::Signal;
use serde_json::Value;
use support::tools::clean;
use support::{Agent, Dir, Starting, binary, count, keygen, poll, write_keys};

/// An agent with a settings file and a log.
struct Configured {
    agent: Agent,
    settings: String,
    log: String,
}

impl Configured {
    fn start(dir: &Dir, name: &str, text: &str) -> Self {
        let settings = dir.path(&format!("{name}.toml"));
        let log = dir.path(&format!("{name}.log"));
        fs::write(&settings, text).unwrap();
        let redirect = format!("exec \"$@\" 2>{log}");
        let wrapper = ["sh", "-c", &redirect, "sh"];
        let agent = Starting::spawn_by(&wrapper, name, &["--config", &settings]).ready();
        Configured {
            agent,
            settings,
            log,
        }
    }

    /// Replaces the configuration file and sends SIGHUP.
    fn reload(&self, text: &str) {
        fs::write(&self.settings, text).unwrap();
        self.agent.signal(Signal::HUP);
    }

    /// Runs a command, and returns its exit code and all its output.
    fn run(&self, arguments: &[&str]) -> (i32, String) {
        let output = self.agent.command(arguments);
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        (output.status.code().unwrap(), text)
    }

    fn log(&self) -> String {
        fs::read_to_string(&self.log).unwrap()
    }

    fn wait_for_log(&self, wanted: &str) {
        poll(wanted, || self.log().contains(wanted).then_some(()));
    }

    fn own(&self) -> Value {
        self.agent.json("/v1/self")
    }

    /// Waits until the field `key` of the node itself is `wanted`.
    fn wait_for(&self, key: &str, wanted: &Value) {
        poll(&format!("{key} = {wanted}"), || {
            let own = self.own();
            (own.pointer(key) == Some(wanted)).then_some(())
        });
    }
}

fn json(text: &str) -> Value {
    serde_json::from_str(text).unwrap()
}

#[test]
fn tags_and_services_reload_without_losing_api_changes() {
    let dir = Dir::new();
    let old = "tags = [\"zone=a\", \"old=1\"]\nservices = [\"web=80\", \"ssh=22\"]\n";
    let node = Configured::start(&dir, "n1", old);
    let set = node.agent.command(&["tags", "set", "client=1"]);
    assert!(set.status.success());
    let added = node
        .agent
        .command(&["service", "add", "extra", "--port", "9"]);
    assert!(added.status.success());
    node.reload("tags = [\"zone=b\"]\nservices = [\"web=8080\"]\nbind = \"127.0.0.1:1\"\n");
    node.wait_for("/tags", &json(r#"{"client": "1", "zone": "b"}"#));
    let services = r#"[{"name": "extra", "port": 9, "tags": {}},
                       {"name": "web", "port": 8080, "tags": {}}]"#;
    node.wait_for("/services", &json(services));
}

/// Flags still override the file, and the warning repeats on every reload.
#[test]
fn settings_that_need_a_restart_are_logged() {
    let dir = Dir::new();
    let node = Configured::start(&dir, "n1", "leave_timeout = \"5s\"\n");
    let changed = "leave_timeout = \"6s\"\ncluster = \"other\"\nprobe_period = \"2s\"\n\
                   name = \"not-this\"\n";
    node.reload(changed);
    let named = "cluster leave_timeout probe_period";
    node.wait_for_log("need a restart");
    node.wait_for_log(named);
    node.reload(changed);
    let twice = || (node.log().matches(named).count() == 2).then_some(());
    poll("the second warning", twice);
    assert_eq!(node.own()["cluster"], "default");
    node.reload("log_level = \"info\"\n");
    let read = "reloaded the configuration";
    poll("the third reload", || {
        (node.log().matches(read).count() == 3).then_some(())
    });
    assert_eq!(node.log().matches("need a restart").count(), 2);
}

#[test]
fn invalid_file_is_logged_and_changes_nothing() {
    let dir = Dir::new();
    let node = Configured::start(&dir, "n1", "tags = [\"zone=a\"]\n");
    for (text, problem) in [
        ("tags = [\"zone=b\"]\njoim = [\"x\"]\n", "n1.toml:2: "),
        ("tags = [\"zone=b\"]\nlog_level = \"loud\"\n", "n1.toml:2: "),
        ("tags = \"", "n1.toml:1: "),
        ("", "is empty"),
    ] {
        let before = node.log().matches("nothing was changed").count();
        node.reload(text);
        poll("a refusal", || {
            (node.log().matches("nothing was changed").count() > before).then_some(())
        });
        assert!(node.log().contains(problem), "{problem} in {}", node.log());
        assert_eq!(node.own()["tags"], json(r#"{"zone": "a"}"#));
    }
    fs::remove_file(&node.settings).unwrap();
    node.agent.signal(Signal::HUP);
    node.wait_for_log("cannot be read");
    // Opening a FIFO without a writer would block.
    support::system::make_fifo(&node.settings);
    node.agent.signal(Signal::HUP);
    node.wait_for_log("only regular files");
    fs::remove_file(&node.settings).unwrap();
    node.reload("tags = [\"zone=c\"]\n");
    node.wait_for("/tags", &json(r#"{"zone": "c"}"#));
}

#[test]
fn a_failed_reload_is_reported_until_one_succeeds() {
    let dir = Dir::new();
    let node = Configured::start(&dir, "n1", "# valid");
    let failing = || node.agent.metric("rumord_reload_failing", &[]);
    assert_eq!((failing(), node.own().get("reload")), (0.0, None));
    fs::write(&node.settings, "nonsense").unwrap();
    for (command, expected) in [("reload", 1), ("doctor", 1), ("info", 0)] {
        let (code, text) = node.run(&[command]);
        assert!(code == expected && text.contains("n1.toml:1: "), "{text}");
    }
    assert_eq!(failing(), 1.0);
    fs::write(&node.settings, "tags = ['a=1']\ncluster = 'other'").unwrap();
    let warned = "reloaded\nrumord: warning: restart the agent to apply cluster\n";
    assert_eq!(node.run(&["reload"]), (0, warned.into()));
    assert_eq!(node.own()["tags"], json(r#"{"a": "1"}"#));
    assert_eq!(failing(), 0.0);
    let (code, text) = node.run(&["doctor"]);
    assert!(
        code == 0 && text.contains("not applied yet: cluster"),
        "{text}"
    );
}

#[test]
fn readers_do_not_see_the_values_in_a_reload_error() {
    let dir = Dir::new();
    let node = Configured::start(&dir, "n1", "# valid");
    fs::write(&node.settings, "sealing = 'misplaced-secret'").unwrap();
    let (code, text) = node.run(&["reload"]);
    assert!(code == 1 && text.contains("misplaced-secret"), "{text}");
    let shown = node.own()["reload"].to_string();
    assert!(shown.contains("n1.toml:1: sealing"), "{shown}");
    assert!(!shown.contains("misplaced-secret"), "{shown}");
}

#[test]
fn the_reload_socket_needs_no_token_and_outlives_a_crash() {
    let dir = Dir::new();
    let (socket, tokens) = (dir.path("socket"), dir.path("tokens"));
    let wrapper = ["env", &format!("RUMORD_RELOAD_SOCKET={socket}")];
    let reload = || binary::run(&["reload", "--socket", &socket], &[]);
    for _ in 0..2 {
        assert_eq!(reload().status.code(), Some(69));
        dir.secret("tokens", &format!("ops:{}", "a".repeat(32)));
        let mut agent = Starting::spawn_by(&wrapper, "n1", &["--http-token-file", &tokens]).ready();
        assert_eq!(agent.post("/v1/reload", "{}").unwrap().status, 401);
        assert_eq!(reload().stdout, b"reloaded\n");
        fs::remove_file(&tokens).unwrap();
        let failed = reload();
        assert_eq!(failed.status.code(), Some(1));
        assert!(String::from_utf8_lossy(&failed.stderr).contains("HTTP tokens"));
        agent.kill();
    }
}

#[test]
fn a_key_file_from_before_a_rotation_gets_the_advice_to_update_it() {
    let dir = Dir::new();
    let (old, new, keys) = (keygen(), keygen(), dir.path("keys"));
    write_keys(&keys, &[&old]);
    let node = Configured::start(&dir, "n1", &format!("key_file = '{keys}'"));
    clean(&node.agent.command(&["keys", "install", &new]));
    clean(&node.agent.command(&["keys", "use", &new]));
    let advice = format!("put {} first", ring(&node.agent)[0]);
    for (command, expected) in [("reload", 0), ("doctor", 1)] {
        let (code, text) = node.run(&[command]);
        assert!(code == expected && text.contains(&advice), "{text}");
        assert!(!text.contains("keys remove"), "{text}");
    }
    write_keys(&keys, &[&new, &old]);
    poll("the repair", || {
        (!node.run(&["doctor"]).1.contains(&advice)).then_some(())
    });
    assert_eq!(node.run(&["reload"]), (0, "reloaded\n".into()));
    fs::remove_file(&keys).unwrap();
    poll("the missing file", || {
        node.run(&["doctor"])
            .1
            .contains("cannot be read")
            .then_some(())
    });
    assert_eq!(node.run(&["reload"]).0, 1);
}

#[test]
fn sighup_during_startup_is_not_fatal() {
    let dir = Dir::new();
    let settings = dir.path("settings");
    support::system::make_fifo(&settings);
    let starting = Starting::spawn("n1", &["--config", &settings]);
    // This returns once the agent has opened the FIFO.
    let mut pipe = fs::File::create(&settings).unwrap();
    starting.signal(Signal::HUP);
    pipe.write_all(b"tags = [\"zone=a\"]\n").unwrap();
    drop(pipe);
    let own = starting.ready().get("/v1/self").unwrap().body;
    assert_eq!(json(&own)["tags"], json(r#"{"zone": "a"}"#));
}

#[test]
fn join_addresses_follow_the_file() {
    let dir = Dir::new();
    let other = Agent::start("n2", &[]);
    let node = Configured::start(&dir, "n1", "");
    node.reload(&format!("join = [\"{}\"]\n", other.gossip));
    other.wait_for("two alive", |table| count(table, "alive") == 2);
}

#[test]
fn the_log_level_follows_the_file() {
    let dir = Dir::new();
    let node = Configured::start(&dir, "n1", "log_level = \"info\"\n");
    let debug = || node.log().matches("\"DEBUG\"").count();
    assert_eq!(debug(), 0);
    // Each delivery logs one debug line.
    let handler = "[[handler]]\nname = \"h\"\ncommand = [\"true\"]\n";
    let tell = || {
        assert!(node.agent.command(&["event", "x"]).status.success());
        poll("the handler ran", || {
            let outbox = node.agent.get("/v1/outbox")?.body;
            (json(&outbox)["calls"] == json("[]")).then_some(())
        });
    };
    node.reload(&format!("log_level = \"rumord=debug\"\n{handler}"));
    poll("a debug line", || {
        tell();
        (debug() > 0).then_some(())
    });
    node.reload(&format!(
        "log_level = \"error\"\ntags = [\"b=1\"]\n{handler}"
    ));
    node.wait_for("/tags", &json(r#"{"b": "1"}"#));
    // Provoke an error as a marker: all earlier lines are written before it.
    let mark = |times: usize| {
        node.reload("nonsense");
        poll("an error", || {
            let log = node.log();
            (log.matches("nothing was changed").count() == times).then_some(())
        });
    };
    mark(1);
    let before = debug();
    tell();
    mark(2);
    assert_eq!(debug(), before);
}

#[test]
fn handlers_are_added_changed_and_removed() {
    let dir = Dir::new();
    let node = Configured::start(&dir, "n1", "");
    let handler = |file: &str| {
        format!(
            "[[handler]]\nname = \"note\"\nkinds = [\"user\"]\n\
             command = [\"sh\", \"-c\", \"echo $RUMORD_EVENT_NAME >> {file}\"]\n"
        )
    };
    let said = |file: &str| fs::read_to_string(file).unwrap_or_default();
    let (first, second) = (dir.path("first"), dir.path("second"));
    let reloads = |times: usize| {
        poll("a reload", || {
            let log = node.log();
            (log.matches("reloaded the configuration").count() == times).then_some(())
        });
    };
    let calls = || node.agent.json("/v1/outbox")["calls"].clone();
    // A delivery whose result is not yet stored would be repeated by a changed handler, or stay in
    // the outbox of a removed one.
    let settle = || poll("an empty outbox", || (calls() == json("[]")).then_some(()));
    node.reload(&handler(&first));
    reloads(1);
    assert!(node.agent.command(&["event", "one"]).status.success());
    poll("the handler", || (said(&first) == "one\n").then_some(()));
    settle();
    node.reload(&handler(&second));
    reloads(2);
    assert!(node.agent.command(&["event", "two"]).status.success());
    poll("the changed handler", || {
        (said(&second) == "two\n").then_some(())
    });
    node.reload(&format!("{}# the same\n", handler(&second)));
    reloads(3);
    assert!(node.agent.command(&["event", "three"]).status.success());
    poll("the unchanged handler", || {
        (said(&second) == "two\nthree\n").then_some(())
    });
    assert_eq!(said(&first), "one\n");
    settle();
    node.reload("# No handler any more.\n");
    reloads(4);
    assert!(node.agent.command(&["event", "four"]).status.success());
    assert_eq!(calls(), json("[]"), "a removed handler got a delivery");
}

/// Returns the key ids, primary first.
fn ring(agent: &Agent) -> Vec<String> {
    let answer = agent.get("/v1/keys").unwrap();
    let keys = json(&answer.body);
    let mut ids: Vec<(bool, String)> = keys["keys"]
        .as_array()
        .map(Vec::as_slice)
        .unwrap_or_default()
        .iter()
        .map(|key| {
            let id = key["id"].as_str().unwrap().to_owned();
            (key["primary"] != true, id)
        })
        .collect();
    ids.sort();
    ids.into_iter().map(|(_, id)| id).collect()
}

#[test]
fn a_reload_reports_the_keys_that_only_the_file_or_the_keyring_has() {
    let dir = Dir::new();
    let [old, new] = [keygen(), keygen()];
    let keys = dir.path("keys");
    write_keys(&keys, &[&old]);
    let node = Configured::start(&dir, "n1", &format!("key_file = '{keys}'"));
    let old_id = ring(&node.agent).remove(0);
    for step in ["install", "use"] {
        clean(&node.agent.command(&["keys", step, &new]));
    }
    let reload = |file: &[&str], expected: i32, message: &str| {
        let before = ring(&node.agent);
        write_keys(&keys, file);
        let (code, text) = node.run(&["reload"]);
        assert!(code == expected && text.contains(message), "{text}");
        assert_eq!(ring(&node.agent), before);
    };

    reload(&[&new], 0, &format!("`rumord keys remove {old_id}`"));
    reload(&["nonsense"], 1, "keeping the current keys");
    clean(&node.agent.command(&["keys", "remove", &old]));
    reload(&[&new, &old], 0, &format!("ignored key {old_id}"));
}

#[test]
fn encryption_mode_follows_the_file() {
    let dir = Dir::new();
    let keys = dir.path("keys");
    write_keys(&keys, &[&keygen()]);
    let text = |mode: &str| format!("key_file = \"{keys}\"\nsealing = \"{mode}\"\n");
    let node = Configured::start(&dir, "n1", &text("accept"));
    node.wait_for("/sealing/mode", &"accept".into());
    node.reload(&text("send"));
    node.wait_for("/sealing/mode", &"send".into());
    node.reload(&text("require"));
    node.wait_for("/sealing/mode", &"require".into());
    node.wait_for_log("\"changed\":\"sealing\"");
}
