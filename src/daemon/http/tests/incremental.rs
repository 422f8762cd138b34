//! Random changes to a cluster, with every blocking Consul route compared to a rebuilt catalog.

use std::sync::Arc;
use std::time::SystemTime;

use rand::rngs::Xoshiro256PlusPlus;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use serde_json::Value;

use super::api::{Answer, Api};
use crate::daemon::services::cluster_catalog::tests::offering;
use crate::member::{Check, Health, ServiceChange, ServiceInstance, Status};
use crate::node::{MemberView, Snapshot};

type Rng = Xoshiro256PlusPlus;

const QUERIES: [&str; 17] = [
    "catalog/nodes?",
    "catalog/nodes?node-meta=zone:b",
    "catalog/services?",
    "catalog/services?filter=ServicePort==1",
    "catalog/service/web?",
    "catalog/node/n2?",
    "catalog/node-services/N3?filter=Service==db",
    "health/service/WEB/?",
    "health/service/db?passing",
    "health/service/cache?",
    "health/service/web?passing&tag=a",
    "health/service/web?filter=Service.Port==1",
    "health/node/n2?",
    "health/checks/db?",
    "health/state/any?",
    "health/state/passing?",
    "health/state/critical?",
];

fn pick<T: Copy>(rng: &mut Rng, items: &[T]) -> T {
    *items.choose(rng).unwrap()
}

fn checks(rng: &mut Rng, owner: &str) -> Vec<Check> {
    let count = rng.random_range(0..3);
    let check = |number| Check {
        id: format!("{owner}:{number}"),
        name: "check".into(),
        kind: "ttl".into(),
        notes: String::new(),
        status: pick(
            rng,
            &[
                Health::Passing,
                Health::Passing,
                Health::Warning,
                Health::Critical,
            ],
        ),
        output: pick(rng, &["", "down"]).into(),
    };
    (0..count).map(check).collect()
}

fn change_metadata(rng: &mut Rng, member: &mut MemberView) {
    let metadata = Arc::make_mut(member.metadata.as_mut().unwrap());
    let (mut set, id) = (metadata.service_set(), pick(rng, &["a", "B", "web"]));
    metadata.version += 1;
    let change = match (rng.random_range(0..8), set.instance(id).cloned()) {
        (0, _) => {
            metadata
                .tags
                .insert("zone".into(), pick(rng, &["a", "b"]).into());
            return;
        }
        (1, _) => ServiceChange::NodeChecks(checks(rng, "node")),
        (2, _) => ServiceChange::Remove(id.into()),
        (3, Some(old)) => ServiceChange::Put(ServiceInstance {
            port: rng.random_range(1..3),
            ..old
        }),
        (4..=6, Some(old)) => ServiceChange::Put(ServiceInstance {
            checks: checks(rng, id),
            ..old
        }),
        _ => {
            let new = ServiceInstance::new(pick(rng, &["web", "Web", "db", "cache"]), 1);
            ServiceChange::Put(new.with_id(id).with_tag(pick(rng, &["a", "b"])))
        }
    };
    set.apply(&change).unwrap();
    metadata
        .set_services(&set, &mut Default::default())
        .unwrap();
}

fn change(rng: &mut Rng, snapshot: &mut Snapshot) {
    snapshot.index += 1;
    let template = offering().members.swap_remove(rng.random_range(0..3));
    let position = match snapshot
        .members
        .binary_search_by(|it| it.name.cmp(&template.name))
    {
        Ok(position) => position,
        Err(position) => return snapshot.members.insert(position, template),
    };
    let member = &mut snapshot.members[position];
    match rng.random_range(0..24) {
        0 => drop(snapshot.members.remove(position)),
        1 | 2 => member.status = pick(rng, &Status::ALL),
        3 | 4 => member.status = Status::Alive,
        5 => member.incarnation.0 += 1,
        6 => {
            member.generation.0 += 1000;
            if let Some(metadata) = &mut member.metadata {
                Arc::make_mut(metadata).generation = member.generation;
            }
        }
        7 => member.maintenance_until = member.maintenance_until.xor(Some(SystemTime::UNIX_EPOCH)),
        8 => member.address = Some(([10, 0, 1, rng.random()], 7480).into()),
        _ => change_metadata(rng, member),
    }
}

/// The body without `ModifyIndex`, which depends on the changes that an agent has seen.
fn content(answer: &Answer) -> Value {
    fn strip(value: &mut Value) {
        match value {
            Value::Object(fields) => {
                fields.remove("ModifyIndex");
                fields.values_mut().for_each(strip);
            }
            Value::Array(items) => items.iter_mut().for_each(strip),
            _ => {}
        }
    }
    let mut json = answer.json();
    strip(&mut json);
    json
}

fn index(answer: &Answer) -> u64 {
    answer.header("x-consul-index").unwrap().parse().unwrap()
}

async fn read_all(api: &Api) -> Vec<Answer> {
    let mut answers = Vec::new();
    for query in QUERIES {
        answers.push(api.get(&format!("/v1/{query}")).await);
    }
    answers
}

#[tokio::test]
#[ignore = "slow"]
async fn slow_results_equal_a_rebuild_and_their_indexes_advance_only_with_them() {
    for seed in 0..4 {
        let (mut rng, mut start) = (Rng::seed_from_u64(seed), offering());
        start.members.truncate(3);
        let api = Api::serve(start).await;
        let mut previous = read_all(&api).await;
        for step in 0..80 {
            api.change(|snapshot| change(&mut rng, snapshot));
            let rebuilt = Api::serve(Snapshot::clone(&api.node.snapshot())).await;
            let (current, expected) = (read_all(&api).await, read_all(&rebuilt).await);
            rebuilt.stop().await;
            for (at, query) in QUERIES.iter().enumerate() {
                let (old, new) = (&previous[at], &current[at]);
                let context = format!("seed {seed}, step {step}, {query}");
                let result = content(new);
                assert_eq!(result, content(&expected[at]), "{context}");
                // The index of the service list also follows the instances behind it.
                if query.starts_with("catalog/services") && content(old) == result {
                    assert!(index(new) >= index(old), "{context}");
                } else if content(old) == result {
                    assert_eq!(
                        (&new.body, index(new)),
                        (&old.body, index(old)),
                        "{context}"
                    );
                } else {
                    assert!(index(new) > index(old), "{context}");
                }
            }
            previous = current;
        }
    }
}

#[tokio::test]
async fn a_query_blocks_with_its_previous_index_until_the_first_change_of_its_result() {
    let (api, mut rng) = (Api::serve(offering()).await, Rng::seed_from_u64(0));
    for query in QUERIES.iter().cycle().take(3 * QUERIES.len()) {
        let path = format!("/v1/{query}");
        let known = api.get(&path).await;
        let blocking = format!("{path}&index={}&wait=10m", index(&known));
        // This change falls between the client's requests.
        api.change(|snapshot| change(&mut rng, snapshot));
        let until_changed = async {
            loop {
                let current = api.get(&path).await;
                if current.body != known.body || index(&current) != index(&known) {
                    return current;
                }
                api.change(|snapshot| change(&mut rng, snapshot));
            }
        };
        let (woken, expected) = tokio::join!(api.get(&blocking), until_changed);
        assert_eq!(
            (&woken.body, index(&woken)),
            (&expected.body, index(&expected)),
            "{query}"
        );
    }
    assert_eq!(api.views.watchers(), 0);
}
