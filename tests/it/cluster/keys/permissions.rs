//! The advice for a key file that the agent refuses or cannot read.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, chown};

use support::tools::{self, clean, failed};
use support::users::{as_user, shared_program};
use support::{Run, Starting, binary, key_file, keygen};

const ROOT: u32 = 0;
const AGENT: u32 = 64999;
const OTHER: u32 = 64998;

fn set(file: &str, owner: u32, group: u32, mode: u32) {
    chown(file, Some(owner), Some(group)).unwrap();
    fs::set_permissions(file, Permissions::from_mode(mode)).unwrap();
}

fn refusal(program: &[String], file: &str) -> String {
    let mut command = binary::isolated(&program[0]);
    command.args(&program[1..]);
    command.args([
        "agent",
        "--bind=127.0.0.1:0",
        "--http=off",
        "--key-file",
        file,
    ]);
    failed(&command.run(), 78)
}

fn start(program: &[String], file: &str) {
    let program = Vec::from_iter(program.iter().map(String::as_str));
    Starting::spawn_program(&program, "n1", &["--key-file", file]).ready();
}

#[test]
#[ignore = "needs root"]
fn as_root_the_advised_command_lets_the_agent_start() {
    let (dir, program) = shared_program();
    let file = key_file(&dir, "my keys", &[&keygen()]);
    for (user, owner, mode) in [
        (AGENT, AGENT, 0o644),
        (AGENT, ROOT, 0o644),
        (AGENT, ROOT, 0o600),
        (AGENT, OTHER, 0o644),
        (AGENT, OTHER, 0o600),
        (ROOT, ROOT, 0o644),
        (ROOT, OTHER, 0o644),
    ] {
        set(&file, owner, owner, mode);
        let agent = [as_user(user), vec![program.clone()]].concat();
        let error = refusal(&agent, &file);

        let (operator, advice) = match error.split_once("run as root: ") {
            Some((_, advice)) => (as_user(ROOT), advice),
            None => (as_user(user), error.split_once("run: ").expect(&error).1),
        };
        let words = operator[1..].iter().map(String::as_str).chain(["sh"]);
        clean(&tools::run(&operator[0], &Vec::from_iter(words), advice));
        start(&agent, &file);
    }
}

#[test]
#[ignore = "needs root"]
fn as_root_the_advised_mount_lets_the_agent_start() {
    let (dir, program) = shared_program();
    let file = key_file(&dir, "keys", &[&keygen()]);
    let script = r#"mount --bind -o ro "$0" "$0" && exec "$@""#;
    let mount = ["unshare", "-m", "sh", "-c", script, &file].map(String::from);
    for (user, owner, advice, (new_owner, group, mode)) in [
        (
            AGENT,
            ROOT,
            "mode 0440 and group 64999",
            (ROOT, AGENT, 0o440),
        ),
        (
            AGENT,
            OTHER,
            "mode 0400 and owner 64999",
            (AGENT, OTHER, 0o400),
        ),
        (ROOT, ROOT, "mode 0400 and owner root", (ROOT, ROOT, 0o400)),
    ] {
        set(&file, owner, owner, 0o444);
        let agent = [&mount[..], &as_user(user), std::slice::from_ref(&program)].concat();
        let error = refusal(&agent, &file);
        assert!(
            error.contains(advice) && !error.contains("chmod"),
            "{error}"
        );

        set(&file, new_owner, group, mode);
        start(&agent, &file);
    }
}

#[test]
#[ignore = "needs root"]
fn as_root_a_client_is_not_advised_to_take_the_tokens_from_the_agent() {
    let (dir, program) = shared_program();
    let file = dir.secret("tokens", "a:0123456789abcdef\n");
    set(&file, ROOT, AGENT, 0o640);

    let user = as_user(OTHER);
    let mut command = binary::isolated(&user[0]);
    command.args(&user[1..]).arg(program);
    command.args(["members", "--http", support::NOBODY, "--token-file", &file]);
    let error = String::from_utf8(command.run().stderr).unwrap();
    assert!(
        error.contains("cannot be read") && !error.contains("chmod"),
        "{error}"
    );
}
