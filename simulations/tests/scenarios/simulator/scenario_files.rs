//! Scenario files: their faults take effect, their checks can fail, and mistakes are located.

use super::workspace::{Workspace, assert_contains, figure, repository, shell};

/// A file with the fault on line 3 and the check on line 6.
fn file(fault: &str, check: &str) -> String {
    format!("nodes = 6\nfaults = [\n{{ at = 1, {fault} }},\n]\nchecks = [\n{{ {check} }},\n]\n")
}

#[test]
fn the_files_of_the_namespace_tests_hold_or_need_real_agents() {
    let mut held = 0;
    let directory = repository().join("tests/netns/scenarios");
    for entry in directory.read_dir().unwrap() {
        let name = entry.unwrap().file_name();
        let output = shell(
            &directory,
            &format!("rumord-sim scenario {}", name.display()),
        );
        if output.status.success() {
            held += 1;
        } else {
            assert_contains(
                &String::from_utf8_lossy(&output.stderr),
                "needs real agents",
            );
        }
    }
    assert!(held >= 4, "{held}");
}

#[test]
fn every_kind_of_check_can_fail() {
    let space = Workspace::new("failing-checks");
    for (check, reason) in [
        (
            "check = 'status', within = 4, member = 'n2', status = 'dead'",
            "lists n2 as suspect",
        ),
        (
            "check = 'status', at = 9, within = 1, on = 'n2', status = 'alive'",
            "no observer",
        ),
        (
            "check = 'reported', within = 4, member = 'n2', status = 'dead'",
            "n2 was not reported",
        ),
        (
            "check = 'deaths', at_most = 0, except = 'n3'",
            "declared n2 dead",
        ),
        (
            "check = 'agreement', at = 1, within = '2s'",
            "not within 2s",
        ),
    ] {
        space.write("s.toml", &file("fault = 'crash', nodes = ['n2']", check));
        let text = space.exits(1, "scenario s.toml");
        assert_contains(&text, "FAILED s.toml:6: ");
        assert_contains(&text, reason);
    }
}

#[test]
fn unexplained_deaths_and_exceeded_bounds_fail_without_a_check() {
    let space = Workspace::new("implicit-checks");
    let fault = "for = 60, fault = 'delay', ms = 20000, nodes = 'n2'";
    let bounds = "bounds = { suspicions = 0, agreement_seconds = 0 }";
    space.write(
        "s.toml",
        &(file(fault, "check = 'deaths', at_most = 99") + bounds),
    );
    let text = space.exits(1, "scenario s.toml");
    for expected in [
        "unexplained death: ",
        "exceed the bound of 0",
        "final agreement after: not within",
    ] {
        assert_contains(&text, expected);
    }
}

#[test]
fn a_death_is_false_if_the_member_was_running() {
    let space = Workspace::new("false-deaths");
    for (fault, dead, running) in [
        ("fault = 'partition', side = 'n1..n3'", 6.0, 6.0),
        ("fault = 'stop', nodes = 'n2'", 1.0, 1.0),
        ("fault = 'crash', nodes = 'n2'", 1.0, 0.0),
    ] {
        let faults = format!("nodes = 6\nfaults = [{{ at = 1, for = 40, {fault} }}]");
        space.write("s.toml", &faults);
        let text = space.run("scenario s.toml --out .");
        let labels = [
            "members declared dead",
            "false deaths",
            "unexplained deaths",
        ];
        assert_eq!(labels.map(|it| figure(&text, it)), [dead, running, 0.0]);
        let figures = &space.records("scenario.jsonl")[0]["figures"];
        assert_eq!(figures["false deaths"], "0");
        assert_eq!(
            figures["members falsely declared dead"],
            running.to_string()
        );
    }
}

#[test]
fn an_eviction_is_reported_and_is_no_false_death() {
    let text = Workspace::new("evictions").run("scenario lossy-node");
    let labels = ["members evicted for packet loss", "false deaths"];
    assert_eq!(labels.map(|it| figure(&text, it)), [1.0, 0.0]);
}

#[test]
fn a_failure_and_a_return_change_each_alive_set_twice() {
    let space = Workspace::new("alive-sets");
    space.write(
        "pause.toml",
        "faults = [{ at = 1, for = 12, fault = 'stop', nodes = 'n2' }]",
    );
    let text = space.run("scenario pause.toml --nodes 10");
    assert_contains(&text, "1.8 on average, at most 2");
}

#[test]
fn a_failed_agreement_names_a_member_that_is_still_evicted() {
    let space = Workspace::new("still-evicted");
    let file = |seconds: u32| {
        let loss = "at = 0, for = 300, fault = 'loss', percent = 60";
        format!(
            "nodes = 20\nbounds = {{ agreement_seconds = {seconds} }}\n\
             faults = [{{ {loss}, nodes = 'n3' }}, {{ {loss}, from = 'n3' }}]"
        )
    };

    space.write("short.toml", &file(1));
    let text = space.exits(1, "scenario short.toml");
    assert_contains(&text, "n3 was evicted for packet loss");
    assert_contains(&text, "`bounds.agreement_seconds`");

    space.write("long.toml", &file(600));
    space.run("scenario long.toml");
}

