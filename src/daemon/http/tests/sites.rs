//! Nearby lookups, and the zone of a partition.

use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::api::{Answer, Api, SOON};
use crate::daemon::services::cluster_catalog::tests::{in_sites, isolate, place};
use crate::member::Status;
use crate::node::{MemberView, Readiness};

fn members(answer: &Answer) -> String {
    let list = answer.json();
    let instances = list["instances"].as_array().expect(&answer.body).iter();
    Vec::from_iter(instances.map(|it| it["member"].as_str().unwrap())).join(" ")
}

fn change(api: &Api, member: usize, edit: impl FnOnce(&mut MemberView)) {
    api.change(|snapshot| {
        snapshot.index += 1;
        edit(&mut snapshot.members[member]);
    });
}

#[tokio::test]
async fn nearby_applies_to_each_service_after_the_other_filters() {
    let api = Api::serve(in_sites()).await;
    for (query, expected) in [
        ("service=web&nearby", "n2"),
        ("service=web&nearby=true&passing=false", "n2"),
        ("service=web&nearby=2", "n2 n3"),
        ("service=web&nearby=9", "n2 n3 n4"),
        ("service=web&passing", "n2 n3 n4"),
        ("service=web&nearby=false", "n2 n3 n4 n5 n7"),
        ("nearby&instance_tag=green", "n3"),
        ("nearby&tag=region=us", "n4"),
        ("nearby&name=n1,n3,n4", "n1 n3"),
        ("nearby&failing", ""),
        ("service=mail&nearby", ""),
    ] {
        let answer = api.get(&format!("/v1/services?{query}")).await;
        assert_eq!(members(&answer), expected, "{query}");
    }
    for value in ["0", "-1", "1.5", "eu", "99999999999999999999", "1&nearby=2"] {
        let answer = api.get(&format!("/v1/services?nearby={value}")).await;
        assert!(answer.problem(400).contains("nearby"), "{value}");
    }
    api.get("/v1/ring/key?nearby").await.problem(400);
}

#[tokio::test]
async fn a_step_is_skipped_if_the_agent_lacks_its_tag() {
    let api = Api::serve(in_sites()).await;
    change(&api, 3, |it| place(it, "/a"));
    for (site, expected) in [
        ("eu/", "n2 n3"),
        ("/a", "n4"),
        ("/c", "n2 n3 n4"),
        ("/", "n2 n3 n4"),
    ] {
        change(&api, 0, |it| place(it, site));
        let answer = api.get("/v1/services?service=web&nearby").await;
        assert_eq!(members(&answer), expected, "{site}");
    }
}

#[tokio::test]
async fn an_agent_with_an_incomplete_view_denies_nothing() {
    let api = Api::serve(in_sites()).await;
    api.change(isolate);
    for query in ["nearby", "service=web&nearby", "service=mail&nearby"] {
        api.get(&format!("/v1/services?{query}")).await.problem(503);
    }
    let own = "/v1/services?service=db&nearby=3";
    assert_eq!(members(&api.get(own).await), "n1");
    api.change(|it| it.node.readiness = Readiness::Joining);
    api.get(own).await.problem(503);
}

#[tokio::test]
async fn a_blocking_query_wakes_only_when_its_answer_changes() {
    const PATH: &str = "/v1/services?service=web&nearby";
    type Edit = fn(&mut MemberView);
    let cases: [(usize, Edit, &str); 4] = [
        (0, |it| place(it, "eu/b"), "n3"),
        (1, |it| place(it, "us/a"), "n3"),
        (2, |it| place(it, "eu/a"), "n2 n3"),
        (1, |it| it.status = Status::Suspect, "n3"),
    ];
    for (member, edit, expected) in cases {
        let api = Api::serve(in_sites()).await;
        let index = &api.get(PATH).await.json()["index"];
        let blocking = format!("{PATH}&index={index}&wait=10m");
        let changes = async {
            while api.views.watchers() == 0 {
                sleep(Duration::from_millis(2)).await;
            }
            change(&api, 3, |it| it.status = Status::Dead);
            change(&api, 3, |it| place(it, "eu/c"));
            // An answer to these changes would arrive while a second query waits in vain.
            let index = &api.get(PATH).await.json()["index"];
            let second = api.get(&format!("{PATH}&index={index}&wait=100ms")).await;
            assert_eq!((members(&second), api.views.watchers()), ("n2".into(), 1));
            change(&api, member, edit);
        };
        let (answer, changed) = tokio::join!(api.get(&blocking), timeout(SOON, changes));
        changed.expect("the query blocks");
        assert_eq!(members(&answer), expected);
    }
}

#[tokio::test]
async fn a_partition_names_the_zone_only_if_it_is_exactly_one() {
    for (sites, suffix) in [
        (["us/a", "us/a"], " (zone us/a is unreachable)"),
        (["/c\n", "/c\n"], " (zone c\\n is unreachable)"),
        (["us/a", "asia/a"], ""),
        (["eu/b", "eu/b"], ""),
        (["us/", "us/"], ""),
    ] {
        let mut snapshot = in_sites();
        for (member, site) in snapshot.members[3..].iter_mut().zip(sites) {
            member.status = Status::Dead;
            place(member, site);
        }
        // Deaths that the node has not seen happen must be half of the cluster.
        snapshot.members.truncate(5);
        snapshot.members.remove(1);

        let body = Api::serve(snapshot).await.get("/v1/problems").await.json();
        let mut problems = body["problems"].as_array().unwrap().iter();
        let partition = problems.find(|it| it["kind"] == "partition").unwrap();
        let title = format!("2 members failed together, which may be a partition{suffix}");
        assert_eq!(partition["title"], title);
    }
}
