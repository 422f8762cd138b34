//! The signals and exit statuses of `rumord lock` and of everything that its command starts.

use std::os::unix::process::ExitStatusExt;
use std::thread::sleep;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use serde_json::Value;
use support::locks::{Api, Wrapper};
use support::poll;
use support::process::children;
use support::system::is_running;

use super::start_group;

/// Prints the id of the guard, and then those of a process in another session, an orphan in another
/// session and a process in another group.
const SCATTERED: &str = "echo $PPID; work='echo $$; exec sleep 120'; setsid sh -c \"$work\" & \
                         (setsid sh -c \"$work\" &); timeout 1h sh -c \"$work\"; echo done";
/// A signal to the process group is not forwarded to processes that have only just started.
const MATURITY: Duration = Duration::from_millis(150);

#[test]
fn descendants_in_other_groups_and_sessions_end_before_the_lock_is_free() {
    let (_, agents) = start_group();
    let (http, api) = (&agents[3].http, Api::new(&agents[3].http));
    let cases = [
        ("term", Some(143)),
        ("group-term", Some(143)),
        ("interrupt", None),
        ("group-kill", None),
        ("guard-kill", Some(69)),
        ("lost", Some(69)),
    ];
    for (name, code) in cases {
        let flags = [name, "--ttl", "8s"];
        let mut wrapper = Wrapper::start_by(&["setsid"], http, &flags, SCATTERED);
        let [guard, workers @ ..] = [(); 4].map(|()| wrapper.pids()[0]);
        let group = Pid::from_child(&wrapper.process);
        sleep(MATURITY);
        match name {
            "term" => wrapper.signal(Signal::TERM),
            "group-term" => kill_process_group(group, Signal::TERM).unwrap(),
            "interrupt" => kill_process_group(group, Signal::INT).unwrap(),
            "group-kill" => kill_process_group(group, Signal::KILL).unwrap(),
            "guard-kill" => kill_process(guard, Signal::KILL).unwrap(),
            _ => wrapper.signal(Signal::STOP),
        }
        poll("a free lock", || {
            api.get(&format!("/v1/locks/{name}"))
                .is_null()
                .then_some(())
        });
        assert!(!workers.iter().any(is_running), "{name}");
        wrapper.signal(Signal::CONT);
        assert_eq!(wrapper.exit_code(), code, "{name}");
    }
}

#[test]
fn the_command_gets_each_signal_once_however_it_is_addressed() {
    let (_, agents) = start_group();
    let script = "trap 'echo term' TERM; trap 'echo marker' USR1; echo $$; \
                  while :; do sleep 0.05; done";
    let mut wrapper = Wrapper::start_by(&["setsid"], &agents[3].http, &["job"], script);
    let (command, own) = (wrapper.pids()[0], Pid::from_child(&wrapper.process));
    let helpers = children(own);
    let each = |pids: &[Pid]| {
        pids.iter()
            .for_each(|pid| kill_process(*pid, Signal::TERM).unwrap());
    };
    for recipients in ["group", "wrapper", "service", "group", "wrapper"] {
        match recipients {
            "group" => kill_process_group(own, Signal::TERM).unwrap(),
            "wrapper" => each(&[own]),
            _ => each(&[&helpers[..], &[command, own]].concat()),
        }
        assert_eq!(wrapper.line(), "term", "{recipients}");
        // The first marker can overtake a repeated signal.
        for _ in 0..2 {
            wrapper.signal(Signal::USR1);
            assert_eq!(wrapper.line(), "marker", "{recipients}");
        }
    }
    wrapper.signal(Signal::INT);
    let status = wrapper.process.wait_for_end();
    assert_eq!(status.signal(), Some(Signal::INT.as_raw()));
}

#[test]
fn ignored_signals_and_inherited_children_are_left_alone() {
    let (cluster, agents) = start_group();
    let http = &agents[3].http;
    let ignoring = ["env", "--ignore-signal=CHLD,HUP"];
    let mut wrapper = Wrapper::start_by(&ignoring, http, &["job"], "kill -HUP $$; exit 7");
    assert_eq!(wrapper.exit_code(), Some(7));

    let with_child = ["sh", "-c", "sleep 120 & echo $!; exec \"$@\"", "sh"];
    let mut wrapper = Wrapper::start_by(&with_child, http, &["job"], "echo $PPID; read _");
    let [bystander, guard] = [(); 2].map(|()| wrapper.pids()[0]);
    kill_process(guard, Signal::KILL).unwrap();
    assert_eq!(wrapper.exit_code(), Some(69));
    assert!(is_running(&bystander));
    kill_process(bystander, Signal::KILL).unwrap();

    let script = cluster.dir.write_with_mode("plain", "exit $1\n", 0o755);
    let flags = ["lock", "job", "--http", http, "--", &script, "9"];
    let output = support::binary::run(&flags, &[]);
    assert_eq!(output.status.code(), Some(9), "{output:?}");
    assert_eq!(Api::new(http).get("/v1/locks/job"), Value::Null);
}

#[test]
fn a_signal_to_the_group_spares_the_cleanup_that_it_starts() {
    let (_, agents) = start_group();
    for signal in [Signal::TERM, Signal::INT] {
        for ending in [";", "&"] {
            let script = format!(
                "clean() {{ timeout 1h sleep 0.5; echo cleaned $?; }}; \
                 trap 'clean {ending} exit 1' TERM INT; echo started; while :; do sleep 0.05; done"
            );
            let mut wrapper = Wrapper::start_by(&["setsid"], &agents[3].http, &["job"], &script);
            wrapper.line();
            kill_process_group(Pid::from_child(&wrapper.process), signal).unwrap();
            assert_eq!(wrapper.line(), "cleaned 0", "{signal:?} {ending}");
            assert_eq!(wrapper.exit_code(), Some(1));
        }
    }
}

#[test]
fn signals_that_do_not_ask_for_termination_stay_in_the_group_of_the_command() {
    let (_, agents) = start_group();
    // The second command makes itself the leader of a new group.
    for prefix in ["", "perl -e 'setpgrp; exec @ARGV'"] {
        let script = format!(
            "exec {prefix} sh -c 'trap \"echo got\" HUP USR1 USR2; \
             setsid sh -c \"echo \\$\\$; exec sleep 120\" & while :; do sleep 0.05; done'"
        );
        let mut wrapper = Wrapper::start_by(&["setsid"], &agents[3].http, &["job"], &script);
        let detached = wrapper.pids()[0];
        for signal in [Signal::HUP, Signal::USR1, Signal::USR2] {
            wrapper.signal(signal);
            assert_eq!(wrapper.line(), "got");
            assert!(is_running(&detached), "{signal:?}");
        }
        wrapper.signal(Signal::TERM);
        assert_eq!(wrapper.exit_code(), Some(143));
        assert!(!is_running(&detached));
    }
}
