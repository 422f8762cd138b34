//! Agents on hosts whose wall clock is wrong.

use support::event_log::{head, user_events};
use support::problems::failed_checks;
use support::{Agent, Dir, Starting, all_alive, count, poll, tools};

fn start_with_clock(setting: &str, name: &str, flags: &[&str]) -> Agent {
    Starting::spawn_by(&tools::with_fake_clock(setting), name, flags).ready()
}

fn wait_for_refusal(agent: &Agent) -> String {
    poll("a readiness error that names the clock", || {
        let response = agent.get("/readyz")?;
        (response.status == 503 && response.body.contains("clock")).then_some(response.body)
    })
}

#[test]
#[ignore = "needs faketime"]
fn a_joiner_with_a_slow_clock_sees_the_cluster() {
    for clock in ["FAKETIME=-2d", "FAKETIME=@1970-01-02 00:00:00"] {
        let dir = Dir::new();
        let seed = Agent::start("seed", &["--service", "web=8080"]);
        let (address, data) = (seed.gossip.clone(), dir.path("stored"));
        let join = ["--join", &address];
        let with_data = ["--join", &address, "--data-dir", &data];
        // Two of the three joiners have run before, when their clocks were right.
        for (name, flags) in [("known", &join[..]), ("stored", &with_data)] {
            let mut earlier = Agent::start(name, flags);
            earlier.wait_for_status("/readyz", 200);
            assert!(earlier.command(&["leave"]).status.success());
            earlier.wait_for_end();
        }
        let agents = [
            seed,
            start_with_clock(clock, "new", &join),
            start_with_clock(clock, "known", &join),
            start_with_clock(clock, "stored", &with_data),
        ];
        all_alive(&agents);
        for agent in &agents {
            let instances = agent
                .wait_for_status("/v1/health/service/web?passing", 200)
                .body;
            assert!(instances.contains("8080"), "{clock}: {instances}");
            assert!(agent.command(&["event", "hello"]).status.success());
        }
        for agent in &agents {
            poll("every member's event", || {
                (user_events(agent).len() == agents.len()).then_some(())
            });
        }
    }
}

#[test]
#[ignore = "needs faketime"]
fn the_remedy_for_a_fast_clock_works() {
    let dir = Dir::new();
    let seed = Agent::start("seed", &[]);
    let flags = ["--join", &seed.gossip, "--data-dir", &dir.path("data")];
    let remedy = wait_for_refusal(&start_with_clock("FAKETIME=+3d", "fast", &flags));
    assert!(remedy.contains("restart the agent afterwards"), "{remedy}");
    let corrected = Agent::start("fast", &flags);
    all_alive(&[seed, corrected]);
}

#[test]
#[ignore = "needs faketime"]
fn a_host_rejoins_with_its_data_after_one_start_with_a_fast_clock() {
    let dir = Dir::new();
    let seed = Agent::start("seed", &[]);
    let clock = tools::AdjustableClock::new("+0");
    let data = dir.path("data");
    let start = |bind: &[&str]| {
        let flags = [&["--join", &seed.gossip, "--data-dir", &data], bind].concat();
        Starting::spawn_by(&clock.wrapper(), "fast", &flags).ready()
    };
    let restart = |mut agent: Agent| {
        agent.kill();
        start(&["--bind", &agent.gossip])
    };

    let mut agent = start(&[]);
    all_alive([&seed, &agent]);
    tools::clean(&agent.command(&["event", "before"]));
    let accepted = agent.json("/v1/self");

    clock.set("+3d");
    agent = restart(agent);
    let remedy = wait_for_refusal(&agent);
    assert!(remedy.contains("set the clock"), "{remedy}");
    let last_id = head(&agent);

    clock.set("+0");
    // Only a node that lists its peers tests the paths to them.
    agent.wait_for("the seed", |table| count(table, "alive") == 2);
    let failed = failed_checks(&agent);
    assert_eq!(failed.lines().count(), 1, "{failed}");
    assert!(failed.contains("started once while its clock"), "{failed}");
    // Two clocks that were reset look the same.
    assert!(failed.contains("Unless both clocks are behind"), "{failed}");

    agent = restart(agent);
    agent.wait_for_status("/readyz", 200);
    all_alive([&seed, &agent]);
    let returned = agent.json("/v1/self");
    assert_eq!(returned["node_id"], accepted["node_id"]);
    assert!(returned["generation"].as_u64() > accepted["generation"].as_u64());

    tools::clean(&agent.command(&["event", "after"]));
    for member in [&seed, &agent] {
        poll("both events", || {
            (user_events(member).len() == 2).then_some(())
        });
    }
    assert!(user_events(&agent)[1]["id"].as_u64() > Some(last_id));
}

