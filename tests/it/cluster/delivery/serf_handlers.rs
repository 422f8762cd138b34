//! Serf handler scripts, under rumord and under Serf itself.

mod server_list;

use std::fs;
use std::net::IpAddr;
use std::process::{Command, Stdio};

use rustix::process::Signal;
use serde_json::Value;
use support::tools::{clean, require, run};
use support::{Agent, Dir, Process, own_address, poll};

/// Saves its variables and input in a new `*.call` file. Logical times differ between the programs.
const RECORDER: &str = r#"
call=$(mktemp "$0.XXXXXXXX")
{ env | grep ^SERF_ | sed 's/LTIME=[0-9][0-9]*$/LTIME=N/' | sort; echo; cat; } > "$call"
mv "$call" "$call.call"
echo out
echo err >&2
"#;

/// One run of the script. A run for several members counts once for each.
#[derive(Debug, PartialEq)]
struct Call {
    variables: String,
    input: String,
}

struct Recorder(Dir);

impl Recorder {
    fn new() -> Self {
        let dir = Dir::new();
        fs::write(dir.path("handler"), RECORDER).unwrap();
        Recorder(dir)
    }

    fn command(&self) -> String {
        format!("sh '{}'", self.0.path("handler"))
    }

    fn calls(&self) -> Vec<Call> {
        let files = fs::read_dir(self.0.path("")).unwrap().flatten();
        let mut calls = Vec::new();
        for file in files.filter(|file| file.file_name().to_string_lossy().ends_with(".call")) {
            let text = fs::read_to_string(file.path()).unwrap();
            let (variables, input) = text.split_once("\n\n").unwrap();
            let inputs = if variables.contains("SERF_EVENT=member-") {
                input.split_inclusive('\n').map(sort_tags).collect()
            } else {
                vec![input.to_owned()]
            };
            calls.extend(inputs.into_iter().map(|input| Call {
                variables: variables.into(),
                input,
            }));
        }
        calls
    }

    /// Waits for a call whose variables contain `variable` and whose input starts with `input`.
    fn wait(&self, variable: &str, input: &str) -> Call {
        poll(&format!("{variable} {input}"), || {
            let mut calls = self.calls().into_iter();
            calls.find(|call| call.variables.contains(variable) && call.input.starts_with(input))
        })
    }
}

/// Serf lists tags in random order.
fn sort_tags(line: &str) -> String {
    let line = line.strip_suffix('\n').unwrap();
    let (fields, tags) = line.rsplit_once('\t').unwrap();
    let mut tags: Vec<_> = tags.split(',').collect();
    tags.sort_unstable();
    format!("{fields}\t{}", tags.join(","))
}

/// An agent of either program. Dropping it kills it.
trait Member: Sized {
    fn launch(name: &str, ip: IpAddr, flags: &[&str]) -> Self;
    fn gossip(&self) -> String;
    fn cli(&self, arguments: &[&str]) -> String;
    fn set_tag(&self, tag: &str);
    /// Returns the response of `n1`.
    fn query(&self, name: &str, payload: &str) -> Value;
}

impl Member for Agent {
    fn launch(name: &str, ip: IpAddr, flags: &[&str]) -> Self {
        Agent::start(name, &[&["--bind", &format!("{ip}:0")], flags].concat())
    }

    fn gossip(&self) -> String {
        self.gossip.clone()
    }

    fn cli(&self, arguments: &[&str]) -> String {
        clean(&self.command(arguments))
    }

    fn set_tag(&self, tag: &str) {
        self.cli(&["tags", "set", tag]);
    }

    fn query(&self, name: &str, payload: &str) -> Value {
        let output = self.cli(&[
            "query",
            "--format=json",
            "--timeout=50s",
            "--node=n1",
            name,
            payload,
        ]);
        serde_json::from_str::<Value>(&output).unwrap()["replies"][0]["payload"].take()
    }
}

