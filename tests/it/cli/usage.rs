//! Exit codes and messages that need no cluster.

use std::net::{TcpListener, UdpSocket};
use std::process::Output;

use support::{NOBODY, Run, binary};

/// Checks the exit code and that stderr is one line that holds `words`.
fn assert_fails(output: &Output, code: i32, words: &[&str]) {
    let stderr = support::tools::failed(output, code);
    assert_eq!(stderr.trim_end().lines().count(), 1, "{stderr}");
    assert!(stderr.starts_with("rumord: "), "{stderr}");
    for word in words {
        assert!(stderr.contains(word), "{word:?} in {stderr}");
    }
}

#[test]
fn every_client_command_reports_an_unreachable_agent() {
    let url = format!("http://{NOBODY}");
    for command in [
        vec!["members"],
        vec!["members", "--watch"],
        vec!["info"],
        vec!["watch"],
        vec!["service", "watch", "web"],
        vec!["join", "127.0.0.1"],
        vec!["leave"],
        vec!["restart"],
        vec!["tags", "set", "zone=a"],
        vec!["tags", "unset", "zone"],
        vec!["service", "add", "web", "--port", "80"],
        vec!["service", "remove", "web"],
        vec!["maintenance", "on", "--for", "60s"],
        vec!["maintenance", "off"],
        vec!["forget", "n3"],
        vec!["event", "deploy", "v1"],
        vec!["bench", "charge", "--seconds", "1"],
    ] {
        let output = binary::run(&[command, vec!["--http", &url]].concat(), &[]);
        assert_fails(&output, 69, &[NOBODY, "rumord agent", "--http"]);
    }
    let output = binary::run(&["members"], &[("RUMORD_HTTP", &url)]);
    assert_fails(&output, 69, &[NOBODY]);
}

#[test]
fn waiting_for_an_absent_agent_times_out() {
    let output = binary::run(
        &[
            "wait",
            "--alive",
            "1",
            "--timeout",
            "300ms",
            "--http",
            NOBODY,
        ],
        &[],
    );
    assert_fails(
        &output,
        1,
        &["timed out after 300ms", "cannot reach an agent"],
    );
}

#[test]
fn invalid_usage_exits_2_and_invalid_environment_78() {
    for wrong in [
        vec![],
        vec!["unknown"],
        vec!["join"],
        vec!["wait"],
        vec!["wait", "--alive", "1", "--healthy", "2"],
        vec!["wait", "--converged", "--id", "web"],
        vec!["wait", "--service", "web", "--healthy", "0"],
        vec!["wait", "--service", "web", "--member", ""],
        vec!["forget", "n3", "--timeout", "1s"],
        vec!["service", "watch"],
        vec!["service", "watch", "web", "cat"],
        vec!["service", "watch", "web", "--run-timeout", "1s"],
        vec!["wait", "--alive", "1", "--timeout", "soon"],
        vec!["members", "--status", "gone"],
        vec!["members", "--http", "ftp://127.0.0.1"],
        vec!["members", "--tag", "=x"],
        vec!["dev", "--nodes", "0"],
        vec!["tags", "set", "=a"],
        vec!["watch", "--kind", "gone"],
        vec!["event", "a", "--key", "a\r\nb"],
        vec!["tags", "set", "zone=a", "zone=b"],
        vec!["service", "add", "web"],
        vec!["service", "add", "web", "--port", "0"],
        vec!["service", "add", "a b", "--port", "80"],
        vec!["service", "remove", "a/b"],
        vec!["maintenance", "on"],
        vec!["maintenance", "on", "--for", "soon"],
    ] {
        let output = binary::run(&wrong, &[]);
        if wrong.is_empty() {
            assert_eq!(output.status.code(), Some(2), "no command prints the help");
        } else {
            assert_fails(&output, 2, &[]);
        }
    }
    let output = binary::run(&["members"], &[("RUMORD_HTTP", "ftp://127.0.0.1")]);
    assert_fails(&output, 78, &["RUMORD_HTTP", "http://HOST:PORT"]);
}

#[test]
fn commands_and_flags_of_serf_and_consul_name_their_equivalents() {
    for (line, advice) in [
        ("members -status=alive", "-status: use --status"),
        ("members -http-addr=x", "-http-addr: use --http"),
        ("monitor -log-level=debug", "`rumord watch`"),
        ("force-leave n3", "`rumord forget NAME`"),
        ("catalog services", "`rumord service summary`"),
        ("agent -node=a -join b", "use --name; -join: use --join"),
        ("agent --retry-join b", "--retry-join: use --join"),
        ("agent -encrypt=SECRET", "use --key-file"),
        ("keyring -install=SECRET", "`rumord keys install KEY`"),
        ("tags -set a=b", "`rumord tags set KEY=VALUE`"),
        ("maint -enable", "`rumord maintenance on"),
        ("services register -name=web", "`rumord service add NAME"),
        ("watch -type=service -service=web", "`rumord service watch"),
        ("service watch web --tag v=2", "use --instance-tag"),
        ("-version", "use --version"),
    ] {
        let output = binary::run(&line.split(' ').collect::<Vec<_>>(), &[]);
        assert_fails(&output, 2, &[advice]);
        assert!(!String::from_utf8_lossy(&output.stderr).contains("SECRET"));
    }
    assert!(binary::run(&["members", "-help"], &[]).status.success());
}

