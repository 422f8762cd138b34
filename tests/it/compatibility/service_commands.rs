//! `service watch` and `wait --service` with released agents.

use std::process::Stdio;

use support::tools::{clean, failed};
use support::{Lines, Process, Starting, binary};

use super::Release;

#[test]
#[ignore = "needs released binaries"]
fn a_released_agent_can_be_watched_and_awaited() {
    for release in Release::ALL {
        let Some(program) = release.selected() else {
            continue;
        };
        let agent = Starting::spawn_program(&[&program], "n1", &["--service=web=80"]).ready();
        if release < Release::V0_3 {
            for line in ["wait --service web", "service watch web --instance-tag a"] {
                let error = failed(&agent.command_line(line), 1);
                assert!(error.contains("older than 0.3.0"), "{error}");
            }
            continue;
        }
        clean(&agent.command_line("wait --service web --member n1 --id web --converged"));

        let mut command = binary::command();
        command.args(["service", "watch", "web", "--http", &agent.http]);
        let mut watch = Process::spawn_logged("watch", command.stdout(Stdio::piped()));
        let mut lists = Lines::of(&mut watch.stdout);
        assert!(lists.next().unwrap().contains(r#""port":80"#));
        clean(&agent.command_line("service disable web"));
        assert!(lists.next().unwrap().contains(r#""instances":[]"#));

        if release <= Release::V0_5 {
            let error = failed(&agent.command_line("service watch web --nearby"), 1);
            assert!(error.contains("upgrade it, or omit --nearby"), "{error}");
        }
    }
}