#[test]
fn a_scenario_follows_the_size_or_names_a_larger_one() {
    let space = Workspace::new("ranges");
    let fault =
        |nodes| format!("faults = [{{ at = 1, for = 30, fault = 'crash', nodes = '{nodes}' }}]");
    space.write("open.toml", &fault("n6.."));
    assert_eq!(
        figure(
            &space.run("scenario open.toml --nodes 8"),
            "members declared dead"
        ),
        3.0
    );
    assert_contains(
        &space.exits(2, "scenario open.toml --nodes 5"),
        "at least 6 members",
    );
}

#[test]
fn faults_take_effect_and_end() {
    let space = Workspace::new("faults");
    for (fault, status) in [
        ("'stop'", "dead"),
        ("'kill'", "dead"),
        ("'crash'", "dead"),
        ("'block_io'", "dead"),
        ("'block'", "dead"),
        ("'partition'", "dead"),
        ("'loss', percent = 100", "dead"),
        ("'leave'", "left"),
        ("'starve'", "suspect"),
    ] {
        let check = format!("check = 'reported', within = 20, member = 'n2', status = '{status}'");
        space.write(
            "s.toml",
            &file(&format!("for = 20, nodes = 'n2', fault = {fault}"), &check),
        );
        let text = space.run("scenario s.toml");
        assert_contains(&text, "final agreement after");
        assert_eq!(text, space.run("scenario s.toml"));
    }
    let traffic = |fault| {
        space.write(
            "s.toml",
            &file(
                &format!("for = 20, fault = {fault}"),
                "check = 'deaths', at_most = 0",
            ),
        );
        figure(&space.run("scenario s.toml"), "bytes per member and second")
    };
    let quiet = traffic("'twice', percent = 0");
    for fault in [
        "'twice', percent = 100",
        "'flip', percent = 20",
        "'block', from = 'n1', only = 'udp'",
    ] {
        assert!(traffic(fault) > 1.1 * quiet, "{fault}");
    }
}

#[test]
fn a_kill_is_suspected_at_once_unless_exit_detection_is_off() {
    let space = Workspace::new("kill");
    let check = "at = 1, within = 9, check = 'status', member = 'n2..n3', status = 'suspect'";
    space.write("s.toml", &file("fault = 'kill', nodes = 'n2..n3'", check));
    let seconds = |options| {
        figure(
            &space.run(&format!("scenario s.toml {options}")),
            "by all members after",
        )
    };
    let (on, off) = (seconds(""), seconds("--set exit_detection=off"));
    assert!(on < 0.1 && off > 0.5, "{on}, {off}");
}

#[test]
fn labels_describe_checks_and_exported_keys_stay() {
    let space = Workspace::new("labels");
    space.write(
        "s.toml",
        &file("fault = 'block', for = 1", "check = 'deaths', at_most = 0"),
    );
    let text = space.run("scenario s.toml --out .");
    assert_eq!(
        figure(
            &text,
            "from 0 s: most times that one member was declared dead"
        ),
        0.0
    );
    let figures = &space.records("scenario.jsonl")[0]["figures"];
    assert_eq!(figures["from 0s: deaths of all on all"], "0");
}

#[test]
fn mistakes_name_the_line_and_the_remedy() {
    let space = Workspace::new("mistakes");
    let fault = |text| (file(text, "check = 'deaths', at_most = 0"), 3);
    let check = |text| (file("fault = 'block'", text), 6);
    let top = |text| (format!("nodes = 6\n{text}"), 2);
    for ((text, line), remedy) in [
        (fault("fault = 'explode'"), "expected one of `loss`"),
        (fault("fault = 'kill', nodes = ['n7']"), "use n1 to n6"),
        (fault("fault = 'crash', node = 'n1'"), "every fault takes"),
        (fault("fault = 'kill'"), "add a list"),
        (fault("fault = 'kill', nodes = 'zone:b'"), "define zones"),
        (fault("fault = 'stop', nodes = 'n1'"), "add its length"),
        (fault("fault = 'loss', percent = 101"), "0 to 100"),
        (fault("fault = 'block', for = -1"), "up to a week"),
        (fault("fault = 'block', times = 2"), "give `every`"),
        (
            fault("fault = 'block', times = 60000, every = 1"),
            "shorten it",
        ),
        (
            fault("fault = 'kill', nodes = 'n1', times = 2, every = 1"),
            "change `at`",
        ),
        (fault("fault = 'disk_full'"), "needs real agents"),
        (check("check = 'agreement'"), "such as within = 10"),
        (
            check("check = 'status', within = 1, status = 'up'"),
            "alive, suspect",
        ),
        (top("latency = '40'"), "such as 40ms"),
        (top("flags = ['--relays', '99']"), "1 to 16"),
        (
            top("events_per_second = nan\nduration = 1"),
            "expected 0 to",
        ),
        ((String::new(), 1), "nothing to run"),
        (top("fautls = []"), "`faults`"),
        (top("[[faults]]\nfault = 'block'"), "`at`; add it"),
    ] {
        space.write("s.toml", &text);
        let message = space.exits(2, "scenario s.toml");
        assert_contains(&message, &format!("s.toml:{line}: "));
        assert_contains(&message, remedy);
    }
}
