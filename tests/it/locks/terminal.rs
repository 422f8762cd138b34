//! `rumord lock` and `flock` in an interactive shell.

use std::fs;
use std::time::Duration;

use support::terminal::Terminal;
use support::{Dir, binary, poll, tools};

use super::start_voters;

const TTL: Duration = Duration::from_secs(10);
const JOB: &str = "echo started >>log; read line; echo \"read $line\" >>log; exit 3\n";
const LOOP: &str = "for i in 1 2; do $LOCK sh job; done; echo survived >>log\n";
/// Answers SIGTSTP with SIGSTOP.
const STOPPER: &str = "trap 'kill -STOP $$' TSTP; echo started >>log; \
                       until [ -e resumed ]; do sleep 0.05 & wait; done; exit 4\n";
/// The keys to press, and the lines that the job and the shell's prompt then log.
type Session = &'static [(&'static [&'static str], &'static str)];
const SESSION: Session = &[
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
/// `timeout` leaves the job's process group, so it keeps running.
const UNSTOPPED: Session = &[
    (&[], "status 0\n"),
    (&["$LOCK timeout 2m sh stopper", "C-j"], "started\n"),
    (&["C-z"], "status 148\n"),
    (&[":>resumed; fg", "C-j"], "status 4\n"),
];
const SELF_STOPPED: Session = &[
    UNSTOPPED[0],
    (&["$LOCK sh stopper", "C-j"], "started\n"),
    UNSTOPPED[2],
    UNSTOPPED[3],
];

/// Runs the session with `lock` before each command. A suspended job rests for `suspension`.
fn run_session(session: Session, lock: &str, suspension: Duration) {
    let dir = Dir::new();
    dir.write("job", JOB);
    dir.write("loop", LOOP);
    dir.write("stopper", STOPPER);
    let log = dir.write("log", "");
    let shell = format!(
        "cd '{}' && exec env HISTFILE= LOCK='{lock}' PROMPT_COMMAND='echo \"status $?\" >>log' \
         bash --norc -i",
        dir.path("")
    );
    let terminal = Terminal::open(&shell, (120, 50));
    let mut expected = String::new();
    for (keys, lines) in session {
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

fn compare_with_flock(session: Session) {
    tools::require("flock");
    run_session(session, "flock file", Duration::ZERO);

    let (_slot, _, agents) = start_voters();
    let (program, http, ttl) = (binary::path(), &agents[2].http, TTL.as_secs());
    run_session(
        session,
        &format!("{program} lock job --http {http} --ttl {ttl}s --"),
        TTL,
    );
}

#[test]
#[ignore = "needs flock and tmux"]
fn input_suspension_and_interrupts_work_as_with_flock() {
    compare_with_flock(SESSION);
}

#[test]
#[ignore = "needs flock and tmux"]
fn a_suspended_job_keeps_the_lock_while_its_command_runs_on() {
    compare_with_flock(UNSTOPPED);
}

#[test]
#[ignore = "needs flock and tmux"]
fn a_suspended_job_keeps_the_lock_when_its_command_stops_itself() {
    compare_with_flock(SELF_STOPPED);
}
