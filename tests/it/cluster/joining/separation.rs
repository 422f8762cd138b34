//! The steps of "Separating two clusters" in `docs/recipes/hosts.md`.

use std::thread;
use std::time::Duration;

use rustix::process::Signal;
use support::event_log::user_events;
use support::tools::{clean, repository};
use support::{Agent, Dir, all_alive, key_file, keygen, poll, write_keys};

use crate::cluster::storage::store::await_saved_peers;

/// Longer than the pause between attempts to reach a seed or a former peer.
const RETRY_TIME: Duration = Duration::from_secs(7);

/// A member with its own settings file, key file and data directory.
struct Host {
    agent: Agent,
    name: &'static str,
    dir: Dir,
}

impl Host {
    fn start(name: &'static str, key: Option<&str>, seeds: &[&str]) -> Self {
        let dir = Dir::new();
        if let Some(key) = key {
            key_file(&dir, "gossip.key", &[key]);
        }
        configure(&dir, seeds);
        let agent = launch(name, &dir, &[]);
        Host { agent, name, dir }
    }

    /// Runs the manual's command that starts with `prefix`.
    fn follow(&self, prefix: &str) {
        let manual = std::fs::read_to_string(repository("docs/recipes/hosts.md")).unwrap();
        let (_, section) = manual.split_once("## Separating two clusters").unwrap();
        let mut lines = section.lines().map(str::trim);
        let line = lines.find(|line| line.starts_with(prefix)).expect(prefix);
        let words = line.split(' ').skip(1).map(|word| word.trim_matches('\''));
        clean(&self.agent.command(&Vec::from_iter(words)));
    }

    fn restart_with_key(&mut self, key: &str, seeds: &[&str]) {
        self.agent.signal(Signal::TERM);
        assert!(self.agent.wait_for_end().success());
        write_keys(&self.dir.path("gossip.key"), &[key]);
        configure(&self.dir, seeds);
        // The file exists only after a change of keys.
        let _ = std::fs::remove_file(self.dir.path(&format!("{}/keyring.json", self.name)));
        self.agent = launch(self.name, &self.dir, &["--bind", &self.agent.gossip]);
    }
}

fn configure(dir: &Dir, seeds: &[&str]) {
    let mut text = format!("log_level = 'error'\njoin = {seeds:?}\n");
    let key = dir.path("gossip.key");
    if std::fs::exists(&key).unwrap() {
        text += &format!("key_file = {key:?}\n");
    }
    dir.write("rumord.toml", &text);
}

fn launch(name: &str, dir: &Dir, extra: &[&str]) -> Agent {
    let (config, data) = (dir.path("rumord.toml"), dir.path(name));
    let flags = [
        "--config",
        &config,
        "--data-dir",
        &data,
        "--service",
        "web=80",
    ];
    Agent::start(name, &[&flags, extra].concat())
}

/// Waits until each host lists and serves exactly the members of `side`.
fn assert_alone(side: &[Host]) {
    let expected = Vec::from_iter(side.iter().map(|host| host.name));
    for Host { agent, .. } in side {
        for (path, list, field) in [
            ("/v1/members", "members", "name"),
            ("/v1/services?passing", "instances", "member"),
        ] {
            poll(&format!("{expected:?} in {path}"), || {
                let body = agent.client().json(path)?;
                let rows = body[list].as_array()?.iter();
                let mut names = Vec::from_iter(rows.filter_map(|row| row[field].as_str()));
                names.sort_unstable();
                (names == expected).then_some(())
            });
        }
    }
}

fn separate(key: Option<&str>) {
    let pair = |first, second| {
        let first = Host::start(first, key, &[]);
        let second = Host::start(second, key, &[&first.agent.gossip]);
        [first, second]
    };
    let (prod, mut test) = (pair("prod-1", "prod-2"), pair("test-1", "test-2"));
    let seeds = [&prod[0], &test[0]].map(|host| host.agent.gossip.clone());
    let [prod_seed, test_seed] = seeds.each_ref().map(String::as_str);
    configure(&prod[1].dir, &[prod_seed, test_seed]);
    clean(&prod[1].agent.command(&["reload"]));
    all_alive(prod.iter().chain(&test).map(|host| &host.agent));
    if key.is_some() {
        clean(&prod[0].agent.command(&["keys", "install", &keygen()]));
    }
    clean(&test[0].agent.command(&["event", "before"]));
    for host in prod.iter().chain(&test) {
        poll("the event", || user_events(&host.agent).pop());
        await_saved_peers(&host.agent, &host.dir, 3);
    }
    let identities = |side: &[Host; 2], field: &str| {
        side.each_ref()
            .map(|host| host.agent.json("/v1/self")[field].take())
    };
    let before = (
        identities(&prod, "generation"),
        identities(&test, "node_id"),
    );

    configure(&prod[1].dir, &[prod_seed]);
    prod[1].follow("rumord reload");
    let new_key = keygen();
    for host in &mut test {
        host.restart_with_key(&new_key, &[test_seed]);
    }
    test[0].follow("rumord wait --alive");
    test[0].follow("rumord forget --name 'prod");
    prod[0].follow("rumord forget --name 'test");

    assert_alone(&prod);
    assert_alone(&test);
    thread::sleep(RETRY_TIME);
    assert_alone(&prod);
    assert_alone(&test);
    let after = (
        identities(&prod, "generation"),
        identities(&test, "node_id"),
    );
    assert_eq!(after, before);
    for host in &test {
        assert_eq!(user_events(&host.agent).len(), 1);
    }
}

#[test]
fn merged_clusters_without_a_key_are_separated() {
    separate(None);
}

#[test]
fn merged_clusters_with_the_same_key_are_separated() {
    separate(Some(&keygen()));
}
