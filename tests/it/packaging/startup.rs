//! The conditions under which a service starts or is retried, and `config check`'s view of them.

use std::os::unix::fs::PermissionsExt;
use std::process::Output;

use support::tools::{clean, repository};
use support::{Agent, Dir, Run, binary, key_file, keygen};

/// Runs an agent that does not start, and returns its exit code.
fn exit_code(flags: &[&str], variables: &[(&str, &str)]) -> i32 {
    let mut arguments = [&["agent", "--insecure", "--name", "n1"], flags].concat();
    for flag in ["--bind", "--http"] {
        if !flags.contains(&flag) {
            arguments.extend([flag, "127.0.0.1:0"]);
        }
    }
    binary::run(&arguments, variables).status.code().unwrap()
}

#[test]
fn an_address_that_the_host_lacks_is_not_a_configuration_error() {
    for flag in ["--bind", "--advertise", "--http", "--dns"] {
        for address in ["255.255.255.0/24", "[fe80::1%absent0]:7490"] {
            assert_eq!(exit_code(&[flag, address], &[]), 1, "{flag} {address}");
        }
    }
}

#[test]
fn a_service_manager_retries_missing_files_but_not_invalid_ones() {
    let dir = Dir::new();
    let (missing, invalid) = (dir.path("missing"), dir.secret("invalid", "a b c"));
    let (busy, socket) = (dir.path("busy"), dir.path("notify"));
    let _owner = Agent::start("owner", &["--data-dir", &busy]);
    for (flag, path, expected) in [
        ("--config", &missing, 75),
        ("--key-file", &missing, 75),
        ("--http-token-file", &missing, 75),
        ("--data-dir", &busy, 75),
        ("--config", &invalid, 78),
        ("--key-file", &invalid, 78),
        ("--http-token-file", &invalid, 78),
        ("--data-dir", &invalid, 78),
    ] {
        let supervised = exit_code(&[flag, path], &[("NOTIFY_SOCKET", &socket)]);
        assert_eq!(supervised, expected, "{flag} {path}");
        let by_hand = exit_code(&[flag, path], &[("NOTIFY_SOCKET", "")]);
        assert_eq!(by_hand, 78, "{flag} {path}");
    }
}

#[cfg(feature = "locks")]
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_voter_uses_the_default_data_directory_and_retries_its_database() {
    let dir = Dir::new();
    let obstacle = dir.path("data/locks.db");
    std::fs::create_dir_all(&obstacle).unwrap();
    let variable = format!("RUMORD_DEFAULT_DATA_DIR={}", dir.path("data"));
    let agent =
        support::Starting::spawn_by(&["env", &variable], "n1", &["--voter", "--profile=wan"])
            .ready();
    std::fs::remove_dir(&obstacle).unwrap();
    let _others = ["n2", "n3"].map(|name| {
        Agent::start(
            name,
            &[
                "--voter",
                "--profile=wan",
                "--data-dir",
                &dir.path(name),
                "--join",
                &agent.gossip,
            ],
        )
    });
    support::locks::voters(&agent, &["init", "n1", "n2", "n3"]);
    let mut job = support::locks::Wrapper::start(&agent.http, &["job", "--ttl", "5m"], "true");
    assert_eq!(job.exit_code(), Some(0));
}

/// Runs `config check` on a host whose unit is the shipped one with `drop_in`.
fn check(dir: &Dir, drop_in: &str, file: &str, variables: &[(&str, &str)]) -> Output {
    let unit = std::fs::read_to_string(repository("config/systemd/rumord.service")).unwrap();
    let unit = unit
        .replace("/etc/rumord/", &dir.path(""))
        .replace("User=rumord", "");
    let unit = unit
        .replace("/etc/default/", &dir.path(""))
        .replace("%S", &dir.path("state"));
    let unit = dir.write("unit", &format!("{unit}\n[Service]\n{drop_in}"));
    // A script that this process wrote could still be open in a child of another test.
    let _ = std::os::unix::fs::symlink("/bin/sh", dir.path("systemctl"));
    dir.write("cat", &format!("/bin/cat {unit}"));
    let mut command = binary::command();
    command
        .args(["config", "check", file])
        .current_dir(dir.path(""));
    command
        .env("PATH", dir.path(""))
        .env_remove(binary::IN_MEMORY.0)
        .envs(variables.iter().copied());
    command.run()
}

#[track_caller]
fn assert_result(output: &Output, code: i32, message: &str) {
    let stderr = support::tools::failed(output, code);
    assert!(stderr.contains(message), "{stderr}");
    assert_eq!(stderr.is_empty(), message.is_empty(), "{stderr}");
}

#[cfg(feature = "locks")]
#[test]
fn config_check_agrees_with_the_service() {
    let dir = Dir::new();
    let [own, draft] = ["rumord.toml", "draft.toml"].map(|name| dir.write(name, "voter = 'on'"));
    assert_result(&check(&dir, "", &own, &[]), 78, "requires key_file");
    let keys = dir.path("keys");
    let credential = format!("LoadCredential=keys:{keys}\nEnvironment=RUMORD_KEY_FILE=%d/keys\n");
    assert_result(&check(&dir, &credential, &own, &[]), 0, "no such file");
    key_file(&dir, "keys", &[&keygen()]);
    for file in [&own, &draft] {
        assert_result(&check(&dir, &credential, file, &[]), 0, "");
    }
    // The service does not inherit the shell's variables, and a draft does not get the service's.
    let shell = [("RUMORD_KEY_FILE", keys.as_str())];
    assert_result(&check(&dir, "", &own, &shell), 78, "requires key_file");
    assert_result(&check(&dir, "", &draft, &shell), 0, "");
    dir.write("rumord", "RUMORD_PROFILE=fast\n");
    assert_result(&check(&dir, &credential, &own, &[]), 78, "RUMORD_PROFILE");
    assert_result(&check(&dir, &credential, &draft, &[]), 0, "");
}

