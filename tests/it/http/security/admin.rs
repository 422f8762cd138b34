//! The admin token, which changes of keys and voters need.

use std::os::unix::fs::chown;
use std::process::Output;

use serde_json::json;
use support::problems::history;
use support::tools::{clean, failed};
use support::users::{as_user, shared_program};
use support::{Agent, Dir, Run, Starting, binary, key_file, keygen};

const NOBODY: u32 = 65534;
const SERVICE_USER: u32 = 64999;

fn encrypted(dir: &Dir, flags: &[&str]) -> Agent {
    let file = key_file(dir, "keys", &[&keygen()]);
    Agent::start("n1", &[&["--key-file", &file], flags].concat())
}

fn count_keys(agent: &Agent) -> usize {
    agent.json("/v1/keys")["keys"].as_array().unwrap().len()
}

#[test]
fn an_address_alone_changes_neither_keys_nor_voters() {
    for flags in [&[][..], &["--http-write-from", "127.0.0.0/8"]] {
        let dir = Dir::new();
        let agent = encrypted(&dir, flags);
        let install = json!({"op": "install", "key": keygen()}).to_string();
        let mut paths = vec!["/v1/keys", "/v1/keys/"];
        if cfg!(feature = "locks") {
            paths.extend(["/v1/voters/init", "/v1/voters/replace", "/v1/voters/set"]);
        }

        let guesser = agent.client().authorized("Bearer 0123456789abcdef".into());
        for path in paths {
            for client in [&agent.client(), &guesser] {
                let answer = client.post(path, &install).unwrap();
                assert!(
                    answer.status == 403 && answer.body.contains("sudo"),
                    "{path}: {answer:?}"
                );
            }
        }
        assert_eq!(count_keys(&agent), 1);
        assert_eq!(
            agent.put("/v1/self/tags", r#"{"a": "b"}"#).unwrap().status,
            200
        );

        clean(&agent.command(&["keys", "install", &keygen()]));
        assert_eq!(count_keys(&agent), 2);
        assert!(history(&agent, "--kind api-change").contains("by local-admin: installed key"));
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn the_admin_token_overrides_neither_a_chosen_token_nor_disabled_writes() {
    let dir = Dir::new();
    let tokens = dir.secret(
        "tokens",
        "app:0123456789abcdef events\nops:fedcba9876543210 admin\n",
    );
    let agent = encrypted(&dir, &["--http-token-file", &tokens]);
    let install =
        |flags: &[&str]| agent.command(&[&["keys", "install", &keygen()], flags].concat());

    assert!(failed(&install(&["--token-file", &tokens]), 1).contains("missing scope admin"));
    clean(&install(&[
        "--token-file",
        &dir.secret("ops", "fedcba9876543210"),
    ]));
    clean(&install(&[]));
    let other_write = agent.admin_client().put("/v1/self/tags", "{}");
    assert_eq!(other_write.unwrap().status, 401);

    let read_only = encrypted(&dir, &["--http-writes", "off"]);
    assert!(failed(&read_only.command(&["keys", "install", &keygen()]), 1).contains("disabled"));
}

#[test]
#[ignore = "needs root"]
fn as_root_another_user_gets_nothing_from_the_socket_for_the_admin_token() {
    let (dir, program) = shared_program();
    let file = key_file(&dir, "keys", &[&keygen()]);
    chown(&file, Some(SERVICE_USER), None).unwrap();
    let wrapper = as_user(SERVICE_USER);
    let command = Vec::from_iter(wrapper.iter().chain([&program]).map(String::as_str));
    let agent = Starting::spawn_program(&command, "n1", &["--key-file", &file]).ready();

    let run = |wrapper: &[String], words: &[&str]| -> Output {
        let mut command = binary::isolated(&wrapper[0]);
        command.args(&wrapper[1..]).arg(&program).args(words);
        command.args(["--http", &agent.http]).run()
    };
    let install = |wrapper: &[String]| run(wrapper, &["keys", "install", &keygen()]);

    let container = ["unshare", "--pid", "--fork"].map(String::from);
    for outsider in [&as_user(NOBODY)[..], &container] {
        assert!(failed(&install(outsider), 1).contains("needs root"));
        clean(&run(outsider, &["tags", "set", "a=b"]));
        clean(&run(outsider, &["keys", "list"]));
    }
    assert_eq!(count_keys(&agent), 1);

    clean(&install(&as_user(SERVICE_USER)));
    clean(&install(&as_user(0)));
    assert_eq!(count_keys(&agent), 3);
}

#[test]
#[cfg(target_os = "linux")]
fn an_agent_whose_socket_is_taken_still_gives_its_token_to_commands_with_its_settings() {
    use std::io::Write;
    use std::os::linux::net::SocketAddrExt;
    use std::os::unix::net::{SocketAddr, UnixListener};
    use std::thread;

    let address = std::net::TcpListener::bind(support::own_address())
        .unwrap()
        .local_addr()
        .unwrap();
    let name = SocketAddr::from_abstract_name(format!("rumord/admin/{address}")).unwrap();
    let squatter = UnixListener::bind_addr(&name).unwrap();
    let answer = thread::spawn(move || squatter.accept().unwrap().0.write_all(b"wrong").unwrap());

    let dir = Dir::new();
    let config = dir.write("rumord.toml", "log_level = 'error'");
    let agent = encrypted(&dir, &["--config", &config, "--http", &address.to_string()]);
    clean(&agent.command(&["keys", "install", &keygen(), "--config", &config]));

    assert!(failed(&agent.command(&["keys", "install", &keygen()]), 1).contains("needs root"));
    answer.join().unwrap();
}