#[test]
fn a_taken_http_port_is_named_with_the_remedy() {
    let holder = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = holder.local_addr().unwrap().to_string();
    let agent = [
        "agent",
        "--name",
        "n1",
        "--bind",
        "127.0.0.1:0",
        "--http",
        &address,
    ];
    let output = binary::run(&agent, &[]);
    assert_fails(&output, 1, &[&address, "choose another with --http"]);
    assert!(output.stdout.is_empty(), "no ready line");
}

#[test]
fn a_taken_gossip_port_is_named_with_the_remedy() {
    let holder = UdpSocket::bind("127.0.0.1:0").unwrap();
    let address = holder.local_addr().unwrap().to_string();
    let agent = ["agent", "--name", "n1", "--bind", &address, "--http", "off"];
    let output = binary::run(&agent, &[]);
    assert_fails(&output, 1, &[&address, "choose another with --bind"]);
}

#[test]
fn the_version_and_info_name_the_commit() {
    let git = |arguments: &[&str]| std::process::Command::new("git").args(arguments).succeeds();
    let info = support::Agent::start("n1", &[]).command(&["info", "--format", "json"]);
    let info: serde_json::Value = serde_json::from_slice(&info.stdout).unwrap();
    let commit = info["commit"].as_str();
    assert_eq!(commit.is_some(), git(&["rev-parse", "HEAD"]));
    if let Some(commit) = commit {
        assert!(git(&[
            "cat-file",
            "commit",
            commit.trim_end_matches("-dirty")
        ]));
    }
    let suffix = commit.map(|it| format!(" ({it})")).unwrap_or_default();
    assert_eq!(
        String::from_utf8_lossy(&binary::run(&["--version"], &[]).stdout),
        format!("rumord {}{suffix}\n", env!("CARGO_PKG_VERSION"))
    );
}

#[test]
fn version_and_help_are_available() {
    for word in ["-V", "version"] {
        assert_eq!(
            String::from_utf8_lossy(&binary::run(&[word], &[]).stdout),
            concat!("rumord ", env!("CARGO_PKG_VERSION"), "\n")
        );
    }
    for command in [
        vec!["agent"],
        vec!["dev"],
        vec!["members"],
        vec!["info"],
        vec!["join"],
        vec!["leave"],
        vec!["restart"],
        vec!["wait"],
        vec!["tags", "set"],
        vec!["tags", "unset"],
        vec!["service", "add"],
        vec!["service", "remove"],
        vec!["maintenance", "on"],
        vec!["maintenance", "off"],
    ] {
        let help = binary::run(&[&command[..], &["--help"]].concat(), &[]);
        assert_eq!(help.status.code(), Some(0), "{command:?}");
        assert!(
            String::from_utf8_lossy(&help.stdout).contains("Usage: rumord "),
            "{command:?}"
        );
    }
}

#[test]
fn common_guesses_work_or_name_the_command_that_was_meant() {
    let (agent, dir) = (support::Agent::start("n1", &[]), support::Dir::new());
    let run = |line: &str| agent.command_line(line);
    let stderr = |output: Output| String::from_utf8(output.stderr).unwrap();
    for line in ["members --json", "service list --json", "info --json"] {
        let text = support::tools::clean(&run(line));
        assert!(
            serde_json::from_str::<serde_json::Value>(&text).is_ok(),
            "{text}"
        );
    }
    assert!(stderr(run("status")).contains("`rumord info`"));
    assert!(stderr(run("logs")).contains("`rumord history`"));
    assert!(stderr(run("event list")).contains("sent an event called \"list\""));
    assert_eq!(stderr(run("event list payload")), "");

    let minute = |offset: i64| {
        let now = std::time::UNIX_EPOCH
            .elapsed()
            .unwrap()
            .as_secs()
            .cast_signed()
            / 60
            + offset;
        format!("{}:{:02}", now / 60 % 24, now % 60)
    };
    for (since, until, count) in [(-5, 5, 2), (-9, -5, 0)] {
        let line = format!(
            "history --kind user --since {} --until {}",
            minute(since),
            minute(until)
        );
        let output = run(&line);
        assert!(output.status.success(), "{output:?}");
        assert_eq!(
            String::from_utf8_lossy(&output.stdout).lines().count(),
            count,
            "{line}"
        );
    }

    let config = dir.write("rumord.toml", "insecure = true");
    let check = binary::run(&["config", "check"], &[("RUMORD_CONFIG", &config)]);
    assert_eq!(support::tools::clean(&check), format!("{config}: ok\n"));
}

#[test]
fn the_short_help_of_the_agent_fits_one_screen_and_names_real_flags() {
    let [short, long] =
        ["-h", "--help"].map(|flag| support::tools::clean(&binary::run(&["agent", flag], &[])));
    assert!(short.lines().count() <= 24, "{short}");

    let flags = Vec::from_iter(
        short
            .lines()
            .filter_map(|line| line.strip_prefix("      --")),
    );
    assert!(flags.len() > 5, "{short}");
    for line in flags {
        let (usage, _) = line.split_once("  ").unwrap();
        assert!(long.contains(&format!("--{usage}\n")), "{usage}");
    }
}

#[test]
fn a_ttl_check_refuses_the_options_of_periodic_checks() {
    for option in [
        "--check-interval=1s",
        "--check-timeout=1s",
        "--check-rise=2",
        "--check-fall=2",
    ] {
        let line = [
            "service",
            "add",
            "web",
            "--port=80",
            "--check-ttl=5s",
            option,
            "--http",
            NOBODY,
        ];
        assert_fails(&binary::run(&line, &[]), 2, &["--check-ttl"]);
    }
}
