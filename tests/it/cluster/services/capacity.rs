//! Saved registrations that reach or exceed the limits.

use std::fs;
use std::hash::{DefaultHasher, Hash, Hasher};

use serde_json::{Value, json};
use support::{Agent, Dir, poll};

use super::{get, put, run};

/// Text that does not compress well.
fn noise(seed: usize, words: usize) -> String {
    let word = |number| {
        let mut hasher = DefaultHasher::new();
        (seed, number).hash(&mut hasher);
        format!("{:016x}", hasher.finish())
    };
    (0..words).map(word).collect()
}

/// Registers `s0`, `s1` and so on until one is too large. Returns their number and the error.
fn fill(agent: &Agent, query: &str, service: impl Fn(usize) -> Value) -> (usize, String) {
    let refused = (0..200).find_map(|number| {
        match put(
            agent,
            &format!("services/s{number}{query}"),
            &service(number),
        ) {
            (201, _) => None,
            (413, error) => Some((number, error)),
            other => panic!("{other:?}"),
        }
    });
    refused.expect("there is a limit")
}

fn published(agent: &Agent) -> usize {
    get(agent, "/v1/services")["instances"]
        .as_array()
        .unwrap()
        .len()
}

#[test]
fn saved_instances_that_no_longer_fit_are_withheld_until_there_is_room() {
    let dir = Dir::new();
    let start =
        |flags: &[&str]| Agent::start("n1", &[&["--data-dir", &dir.path("n1")], flags].concat());
    let mut agent = start(&[]);
    let service = |seed| json!({"port": 1, "tags": [noise(seed, 60), noise(seed + 999, 60)]});
    let (count, _) = fill(&agent, "?persist", service);
    agent.kill();

    let settings = dir.path("n1.toml");
    let configured = format!(
        "[[service]]\nname = 'new'\nport = 1\ntags = ['{}']",
        noise(500, 350)
    );
    fs::write(&settings, configured).unwrap();
    let mut agent = start(&["--config", &settings]);
    assert_eq!(get(&agent, "/v1/self/services/new")["port"], 1);
    assert!((count - 5..count).contains(&published(&agent)));
    // The last instance in the order of IDs is among those withheld.
    run(&agent, "service remove s9");
    agent.kill();

    let agent = start(&["--config", &settings]);
    assert!(published(&agent) < count);
    fs::write(&settings, "# No services").unwrap();
    agent.signal(rustix::process::Signal::HUP);
    poll("all instances", || {
        (published(&agent) == count - 1).then_some(())
    });
}

#[test]
fn saved_tags_that_no_longer_fit_are_set_aside() {
    let dir = Dir::new();
    let data = ["--data-dir", &dir.path("n1")];
    let mut agent = Agent::start("n1", &data);
    run(&agent, "service add web --port 1 --persist");
    let tags = json!({"saved": "x".repeat(522_000)});
    assert_eq!(put(&agent, "tags?persist", &tags).0, 200);
    agent.kill();
    let tag = format!("--tag=new={}", "x".repeat(4000));
    let agent = Agent::start("n1", &[&data[..], &[&tag]].concat());
    assert_eq!(published(&agent), 1);
    let copy = fs::read_to_string(dir.path("n1/services.json.oversized"));
    assert!(copy.unwrap().contains("\"saved\""));
}

/// The agent has no data directory, because a busy machine may not save 4 MB within the registry's timeout.
#[test]
fn check_definitions_beyond_their_budget_are_refused() {
    let agent = Agent::start("n1", &[]);
    let service = json!({"port": 1, "checks": [{"ttl": "1h", "body": "x".repeat(250_000)}]});
    let (count, error) = fill(&agent, "", |_| service.clone());
    assert!(
        error.contains("check definitions exceed the limit"),
        "{error}"
    );
    assert_eq!((count, published(&agent)), (16, 16));
}
