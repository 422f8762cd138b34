//! Agents of every version change large metadata in bursts, and all of them see the result.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::thread;

use serde_json::{Value, json};
use support::{Agent, Dir, Starting, binary, key_file, keygen, member, poll};

use super::{Release, get_json};

const INSTANCES: u16 = 30;

struct Instance {
    /// A tag of 16 incompressible bytes. These alone make the metadata too large to gossip inline.
    build: String,
    health: &'static str,
}

/// An agent, and what it has been told to publish.
struct Owner {
    name: String,
    agent: Agent,
    /// Whether it knows instances and checks, which 0.1.0 does not.
    has_checks: bool,
    /// By port. Each has its own service, so that 0.1.0 can list them all.
    instances: BTreeMap<u16, Instance>,
    phase: &'static str,
}

impl Owner {
    fn start(name: &str, program: &str, flags: &[&str]) -> Self {
        let flags = [flags, &["--tag", "phase=started"]].concat();
        Owner {
            name: name.into(),
            agent: Starting::spawn_program(&[program], name, &flags).ready(),
            has_checks: true,
            instances: BTreeMap::new(),
            phase: "started",
        }
    }

    fn put(&self, path: &str, body: &Value) {
        let response = self.agent.put(path, &body.to_string()).unwrap();
        assert!(response.status < 300, "{}: {}", self.name, response.body);
    }

    fn register(&mut self, port: u16, revision: u8) {
        let hasher = BuildHasherDefault::<DefaultHasher>::new();
        let [high, low] = [0, 1].map(|half| hasher.hash_one((&self.name, port, revision, half)));
        let build = format!("{high:016x}{low:016x}");
        let mut definition = json!({"port": port, "tags": {"build": build}});
        if self.has_checks {
            definition["checks"] = json!([{"ttl": "1h", "status": "passing"}]);
        }
        self.put(&format!("/v1/self/services/s{port}"), &definition);
        let health = self.instances.get(&port).map_or("passing", |it| it.health);
        self.instances.insert(port, Instance { build, health });
    }

    fn deregister(&mut self, port: u16) {
        let path = format!("/v1/self/services/s{port}");
        let answer = self
            .agent
            .client()
            .send("DELETE", &path, &[], None)
            .unwrap();
        assert_eq!(answer.status, 204, "{}", answer.body);
        self.instances.remove(&port);
    }

    fn report(&mut self, port: u16, health: &'static str) {
        if self.has_checks {
            self.put(
                &format!("/v1/self/checks/service:s{port}"),
                &json!({"status": health}),
            );
            self.instances.get_mut(&port).unwrap().health = health;
        }
    }

    fn set_phase(&mut self, phase: &'static str) {
        self.put("/v1/self/tags", &json!({"phase": phase}));
        self.phase = phase;
    }

    /// Whether `reader` has this owner's tag and its summary of services, as every version does.
    fn is_in_table_of(&self, reader: &Agent) -> bool {
        let table = get_json(reader, "/v1/members");
        let row = member(&table, &self.name);
        let routable = self
            .instances
            .iter()
            .filter(|(_, it)| it.health != "critical");
        let expected = routable.map(|(port, it)| json!([port, {"build": it.build}]));
        let listed = by_port(&row["services"]).map(|it| json!([it["port"], it["tags"]]));
        row["tags"]["phase"] == self.phase && listed.eq(expected)
    }

    /// Whether `reader` has exactly this owner's instances, with their tags and health.
    fn is_in_catalog_of(&self, reader: &Agent) -> bool {
        let catalog = get_json(reader, "/v1/services");
        let expected = self
            .instances
            .iter()
            .map(|(port, it)| json!([port, [format!("build={}", it.build)], it.health]));
        by_port(&catalog["instances"])
            .filter(|it| it["member"] == self.name)
            .map(|it| json!([it["port"], it["tags"], it["health"]]))
            .eq(expected)
    }
}

fn by_port(list: &Value) -> impl Iterator<Item = &Value> {
    let mut items: Vec<_> = list.as_array().into_iter().flatten().collect();
    items.sort_by_key(|it| it["port"].as_u64());
    items.into_iter()
}

/// Makes a change on all owners at once, and waits until every agent shows all of the results.
fn converge(owners: &mut [Owner], what: &str, change: impl Fn(&mut Owner) + Sync) {
    thread::scope(|scope| {
        for owner in owners.iter_mut() {
            scope.spawn(|| change(owner));
        }
    });
    for reader in owners.iter() {
        for owner in owners.iter() {
            poll(
                &format!("{what} of {} at {}", owner.name, reader.name),
                || {
                    let in_catalog = !reader.has_checks || owner.is_in_catalog_of(&reader.agent);
                    (in_catalog && owner.is_in_table_of(&reader.agent)).then_some(())
                },
            );
        }
    }
}

fn change_everything(flags: &[&str]) {
    let mut seed = Owner::start("v1", &Release::V0_1.program(), flags);
    seed.has_checks = false;
    let address = seed.agent.gossip.clone();
    let flags = [flags, &["--join", &address]].concat();
    let owners = &mut vec![seed];
    let later = Vec::from_iter(
        Release::V0_2
            .and_later()
            .filter_map(|release| Some((format!("v{}", release as u8), release.selected()?))),
    );
    for (name, program) in &later {
        owners.push(Owner::start(name, program, &flags));
    }
    for name in ["new1", "new2"] {
        owners.push(Owner::start(name, binary::path(), &flags));
    }
    converge(owners, "the start", |_| {});
    converge(owners, "the registrations", |owner| {
        (1..=INSTANCES).for_each(|port| owner.register(port, 0));
    });

    // No later change can repair the loss of a single one.
    converge(owners, "one failure", |owner| owner.report(1, "critical"));
    converge(owners, "one recovery", |owner| owner.report(1, "passing"));
    converge(owners, "one node tag", |owner| owner.set_phase("busy"));
    converge(owners, "one instance tag", |owner| owner.register(2, 1));
    converge(owners, "one removal", |owner| owner.deregister(3));
    converge(owners, "one registration", |owner| owner.register(3, 1));

    converge(owners, "the mixed burst", |owner| {
        for port in 1..=INSTANCES {
            owner.report(port, "critical");
            match port % 5 {
                0 => owner.deregister(port),
                1 => owner.report(port, "passing"),
                2 => owner.report(port, "warning"),
                3 => owner.register(port, 2),
                _ => owner.set_phase(["even", "odd"][usize::from(port % 2)]),
            }
        }
    });
    owners.push(Owner::start("late-old", &later[0].1, &flags));
    owners.push(Owner::start("late-new", binary::path(), &flags));
    converge(owners, "the change during joins", |owner| {
        owner.register(5, 3)
    });
    converge(owners, "the removals", |owner| {
        while let Some(&port) = owner.instances.keys().next() {
            owner.deregister(port);
        }
    });

    for Owner { name, agent, .. } in owners {
        let output = agent.command(&["wait", "--converged", "--timeout", "60s"]);
        assert!(output.status.success(), "{name}: {output:?}");
        for reason in ["malformed", "unknown-type"] {
            let rejected = agent.metric("rumord_rejected_total", &[reason]);
            assert_eq!(rejected, 0.0, "{name} rejected messages as {reason}");
        }
    }
}

#[test]
#[ignore = "needs released binaries"]
fn changes_converge_among_all_versions() {
    change_everything(&[]);
}

#[test]
#[ignore = "needs released binaries"]
fn encrypted_changes_converge_among_all_versions() {
    let dir = Dir::new();
    change_everything(&["--key-file", &key_file(&dir, "key", &[&keygen()])]);
}
