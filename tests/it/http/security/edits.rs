//! Local commands after the settings of a running agent were edited.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Output;

use support::tools::{self, clean};
use support::{Dir, Lines, Process, Run, binary, own_address};

use super::files::{Authority, failed, program};

/// An agent whose file sets everything, including its HTTP address.
struct Host {
    dir: Dir,
    config: String,
    _agent: Process,
}

fn write_settings(dir: &Dir, version: u8, has_tls: bool) -> String {
    let tokens = dir.secret("tokens", &format!("ops:{version:032}\n"));
    let (bind, http, data) = (own_address(), own_address(), dir.path("data"));
    let mut text = format!(
        "name = 'n1'\nbind = '{bind}'\nhttp = '{http}'\ndata_dir = '{data}'\nlog_level = 'error'\n\
         http_token_file = '{tokens}'\nhttp_reads = 'authenticated'\n"
    );
    if has_tls {
        let [certificate, key] = Authority::new("ca").server(dir, "server");
        text += &format!("tls_cert = '{certificate}'\ntls_key = '{key}'\n");
    }
    dir.write("rumord.toml", &text)
}

impl Host {
    fn start(variables: impl Fn(&Dir) -> Vec<(&'static str, String)>) -> Self {
        let dir = Dir::new();
        let config = write_settings(&dir, 1, true);
        let mut command = binary::command();
        command
            .args(["agent", "--config", &config])
            .envs(variables(&dir));
        let mut agent = Process::spawn_logged("n1", command.stdout(std::process::Stdio::piped()));
        Lines::of(&mut agent.stdout).wait_for("the ready line", |_| true);
        Host {
            dir,
            config,
            _agent: agent,
        }
    }

    fn run(&self, line: &str) -> Output {
        let arguments = Vec::from_iter(line.split(' '));
        program(&arguments, &[("RUMORD_CONFIG", &self.config)])
    }
}

#[test]
fn reload_and_restart_follow_a_new_token_address_and_certificate() {
    let host = Host::start(|_| Vec::new());
    for (version, has_tls) in [(2, true), (3, false), (4, true)] {
        write_settings(&host.dir, version, has_tls);
        clean(&host.run("tags set a=b"));
        let reload = host.run("reload");
        assert!(reload.status.success(), "{reload:?}");
        assert!(String::from_utf8_lossy(&reload.stderr).contains("restart the agent to apply"));
        write_settings(&host.dir, version + 10, has_tls);
        assert!(clean(&host.run("restart")).starts_with("restarted"));
    }
    host.dir.write("rumord.toml", "http = 'off'\nbogus");
    std::os::unix::fs::symlink(&host.config, host.dir.path("link.toml")).unwrap();
    clean(&program(
        &["members", "--config", &host.dir.path("link.toml")],
        &[],
    ));
    assert!(failed(&host.run("reload"), 1).contains("rumord.toml:2: invalid TOML"));
    clean(&host.run("leave"));
}

#[test]
fn a_named_socket_serves_only_commands_for_its_own_files() {
    let variables = |dir: &Dir| {
        let http = own_address().to_string();
        vec![
            ("RUMORD_RELOAD_SOCKET", dir.path("socket")),
            ("RUMORD_HTTP", http),
        ]
    };
    let host = Host::start(variables);
    let socket = host.dir.path("socket");
    let members = |config| {
        program(
            &["members", "--config", config],
            &[("RUMORD_RELOAD_SOCKET", &socket)],
        )
    };
    clean(&members(&host.config));
    let other = Dir::new();
    let others = write_settings(&other, 1, false);
    failed(&members(&others), 69);
    // Its address does not come from its files, so other agents may share those.
    failed(&host.run("members"), 69);
}

#[test]
#[ignore = "needs python3 and root"]
fn as_root_another_user_gets_nothing_from_the_socket() {
    assert!(
        rustix::process::geteuid().is_root(),
        "run this test as root"
    );
    tools::require("python3");

    let host = Host::start(|dir| vec![("RUMORD_RELOAD_SOCKET", dir.path("socket"))]);
    for path in [host.dir.path(""), host.dir.path("socket")] {
        fs::set_permissions(path, fs::Permissions::from_mode(0o777)).unwrap();
    }
    let script = "import os, socket, sys\n\
                  os.seteuid(int(sys.argv[2]))\n\
                  s = socket.socket(socket.AF_UNIX)\n\
                  s.connect(sys.argv[1])\n\
                  try: s.sendall(b'locate\\n'); print(s.recv(65536))\n\
                  except ConnectionError: pass";
    for (user, is_told) in [("0", true), ("65534", false)] {
        let arguments = ["-c", script, &host.dir.path("socket"), user];
        let reply = clean(&tools::command("python3").args(arguments).run());
        assert_eq!(reply.contains("token"), is_told, "{user}: {reply}");
    }
}

#[test]
fn agents_that_share_their_files_are_told_apart_by_their_ports() {
    let dir = Dir::new();
    let tokens = dir.secret("tokens", &format!("ops:{:032}", 0));
    let config = dir.write("rumord.toml", &format!("http_token_file = '{tokens}'"));
    let agents = [1, 2].map(|number| {
        dir.secret("tokens", &format!("ops:{number:032}"));
        support::Agent::start("n1", &["--config", &config, "--http", "127.0.0.1:0"])
    });
    dir.secret("tokens", &format!("ops:{:032}", 3));
    for agent in &agents {
        clean(&agent.command(&["reload", "--config", &config]));
    }
}
