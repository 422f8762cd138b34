//! Keyed member state beside released agents. Those before 0.4.0 know only whole records.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use support::{Agent, BOUND, Dir, Starting, binary, member, poll};

use super::{Release, get_json};

const INSTANCES: usize = 20;

fn put_tags(agent: &Agent, count: usize, value: &str) -> u16 {
    let tags = BTreeMap::from_iter((0..count).map(|n| (format!("k{n:04}"), value)));
    agent
        .put("/v1/self/tags", &json!(tags).to_string())
        .unwrap()
        .status
}

fn register(agent: &Agent, name: &str, revision: usize) {
    let definition = json!({
        "port": 80, "tags": {"revision": revision.to_string()},
        "checks": [{"ttl": "1h", "status": "passing"}],
    });
    let response = agent
        .put(
            &format!("/v1/self/services/{name}"),
            &definition.to_string(),
        )
        .unwrap();
    assert!(response.status < 300, "{}", response.body);
}

fn assert_converges(agent: &Agent) {
    let output = agent.command(&["wait", "--converged", "--timeout", "60s"]);
    assert!(output.status.success(), "{output:?}");
}

fn count(table: &Value, name: &str, field: &str) -> usize {
    let value = &member(table, name)[field];
    value
        .as_array()
        .map(Vec::len)
        .or(value.as_object().map(|it| it.len()))
        .unwrap_or(0)
}

#[test]
#[ignore = "needs released binaries"]
fn an_older_agent_joins_members_whose_tags_exceed_a_record() {
    for program in Release::V0_3.and_earlier().filter_map(Release::selected) {
        let owner = Agent::start("owner", &[]);
        register(&owner, "web", 0);
        assert_eq!(put_tags(&owner, 1000, "a"), 200);
        let old = Starting::spawn_program(&[&program], "old", &["--join", &owner.gossip]).ready();
        old.wait_for("the service", |table| {
            count(table, "owner", "services") == 1
        });
        let new = Agent::start("new", &["--join", &old.gossip]);
        new.wait_for("all tags", |table| count(table, "owner", "tags") == 1000);
        let report = String::from_utf8(new.command(&["doctor"]).stdout).unwrap();
        assert!(report.contains("more than 256 tags"), "{report}");

        assert_eq!(put_tags(&owner, 1001, "a"), 413);
        assert_eq!(put_tags(&owner, 1000, "b"), 200);
        let failed = owner.command(&["service", "report", "service:web", "critical"]);
        assert!(failed.status.success(), "{failed:?}");
        for agent in [&old, &new] {
            agent.wait_for("both changes", |table| {
                member(table, "owner")["tags"]["k0000"] == "b"
                    && count(table, "owner", "services") == 0
            });
            assert_converges(agent);
        }
        for command in [
            "service disable web",
            "maintenance on --for 1m --reason kernel",
        ] {
            let output = owner.command_line(command);
            assert!(output.status.success(), "{output:?}");
        }
        register(&owner, "db", 0);
        old.wait_for("the new service", |table| {
            count(table, "owner", "services") == 1
        });
    }
}

#[test]
#[ignore = "needs released binaries"]
fn tags_beyond_a_record_and_patches_pass_in_both_directions() {
    for program in Release::V0_4.and_later().filter_map(Release::selected) {
        let new = Agent::start("new", &[]);
        let old = Starting::spawn_program(&[&program], "old", &["--join", &new.gossip]).ready();
        support::all_alive([&old, &new]);
        for (name, owner, reader) in [("new", &new, &old), ("old", &old, &new)] {
            for n in 0..5 {
                assert_eq!(put_tags(owner, 1000 + n, "a"), 200);
                register(owner, &format!("s{n}"), n);
                reader.wait_for("both changes", |table| {
                    count(table, name, "tags") == 1000 + n
                        && count(table, name, "services") == n + 1
                });
            }
            assert_converges(owner);
            assert_eq!(reader.metric("rumord_rejected_total", &["metadata"]), 0.0);
        }
    }
}

/// Starts `program` as a member with large metadata.
fn start_with_services(
    program: &str,
    name: &str,
    dir: &Dir,
    seed: &Agent,
    has_checks: bool,
) -> Agent {
    let settings = dir.path(&format!("{name}.toml"));
    let mut flags = ["--join", &seed.gossip, "--data-dir", &dir.path(name)]
        .map(String::from)
        .to_vec();
    let names = (0..INSTANCES).map(|n| format!("a-service-with-a-long-name-{n}"));
    if has_checks {
        let check = "check = { ttl = '1h', status = 'passing' }";
        let text = names.map(|name| format!("[[service]]\nname = '{name}'\nport = 80\n{check}\n"));
        std::fs::write(&settings, String::from_iter(text)).unwrap();
        flags.extend(["--config".into(), settings]);
    } else {
        flags.extend(names.flat_map(|name| ["--service".into(), format!("{name}=80")]));
    }
    let flags: Vec<_> = flags.iter().map(String::as_str).collect();
    Starting::spawn_program(&[program], name, &flags).ready()
}

/// Whether `reader` offers all instances of the member `name`.
fn offers_all(reader: &Agent, name: &str, has_catalog: bool) -> bool {
    let table = get_json(reader, "/v1/members");
    let in_catalog = || {
        let catalog = get_json(reader, &format!("/v1/services?name={name}"));
        catalog["instances"]
            .as_array()
            .is_some_and(|it| it.len() == INSTANCES)
    };
    count(&table, name, "services") == INSTANCES && (!has_catalog || in_catalog())
}

#[test]
#[ignore = "needs released binaries"]
fn a_rolling_upgrade_and_a_rollback_under_load_keep_all_instances() {
    const NAMES: [&str; 2] = ["n1", "n2"];
    for release in Release::ALL {
        let Some(old) = release.selected() else {
            continue;
        };
        let (dir, busy, has_checks) = (
            Dir::new(),
            Agent::start("busy", &[]),
            release > Release::V0_1,
        );
        (0..INSTANCES).for_each(|n| register(&busy, &format!("s{n}"), 0));
        let start = |program, name| start_with_services(program, name, &dir, &busy, has_checks);
        let mut agents = NAMES.map(|name| start(&old, name));
        let is_complete = |reader: &Agent| {
            NAMES
                .iter()
                .chain(&["busy"])
                .all(|name| offers_all(reader, name, has_checks))
        };
        let settle = |agents: &[Agent]| {
            poll("all instances", || {
                agents.iter().chain([&busy]).all(is_complete).then_some(())
            })
        };
        settle(&agents);
        let (is_done, end) = (AtomicBool::new(false), Instant::now() + 2 * BOUND);
        thread::scope(|scope| {
            scope.spawn(|| {
                for revision in
                    (1..).take_while(|_| !is_done.load(Ordering::Relaxed) && Instant::now() < end)
                {
                    register(&busy, &format!("s{}", revision % INSTANCES), revision);
                    thread::sleep(Duration::from_millis(200));
                }
            });
            for program in [binary::path(), &old] {
                for (at, other) in [(0, 1), (1, 0)] {
                    agents[at].kill();
                    agents[at] = start(program, NAMES[at]);
                    poll("the restarted agent", || {
                        assert!(
                            offers_all(&agents[other], "busy", has_checks),
                            "{release:?}"
                        );
                        assert!(offers_all(&busy, NAMES[other], true), "{release:?}");
                        is_complete(&agents[at]).then_some(())
                    });
                    assert_converges(&busy);
                    settle(&agents);
                }
            }
            is_done.store(true, Ordering::Relaxed);
        });
        agents.iter().for_each(assert_converges);
    }
}
