//! `rumord lock` and `flock` in an interactive shell.

use std::fs;
use std::time::Duration;

use support::terminal::Terminal;
use support::{Dir, binary, poll, tools};

use super::start_group;

const TTL: Duration = Duration::from_secs(8);
const JOB: &str = "echo started >>log; read line; echo \"read $line\" >>log; exit 3\n";
const LOOP: &str = "for i in 1 2; do $LOCK sh job; done; echo survived >>log\n";
/// The keys to press, and the lines that the job and the shell's prompt then log.
const SESSION: &[(&[&str], &str)] = &[
    (&[], "status 0\n"),
    (&["$LOCK sh job", "C-j"], "started\n"),
    (&["one", "C-j"], "read one\nstatus 3\n"),
    (&["$LOCK sh job", "C-j"], "started\n"),
    (&["C-z"], "status 148\n"),
    (&["fg", "C-j", "two", "C-j"], "read two\nstatus 3\n"),
    (&["$LOCK sh job & wait $!", "C-j"], "started\nstatus 149\n"),
    (&["fg", "C-j", "three", "C-j"], "read three\nstatus 3\n"),
    (&["bash loop", "C-j"], "started\n"),
    (&["C-c"], "status 130\n"),
    // Another part of the pipeline keeps the terminal.
    (&["$LOCK yes | sh job </dev/tty", "C-j"], "started\n"),
    (&["four", "C-j"], "read four\nstatus 3\n"),
];

/// Runs the session with `lock` before each command. A suspended job rests for `suspension`.
fn run_session(lock: &str, suspension: Duration) {
    let dir = Dir::new();
    dir.write("job", JOB);
    dir.write("loop", LOOP);
    let log = dir.write("log", "");
    let shell = format!(
        "cd '{}' && exec env HISTFILE= LOCK='{lock}' PROMPT_COMMAND='echo \"status $?\" >>log' \
         bash --norc -i",
        dir.path("")
    );
    let Some(terminal) = Terminal::open(&shell, (120, 50)) else {
        return;
    };
    let mut expected = String::new();
    for (keys, lines) in SESSION {
        if !keys.is_empty() {
            terminal.keys(keys);
        }
        expected += lines;
        let logged = poll(lines, || {
            let logged = fs::read_to_string(&log).unwrap();
            (logged.lines().count() >= expected.lines().count()).then_some(logged)
        });
        assert_eq!(logged, expected, "{}", terminal.screen());
        if *keys == ["C-z"] {
            std::thread::sleep(suspension);
        }
    }
}

#[test]
fn input_suspension_and_interrupts_work_as_with_flock() {
    if tools::has("flock", "util-linux") {
        run_session("flock file", Duration::ZERO);
    }
    let (_, agents) = start_group();
    let (program, http, ttl) = (binary::path(), &agents[3].http, TTL.as_secs());
    run_session(
        &format!("{program} lock job --http {http} --ttl {ttl}s --"),
        TTL,
    );
}