/// Its ports are fixed, because each agent has a loopback address of its own.
struct Serf {
    _process: Process,
    ip: IpAddr,
    rpc_flag: String,
}

impl Member for Serf {
    fn launch(name: &str, ip: IpAddr, flags: &[&str]) -> Self {
        let rpc_flag = format!("-rpc-addr={ip}:17373");
        let mut command = Command::new("serf");
        command
            .args([
                "agent",
                "-node",
                name,
                "-bind",
                &format!("{ip}:17946"),
                &rpc_flag,
            ])
            .args(flags)
            .stdout(Stdio::null());
        let serf = Serf {
            _process: Process::spawn_logged("serf", &mut command),
            ip,
            rpc_flag,
        };
        poll("serf to serve", || {
            run("serf", &["info", &serf.rpc_flag], "")
                .status
                .success()
                .then_some(())
        });
        serf
    }

    fn gossip(&self) -> String {
        format!("{}:17946", self.ip)
    }

    fn cli(&self, arguments: &[&str]) -> String {
        let arguments = [&[arguments[0], &self.rpc_flag], &arguments[1..]].concat();
        // `serf leave` can fail because the agent exits before it replies.
        String::from_utf8(run("serf", &arguments, "").stdout).unwrap()
    }

    fn set_tag(&self, tag: &str) {
        self.cli(&["tags", "-set", tag]);
    }

    /// Serf always waits for the whole timeout, so a short query is repeated.
    fn query(&self, name: &str, payload: &str) -> Value {
        poll("a response", || {
            let output = self.cli(&["query", "-format=json", "-timeout=2s", name, payload]);
            serde_json::from_str::<Value>(&output).ok()?["Responses"]
                .get("n1")
                .cloned()
        })
    }
}

/// Causes one event of each type, and returns the calls of the handler on `n1`.
fn record_every_event<M: Member>(ips: [IpAddr; 3]) -> Vec<Call> {
    let recorder = Recorder::new();
    let n1 = M::launch(
        "n1",
        ips[0],
        &[
            "--event-handler",
            &recorder.command(),
            "--tag=role=lb",
            "--tag=my-dc.x=east 1",
        ],
    );
    let n2 = M::launch(
        "n2",
        ips[1],
        &[
            "--join",
            &n1.gossip(),
            "--tag=role=web",
            "--tag=note=a\tb\nc",
        ],
    );
    let n3 = M::launch("n3", ips[2], &["--join", &n1.gossip()]);
    let mut calls = Vec::from(["n1", "n2", "n3"].map(|name| recorder.wait("member-join", name)));
    n2.set_tag("role=db");
    calls.push(recorder.wait("member-update", "n2"));
    let events = [("deploy", "v1 $HOME"), ("empty", ""), ("lines", "a\nb\n")];
    for (name, payload) in events {
        n1.cli(&["event", name, payload]);
    }
    calls.extend(events.map(|(name, _)| recorder.wait(&format!("SERF_USER_EVENT={name}"), "")));
    assert_eq!(n2.query("load", "5m"), "out\nerr\n");
    calls.push(recorder.wait("SERF_QUERY_NAME=load", ""));
    n2.cli(&["leave"]);
    calls.push(recorder.wait("member-leave", "n2"));
    drop(n3);
    calls.push(recorder.wait("member-failed", "n3"));
    calls
}