#[test]
#[ignore = "needs faketime"]
fn events_that_were_published_alone_under_a_fast_clock_arrive_once() {
    let dir = Dir::new();
    let (seed_data, data) = (dir.path("seed"), dir.path("fast"));
    let mut seed = Agent::start("seed", &["--data-dir", &seed_data]);
    let mut agent = Agent::start("fast", &["--data-dir", &data, "--join", &seed.gossip]);
    all_alive([&seed, &agent]);
    let publish = |agent: &Agent, name: &str| {
        let body = format!(r#"{{"name": "{name}"}}"#);
        poll("an accepted event", || {
            (agent.post("/v1/events", &body)?.status == 201).then_some(())
        });
    };
    let column = |agent: &Agent, field: &str| {
        Vec::from_iter(user_events(agent).iter().map(|event| event[field].clone()))
    };
    publish(&agent, "before");
    agent.kill();
    seed.kill();

    let address = agent.gossip.clone();
    let flags = ["--data-dir", &data, "--bind", &address];
    let mut ids = Vec::new();
    for name in ["first", "second"] {
        agent = start_with_clock("FAKETIME=+3d", "fast", &flags);
        publish(&agent, name);
        ids = column(&agent, "id");
        agent.kill();
    }

    seed = Agent::start("seed", &["--data-dir", &seed_data, "--bind", &seed.gossip]);
    agent = Agent::start("fast", &flags);
    all_alive([&seed, &agent]);
    publish(&agent, "after");
    for member in [&seed, &agent] {
        let names = poll("the last event", || {
            Some(column(member, "name")).filter(|names| names.contains(&"after".into()))
        });
        assert_eq!(names, ["before", "first", "second", "after"]);
    }
    assert_eq!(column(&seed, "uid"), column(&agent, "uid"));
    let later_ids = column(&agent, "id");
    assert_eq!(later_ids[..3], ids);
    assert!(later_ids[3].as_u64() > ids[2].as_u64());
}

#[test]
#[ignore = "needs faketime"]
fn an_accepted_generation_stays_although_the_clock_is_now_behind() {
    let dir = Dir::new();
    let data = dir.path("data");
    let seed = start_with_clock("FAKETIME=+3d", "seed", &[]);
    let flags = ["--data-dir", &data, "--join", &seed.gossip];
    let mut agent = start_with_clock("FAKETIME=+3d", "n1", &flags);
    all_alive([&seed, &agent]);
    let accepted = agent.json("/v1/self")["generation"].as_u64();
    tools::clean(&agent.command(&["leave"]));
    agent.wait_for_end();

    // Without the seed, nobody could make the agent raise a generation that is too low.
    drop(seed);
    let agent = Agent::start("n1", &["--data-dir", &data]);
    assert!(agent.json("/v1/self")["generation"].as_u64() > accepted);
}

#[test]
#[ignore = "needs faketime"]
fn a_join_succeeds_once_the_seeds_clock_is_set() {
    let clock = tools::AdjustableClock::new("-3d");
    let seed = Starting::spawn_by(&clock.wrapper(), "seed", &[]).ready();
    let joiner = Agent::start("joiner", &["--join", &seed.gossip]);
    wait_for_refusal(&joiner);
    clock.set("+0");
    all_alive(&[seed, joiner]);
}

#[test]
#[ignore = "needs faketime"]
fn a_seed_that_its_peers_refuse_accepts_no_events() {
    let dir = Dir::new();
    for flags in [&[][..], &["--data-dir", &dir.path("data")]] {
        let mut seed = Agent::start("seed", flags);
        let peer = Agent::start("peer", &["--join", &seed.gossip]);
        all_alive([&seed, &peer]);
        seed.kill();
        let seed = start_with_clock(
            "FAKETIME=+3d",
            "seed",
            &[flags, &["--bind", &seed.gossip]].concat(),
        );
        wait_for_refusal(&seed);
        let statuses =
            [&seed, &peer].map(|it| it.post("/v1/events", r#"{"name":"a"}"#).unwrap().status);
        assert_eq!(statuses, [503, 201]);

        let address = seed.gossip.clone();
        drop(seed);
        let corrected = Agent::start("seed", &[flags, &["--bind", &address]].concat());
        all_alive([&corrected, &peer]);
    }
}
