//! `--tag` in every command that filters by tags.

use support::Agent;

const COMMANDS: [&[&str]; 3] = [&["members"], &["ring", "key"], &["query", "load"]];

fn start() -> Agent {
    let tags = ["--tag=zone=a", "--tag=lang=c++", "--tag=aws:type=m5.large"];
    let handler = "--event-handler=query:load=echo 1";
    let agent = Agent::start("node-1", &[&tags[..], &[handler]].concat());
    agent.wait_for_status("/readyz", 200);
    agent
}

/// Whether the command selects the agent, and its stderr.
fn run(agent: &Agent, command: &[&str], filter: &str) -> (bool, String) {
    let output = agent.command(&[command, &["--tag", filter]].concat());
    let is_selected = String::from_utf8_lossy(&output.stdout).contains("node-1");
    (is_selected, String::from_utf8_lossy(&output.stderr).into())
}

#[test]
fn every_command_accepts_the_same_forms() {
    let agent = start();
    for (filter, expected) in [
        ("zone", true),
        ("rack", false),
        ("zone=a", true),
        ("zone=b", false),
        ("zone:a", true),
        ("zone:.", false),
        ("zone~a|b", true),
        ("zone~b|c", false),
        ("lang:c++", true),
        ("aws:type", true),
        ("aws:type=m5.large", true),
        ("aws:type~m5.*", true),
        ("aws:type~m5", false),
    ] {
        for command in COMMANDS {
            let (is_selected, errors) = run(&agent, command, filter);
            assert_eq!(is_selected, expected, "{command:?} {filter}: {errors}");
        }
    }
    for command in COMMANDS {
        for (filter, cause) in [("~a", "invalid filter"), ("zone~(", "regular expression")] {
            let (_, errors) = run(&agent, command, filter);
            assert!(errors.contains(cause), "{command:?} {filter}: {errors}");
        }
    }
}

#[test]
fn equals_keeps_its_meaning_and_an_empty_result_names_the_other_form() {
    let agent = start();
    let [members, ring, query] = COMMANDS;
    assert!(run(&agent, query, "zone=a|b").0);
    for (command, filter, hint) in [
        (members, "zone=a|b", "--tag 'zone~a|b'"),
        (ring, "zone=a|b", "--tag 'zone~a|b'"),
        (query, "lang=c++", "--tag 'lang:c++'"),
    ] {
        let (is_selected, errors) = run(&agent, command, filter);
        assert!(!is_selected && errors.contains(hint), "{errors}");
    }
    assert_eq!(run(&agent, members, "lang=c++"), (true, String::new()));
    for invalid in ["zone", "=a", "zone=a&tag_pattern=zone=b"] {
        let answer = agent.get(&format!("/v1/ring/key?tag_pattern={invalid}"));
        assert_eq!(answer.unwrap().status, 400, "{invalid}");
    }
}