#[test]
#[ignore = "needs serf"]
fn a_script_gets_the_same_variables_and_input_as_under_serf() {
    require("serf");
    let ips = [(); 3].map(|()| own_address().ip());
    std::thread::scope(|scope| {
        let serf = scope.spawn(|| record_every_event::<Serf>(ips));
        assert_eq!(record_every_event::<Agent>(ips), serf.join().unwrap());
    });
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn configured_retries_repeat_a_script_with_the_tags_of_a_large_member() {
    let recorder = Recorder::new();
    let gate = recorder.0.path("gate");
    let script = format!("test -e '{gate}' && {}", recorder.command());
    let handler = format!(
        "[[handler]]\nname = 'gated'\nformat = 'serf'\nattempts = 8\n\
         kinds = ['member-join', 'member-reap']\ncommand = ['sh', '-c', {script:?}]"
    );
    let n1 = Agent::start("n1", &["--config", &recorder.0.write("n1.toml", &handler)]);
    let (ip, tag) = (own_address().ip(), format!("notes={}", "x".repeat(4000)));
    let mut n2 = Agent::launch("n2", ip, &["--join", &n1.gossip, "--tag", &tag]);
    poll("a failed attempt", || {
        n1.get("/v1/outbox")
            .filter(|outbox| outbox.body.contains("exit status: 1"))
    });
    fs::write(gate, "").unwrap();
    recorder.wait("member-join", "n1");
    let line = format!("n2\t{ip}\t\t{tag}");
    assert_eq!(recorder.wait("member-join", "n2").input, line);

    n2.signal(Signal::TERM);
    n2.wait_for_end();
    n1.cli(&["forget", "n2"]);
    assert_eq!(recorder.wait("member-reap", "n2").input, line);
    assert!(
        recorder
            .calls()
            .iter()
            .all(|call| !call.variables.contains("member-leave"))
    );
}

#[test]
fn handlers_from_tables_and_from_several_files_are_added_by_a_reload() {
    let (config, recorders) = (Dir::new(), [(); 3].map(|()| Recorder::new()));
    let agent = Agent::start(
        "n1",
        &["--config", &config.path(""), "--log-level", "error"],
    );
    let [first, second, third] = recorders.each_ref().map(Recorder::command);
    let list = |command| format!("event_handlers = [\"member-join,user:deploy={command}\"]");
    let table = format!(
        "[[handler]]\nname = 'old'\ncommand = ['sh', '-c', {third:?}]\n\
         kinds = ['member-join', 'user:deploy']\nformat = 'serf'"
    );
    for (file, text) in [
        ("a.toml", list(first)),
        ("b.toml", list(second)),
        ("c.toml", table),
    ] {
        fs::write(config.path(file), text).unwrap();
    }
    agent.signal(Signal::HUP);
    for recorder in &recorders {
        recorder.wait("member-join", "n1");
    }
    agent.cli(&["event", "restart"]);
    agent.cli(&["event", "deploy", "v1"]);
    for recorder in &recorders {
        assert_eq!(recorder.wait("SERF_USER_EVENT=deploy", "").input, "v1\n");
        assert_eq!(recorder.calls().len(), 2);
    }
}

#[test]
fn later_deliveries_of_an_ordered_handler_wait_for_a_retry() {
    let dir = Dir::new();
    // Each handler fails once, on the first event that it gets after both are queued.
    let handler = |name: &str, keys: &str| {
        let script = format!(
            "cd {}; until test -e queued; do sleep 0.1; done; \
             mkdir {name}.failed && exit 1; echo $RUMORD_EVENT_NAME$SERF_USER_EVENT >> {name}",
            dir.path("")
        );
        format!(
            "[[handler]]\nname = '{name}'\nkinds = 'user'\ncommand = ['sh', '-c', {script:?}]\n{keys}\n"
        )
    };
    let config =
        handler("native", "ordered = true") + &handler("serf", "format = 'serf'\nattempts = 2");
    let agent = Agent::start("n1", &["--config", &dir.write("n1.toml", &config)]);
    agent.cli(&["event", "first"]);
    agent.cli(&["event", "second"]);
    dir.write("queued", "");
    for name in ["native", "serf"] {
        let lines = poll("both events", || {
            let text = fs::read_to_string(dir.path(name)).ok()?;
            (text.lines().count() == 2).then_some(text)
        });
        assert_eq!(lines, "first\nsecond\n", "{name}");
    }
}
