//! Random changes with readers at random moments, compared to a plain map.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use std::{fs, thread};

use rand::rngs::Xoshiro256PlusPlus as Rng;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};
use support::{Agent, Dir, all_alive, poll, tools};

use super::{get, pair, put};

const SERVICES: [&str; 4] = ["web", "db", "cache", "mail"];

/// The service of each instance, and whether it is passing.
#[derive(Default)]
struct Model(BTreeMap<String, (&'static str, bool)>);

impl Model {
    /// Makes a random change, and returns the request for it.
    fn change(&mut self, rng: &mut Rng) -> (String, Value) {
        let id = format!("i{}", rng.random_range(0..8));
        match (self.0.get_mut(&id), rng.random_range(0..4)) {
            (Some(_), 0) => {
                self.0.remove(&id);
                (format!("service/deregister/{id}"), Value::Null)
            }
            (Some((_, is_passing)), choice) if choice < 3 || !*is_passing => {
                *is_passing ^= true;
                let verb = if *is_passing { "pass" } else { "fail" };
                (format!("check/{verb}/service:{id}"), Value::Null)
            }
            _ => {
                let name = SERVICES[rng.random_range(0..SERVICES.len())];
                self.0.insert(id.clone(), (name, true));
                let check = json!({"TTL": "1h", "Status": "passing"});
                (
                    "service/register".into(),
                    json!({"ID": id, "Name": name, "Port": 80, "Check": check}),
                )
            }
        }
    }

    fn passing(&self, service: &str) -> BTreeSet<String> {
        let passing = self.0.iter().filter(|it| *it.1 == (service, true));
        passing.map(|it| it.0.clone()).collect()
    }
}

fn ids(entries: &Value) -> BTreeSet<String> {
    let entries = entries.as_array().expect("a list").iter();
    entries
        .map(|it| it["Service"]["ID"].as_str().unwrap().into())
        .collect()
}

fn passing(agent: &Agent, service: &str) -> BTreeSet<String> {
    ids(&get(agent, &format!("health/service/{service}?passing")))
}

/// Follows `service` until it has the `wanted` instances. The timeout is below the time after which
/// the catalog catches up without a wake-up.
fn watch_until(agent: &Agent, service: &str, wanted: &BTreeSet<String>) {
    let config = support::http::config().timeout_global(Some(Duration::from_secs(8)));
    let (client, mut index) = (config.build().new_agent(), "0".to_owned());
    loop {
        let url = format!(
            "http://{}/v1/health/service/{service}?passing&index={index}",
            agent.http
        );
        let mut answer = client.get(url).call().expect("a wake-up");
        let body = answer.body_mut().read_to_string().unwrap();
        if ids(&serde_json::from_str(&body).expect(&body)) == *wanted {
            return;
        }
        index = answer.headers()["x-consul-index"].to_str().unwrap().into();
    }
}

#[test]
fn reads_are_current_and_watchers_miss_no_change() {
    let (agents, mut rng, mut model) = (pair(), Rng::seed_from_u64(1), Model::default());
    let [owner, peer] = &agents;
    for step in 0..100 {
        let (path, body) = model.change(&mut rng);
        let service = SERVICES[rng.random_range(0..SERVICES.len())];
        let wanted = model.passing(service);
        let [first, second] = [(); 2].map(|()| Duration::from_micros(rng.random_range(0..15_000)));
        thread::scope(|scope| {
            for agent in agents.iter().filter(|_| rng.random_bool(0.4)) {
                let wanted = &wanted;
                scope.spawn(move || {
                    thread::sleep(first);
                    watch_until(agent, service, wanted);
                });
            }
            thread::sleep(second);
            put(owner, &path, &body);
        });
        if rng.random_bool(0.2) {
            assert_eq!(passing(owner, service), wanted, "step {step}");
        }
        if rng.random_bool(0.03) {
            assert!(owner.command(&["wait", "--converged"]).status.success());
            assert_eq!(
                SERVICES.map(|it| passing(peer, it)),
                SERVICES.map(|it| model.passing(it)),
                "step {step}"
            );
        }
    }
}

#[test]
#[ignore = "needs curl"]
fn a_handler_reads_the_change_that_started_it() {
    tools::require("curl");
    let dir = Dir::new();
    let (url, seen) = (dir.path("url"), dir.path("seen"));
    let script = format!("curl -s --noproxy '*' $(cat {url}) >{seen}.new && mv {seen}.new {seen}");
    let handler = format!(
        "[[handler]]\nname = 'read'\nkinds = ['service-health']\ncommand = ['sh', '-c', {script:?}]"
    );
    let owner = Agent::start("n1", &[]);
    let flags = [
        "--join",
        &owner.gossip,
        "--config",
        &dir.write("n2.toml", &handler),
    ];
    let peer = Agent::start("n2", &flags);
    all_alive([&owner, &peer]);
    dir.write(
        "url",
        &format!("http://{}/v1/health/service/web?passing", peer.http),
    );
    let check = json!({"TTL": "1h", "Status": "passing"});
    put(
        &owner,
        "service/register",
        &json!({"Name": "web", "Check": check}),
    );
    watch_until(&peer, "web", &["web".to_owned()].into());
    for (verb, count) in [("fail", 0), ("pass", 1)].repeat(3) {
        put(&owner, &format!("check/{verb}/service:web"), &Value::Null);
        let entries = poll("the handler", || fs::read(&seen).ok());
        assert_eq!(ids(&serde_json::from_slice(&entries).unwrap()).len(), count);
        fs::remove_file(&seen).unwrap();
    }
}
