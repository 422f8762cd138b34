//! The signals and exit statuses of `rumord lock` and of everything that its command starts.

use std::os::unix::process::ExitStatusExt;
use std::thread::sleep;
use std::time::{Duration, Instant};

use axum::http::Method;
use rustix::process::{Pid, Signal, getsid, kill_process, kill_process_group};
use support::locks::Wrapper;
use support::process::children;
use support::system::is_running;
use support::{Dir, poll, recipes};

use super::mock::{LONG_TTL, MockAgent, SHORT_TTL};

/// Prints the id of the guard, and then those of a process in another session, an orphan in another
/// session and a process in another group.
const SCATTERED: &str = "echo $PPID; work='echo $$; exec sleep 120'; setsid sh -c \"$work\" & \
                         (setsid sh -c \"$work\" &); timeout 1h sh -c \"$work\"; echo done";
/// Ignores SIGTERM, has a child, and prints the ids of the guard and both processes.
const STUBBORN: &str = "trap '' TERM; sleep 120 & echo $PPID $$ $!; wait";
/// A signal to the process group is not forwarded to processes that have only just started.
const MATURITY: Duration = Duration::from_millis(150);

/// Waits until the guard has left the job's group, which it does just after starting the command.
pub(super) fn await_detached(guard: Pid) {
    poll("the guard's own session", || {
        (getsid(Some(guard)) == Ok(guard)).then_some(())
    });
}

fn await_end(processes: &[Pid]) {
    poll("the end of all processes", || {
        (!processes.iter().any(is_running)).then_some(())
    });
}

#[test]
fn descendants_in_other_groups_and_sessions_end_before_the_lock_is_free() {
    let cases = [
        ("term", Some(143)),
        ("group-term", Some(143)),
        ("interrupt", None),
        ("group-kill", None),
        ("guard-kill", Some(69)),
    ];
    for (name, code) in cases {
        let agent = MockAgent::granting(LONG_TTL);
        let mut wrapper = Wrapper::start_by(&["setsid"], &agent.http, &["job"], SCATTERED);
        let [guard, workers @ ..] = [(); 4].map(|()| wrapper.pids()[0]);
        let group = Pid::from_child(&wrapper.process);
        await_detached(guard);
        sleep(MATURITY);
        match name {
            "term" => wrapper.signal(Signal::TERM),
            "group-term" => kill_process_group(group, Signal::TERM).unwrap(),
            "interrupt" => kill_process_group(group, Signal::INT).unwrap(),
            "group-kill" => kill_process_group(group, Signal::KILL).unwrap(),
            _ => kill_process(guard, Signal::KILL).unwrap(),
        }
        if name == "group-kill" {
            // Nobody is left to release the lock, and its lease outlasts this wait.
            await_end(&workers);
        } else {
            agent.await_request(&Method::DELETE);
            assert!(!workers.iter().any(is_running), "{name}");
        }
        assert_eq!(wrapper.exit_code(), code, "{name}");
    }
}

/// The namespace tests check that the processes end before a successor starts.
#[test]
fn no_process_outlives_a_killed_or_stopped_wrapper_or_a_killed_guard() {
    let agent = MockAgent::granting(SHORT_TTL);
    let scripts = [STUBBORN, STUBBORN, STUBBORN, SCATTERED];
    let mut wrappers = scripts.map(|script| Wrapper::start(&agent.http, &["job"], script));
    let [stubborn @ .., scattered] = &mut wrappers;
    let pids = stubborn.each_mut().map(Wrapper::pids);
    let scattered = [(); 4].map(|()| scattered.pids()[0]);
    agent.await_request(&Method::PUT);

    wrappers[0].signal(Signal::KILL);
    wrappers[1].signal(Signal::STOP);
    kill_process(pids[2][0], Signal::KILL).unwrap();
    wrappers[3].signal(Signal::STOP);
    await_end(&pids.concat());
    await_end(&scattered);

    wrappers[1].signal(Signal::CONT);
    wrappers[3].signal(Signal::CONT);
    assert_eq!(
        wrappers.each_mut().map(Wrapper::exit_code),
        [None, Some(69), Some(69), Some(69)]
    );
}

#[test]
fn the_command_gets_each_signal_once_however_it_is_addressed() {
    let agent = MockAgent::granting(LONG_TTL);
    let script = "trap 'echo term' TERM; trap 'echo marker' USR1; echo $$; \
                  while :; do sleep 0.05; done";
    let mut wrapper = Wrapper::start_by(&["setsid"], &agent.http, &["job"], script);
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
    let (agent, dir) = (MockAgent::granting(LONG_TTL), Dir::new());
    let http = &agent.http;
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
    agent.assert_released();

    let script = recipes::install(&dir, "plain", "exit $1\n");
    let flags = ["lock", "job", "--http", http, "--", &script, "9"];
    let output = support::binary::run(&flags, &[]);
    assert_eq!(output.status.code(), Some(9), "{output:?}");
    agent.assert_released();
}

#[test]
fn a_signal_to_the_group_spares_the_cleanup_that_it_starts() {
    // The wrapper forwards a signal 100 ms after it has noticed it, and spares the processes that started
    // up to 100 ms before that. Their start times have a resolution of 10 ms.
    const PROMISED_DELAY: Duration = Duration::from_millis(190);

    let agent = MockAgent::granting(LONG_TTL);
    for signal in [Signal::TERM, Signal::INT] {
        for ending in [";", "&"] {
            let script = format!(
                "clean() {{ timeout 1h sleep 0.5; echo cleaned $?; }}; \
                 trap 'clean {ending} exit 1' TERM INT; echo $PPID; \
                 env --default-signal setsid sh -c 'echo $$; exec sleep 120' & \
                 while :; do sleep 0.05; done"
            );
            let mut wrapper = Wrapper::start_by(&["setsid"], &agent.http, &["job"], &script);
            let [guard, detached] = [(); 2].map(|()| wrapper.pids()[0]);
            await_detached(guard);
            sleep(MATURITY);

            let sent = Instant::now();
            kill_process_group(Pid::from_child(&wrapper.process), signal).unwrap();
            await_end(&[detached]);
            if sent.elapsed() < PROMISED_DELAY {
                assert_eq!(wrapper.line(), "cleaned 0", "{signal:?} {ending}");
            }
            assert_eq!(wrapper.exit_code(), Some(1));
        }
    }
}

#[test]
fn signals_that_do_not_ask_for_termination_stay_in_the_group_of_the_command() {
    let agent = MockAgent::granting(LONG_TTL);
    // The second command makes itself the leader of a new group.
    for prefix in ["", "perl -e 'setpgrp; exec @ARGV'"] {
        let script = format!(
            "exec {prefix} sh -c 'trap \"echo got\" HUP USR1 USR2; \
             setsid sh -c \"echo \\$\\$; exec sleep 120\" & while :; do sleep 0.05; done'"
        );
        let mut wrapper = Wrapper::start_by(&["setsid"], &agent.http, &["job"], &script);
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