#[test]
fn config_check_judges_a_complete_file_of_another_agent_by_itself() {
    let dir = Dir::new();
    let missing = dir.path("missing");
    let other = dir.write("other.toml", &format!("key_file = '{missing}'"));
    let keys = key_file(&dir, "keys", &[&keygen()]);
    let drop_in = format!("Environment=RUMORD_TLS_KEY=%d/key RUMORD_KEY_FILE={keys}\n");
    assert_result(&check(&dir, &drop_in, &other, &[]), 0, &missing);
}

#[test]
fn config_check_finds_a_key_in_the_flags_of_the_service() {
    let dir = Dir::new();
    let keys = key_file(&dir, "keys", &[&keygen()]);
    let own = dir.write("rumord.toml", "cluster = 'a'");
    let draft = dir.write("draft.toml", "cluster = 'a'");
    let drop_in = format!(
        "Environment='OPTS=--key-file {keys}'\nExecStart=\nExecStart=rumord agent --config {own} $OPTS\n"
    );
    for file in [&own, &draft] {
        assert_result(&check(&dir, &drop_in, file, &[]), 0, "");
        assert_result(&check(&dir, "", file, &[]), 78, "needs a key");
    }
}

#[test]
fn config_check_warns_about_a_key_file_that_the_service_would_refuse() {
    let dir = Dir::new();
    let keys = key_file(&dir, "keys", &[&keygen()]);
    std::fs::set_permissions(&keys, std::fs::Permissions::from_mode(0o644)).unwrap();
    let own = dir.write("rumord.toml", &format!("key_file = '{keys}'"));
    assert_result(&check(&dir, "", &own, &[]), 0, "has mode 644");
    for setting in ["key_file", "http_token_file"] {
        let other = dir.write(
            "other.toml",
            &format!("insecure = true\n{setting} = '{keys}'"),
        );
        assert_result(&check(&dir, "", &other, &[]), 0, "has mode 644");
    }
    let misspelt = format!("LoadCredential=key:{keys}\nEnvironment=RUMORD_KEY_FILE=%d/key2\n");
    assert_result(&check(&dir, &misspelt, &own, &[]), 0, "key2");
}

#[test]
fn config_check_warns_about_a_key_file_from_before_a_rotation() {
    let dir = Dir::new();
    let (old, new) = (keygen(), keygen());
    let (keys, data) = (key_file(&dir, "keys", &[&old]), dir.path("state/rumord"));
    let agent = Agent::start("n1", &["--key-file", &keys, "--data-dir", &data]);
    clean(&agent.command(&["keys", "install", &new]));
    clean(&agent.command(&["keys", "use", &new]));
    let own = dir.write("rumord.toml", &format!("key_file = '{keys}'"));
    support::poll("a warning about the key file", || {
        let stderr = check(&dir, "", &own, &[]).stderr;
        String::from_utf8_lossy(&stderr)
            .contains("is out of date")
            .then_some(())
    });
    let other = dir.write(
        "other.toml",
        &format!("key_file = '{keys}'\ndata_dir = '{data}'"),
    );
    assert_result(&check(&dir, "", &other, &[]), 0, "is out of date");
    support::write_keys(&keys, &[&keygen()]);
    assert_result(&check(&dir, "", &own, &[]), 0, "would stop the next start");
    support::write_keys(&keys, &[&new]);
    assert_result(&check(&dir, "", &own, &[]), 0, "run `rumord keys remove");
    support::write_keys(&keys, &[&new, &old]);
    assert_result(&check(&dir, "", &own, &[]), 0, "");
}

#[test]
#[ignore = "needs setpriv"]
fn a_file_in_the_data_directory_that_the_agent_may_not_write_is_named() {
    for (name, code) in [("lock", 78), ("rumord.db-wal", 1), ("services.reserve", 1)] {
        let dir = Dir::new();
        let data = dir.path("");
        Agent::start("n1", &["--data-dir", &data]).kill();
        let file = dir.path(name);
        std::fs::File::options()
            .append(true)
            .create(true)
            .open(&file)
            .unwrap();
        std::fs::set_permissions(&file, PermissionsExt::from_mode(0o000)).unwrap();

        let mut command = binary::command();
        if rustix::process::geteuid().is_root() {
            command = binary::isolated("setpriv");
            command.args([
                "--bounding-set=-dac_override,-dac_read_search",
                binary::path(),
            ]);
        }
        command.args([
            "agent",
            "--name",
            "n1",
            "--bind",
            "127.0.0.1:0",
            "--http",
            "off",
            "--data-dir",
            &data,
        ]);
        let error = support::tools::failed(&command.run(), code);
        assert!(error.contains(&format!("{file}: cannot")), "{error}");
    }
}
