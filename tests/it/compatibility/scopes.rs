//! A release that does not know scopes must not treat a scoped token as one with full rights.

use std::process::{Command, Stdio};

use support::{Dir, Process};

use super::Release;

#[test]
#[ignore = "needs released binaries"]
fn releases_without_scopes_refuse_a_token_file_with_them() {
    let dir = Dir::new();
    let releases = [Release::V0_1, Release::V0_2];
    for program in releases.into_iter().filter_map(Release::selected) {
        for line in [
            "app:0123456789abcdef read",
            "app:0123456789abcdef\tservices:web",
            "certificate app read",
            "certificate spiffe://prod/app locks:a",
        ] {
            let file = dir.secret("tokens", &format!("ops:fedcba9876543210\n{line}\n"));
            let mut command = Command::new(&program);
            command.env_clear();
            command.args(["agent", "--name", "n1", "--bind", "127.0.0.1:0"]);
            command.args(["--http", "127.0.0.1:0", "--http-token-file", &file]);
            let mut agent = Process::spawn(command.stderr(Stdio::piped()));
            assert_eq!(agent.wait_for_end().code(), Some(78), "{program}: {line}");
            let said = String::from_utf8(agent.output().stderr).unwrap();
            assert!(said.contains("tokens:2:"), "{said}");
        }
    }
}
