//! The Consul-compatible routes.

use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};

use super::api::{Answer, Api, SOON};
use crate::daemon::http::Writes;
use crate::daemon::http::server::connection::Listener;
use crate::daemon::services::cluster_catalog::tests::{isolate, mark_link, offering, service};
use crate::member::Status;
use crate::node::{Readiness, Snapshot};

async fn serve() -> Api {
    Api::serve(offering()).await
}

fn index(answer: &Answer) -> u64 {
    answer.header("x-consul-index").unwrap().parse().unwrap()
}

/// The index of the latest change of the catalog.
async fn latest(api: &Api) -> u64 {
    index(&api.get("/v1/agent/self").await)
}

/// The value at `pointer` of every entry of a list.
fn each(list: &Value, pointer: &str) -> Vec<String> {
    let text = |entry: &Value| {
        let value = entry.pointer(pointer).expect(pointer);
        value.as_str().map_or(value.to_string(), str::to_owned)
    };
    list.as_array().expect("a list").iter().map(text).collect()
}

#[tokio::test]
async fn every_route_answers_json_with_an_index_and_without_null_lists() {
    let api = serve().await;
    let known = latest(&api).await;
    for path in [
        "/v1/agent/self",
        "/v1/agent/members",
        "/v1/catalog/datacenters",
        "/v1/catalog/nodes",
        "/v1/catalog/services",
        "/v1/catalog/service/web",
        "/v1/catalog/service/nothing",
        "/v1/catalog/node/n1",
        "/v1/health/service/web",
        "/v1/health/service/nothing",
        "/v1/health/node/n1",
        "/v1/health/node/nobody",
        "/v1/health/checks/web",
        "/v1/health/state/any",
    ] {
        let answer = api.get(&format!("{path}?stale&dc=DEFAULT&token=x")).await;
        assert_eq!(answer.status, 200, "{path}");
        assert_eq!(answer.header("content-type"), Some("application/json"));
        // Shell scripts look for this spelling.
        let line = format!("\r\nX-Consul-Index: {known}\r\n");
        assert!(answer.head.contains(&line), "{path}: {}", answer.head);
        assert_eq!(answer.header("x-consul-knownleader"), Some("true"));
        assert_eq!(answer.header("x-consul-lastcontact"), Some("0"));
        assert!(!answer.body.contains("null"), "{path}: {}", answer.body);
    }
    assert_eq!(api.get("/v1/catalog/node/nobody").await.body, "null");
    assert_eq!(api.get("/v1/health/node/nobody").await.body, "[]");
}

#[tokio::test]
async fn the_index_is_a_time_with_14_digits_whatever_the_tables_index() {
    let mut previous = 0;
    for table in [1 << 53, 0] {
        let api = Api::serve(Snapshot {
            index: table,
            ..offering()
        })
        .await;
        let found = index(&api.get("/v1/catalog/services").await);
        // Watchers keep their indexes across an upgrade, so the scale must not move.
        let second = (found - 50_000_000_000_000) / 10_000;
        let age = std::time::UNIX_EPOCH
            .elapsed()
            .unwrap()
            .as_secs()
            .abs_diff(second);
        assert!(age < SOON.as_secs(), "{found}");
        assert!(previous < found && found < 10_u64.pow(14));
        previous = found;
    }
}

#[tokio::test]
async fn this_agent_and_the_members_have_the_promised_shape() {
    let api = serve().await;
    let own = api.get("/v1/agent/self").await.json();
    assert_eq!(own["Config"]["Datacenter"], "default");
    assert_eq!(own["Config"]["NodeName"], "n1");
    assert_eq!(
        own["Config"]["NodeID"],
        "00000000-0000-0000-0000-0000000000ab"
    );
    assert_eq!(own["Config"]["Server"], false);
    assert_eq!(own["Member"]["Name"], "n1");
    assert_eq!(own["Meta"]["zone"], "b");
    let members = api.get("/v1/agent/members").await.json();
    let statuses = ["1", "1", "1", "1", "4", "3", "1"];
    assert_eq!(each(&members, "/Status"), statuses, "n5 failed, n6 left");
    assert_eq!(
        members[2],
        json!({"Name": "n3", "Addr": "2001:db8::3", "Port": 7480,
            "Tags": {"canary": "", "zone": "b", "role": "node", "dc": "default",
                "build": "rumord", "vsn": "1"},
            "Status": 1,
            "ProtocolMin": 1, "ProtocolMax": 1, "ProtocolCur": 1,
            "DelegateMin": 1, "DelegateMax": 1, "DelegateCur": 1})
    );
    let centers = api.get("/v1/catalog/datacenters").await.json();
    assert_eq!(centers, json!(["default"]));
}

#[tokio::test]
async fn the_catalog_has_the_promised_shape() {
    let api = serve().await;
    let nodes = api.get("/v1/catalog/nodes").await.json();
    let present = ["n1", "n2", "n3", "n4", "n5", "n7"];
    assert_eq!(each(&nodes, "/Node"), present, "n6 has left");
    let node = json!({"ID": "00000000-0000-0000-0000-000000000001", "Node": "n2",
        "Address": "10.0.0.2", "Datacenter": "default",
        "TaggedAddresses": {"lan": "10.0.0.2", "lan_ipv4": "10.0.0.2", "wan": "10.0.0.2",
            "wan_ipv4": "10.0.0.2"},
        "Meta": {"canary": "", "zone": "b"},
        "CreateIndex": 1_764_516_000, "ModifyIndex": 1_764_516_000});
    assert_eq!(nodes[1], node);
    let services = api.get("/v1/catalog/services").await.json();
    assert_eq!(services, json!({"db": [], "web": ["green", "v=1", "v=2"]}));
    let web = api.get("/v1/catalog/service/web").await.json();
    assert_eq!(each(&web, "/Node"), present);
    assert_eq!(
        web[0],
        json!({"ID": "00000000-0000-0000-0000-000000000001", "Node": "n1",
            "Address": "10.0.0.1", "Datacenter": "default",
            "TaggedAddresses": {"lan": "10.0.0.1", "lan_ipv4": "10.0.0.1", "wan": "10.0.0.1",
                "wan_ipv4": "10.0.0.1"},
            "NodeMeta": {"canary": "", "zone": "b"}, "ServiceKind": "", "ServiceID": "web",
            "ServiceName": "web", "ServiceTags": ["green", "v=2"],
            "ServiceAddress": "10.0.0.1", "ServiceTaggedAddresses": {},
            "ServiceWeights": {"Passing": 1, "Warning": 1},
            "ServiceMeta": {"green": "", "v": "2"}, "ServicePort": 8080,
            "ServiceEnableTagOverride": false,
            "CreateIndex": 1_764_516_000, "ModifyIndex": 1_764_516_000})
    );
    let one = api.get("/v1/catalog/node/N2").await.json();
    assert_eq!(one["Node"], node);
    assert_eq!(one["Services"]["Web"]["Port"], 8082);
    assert_eq!(one["Services"]["Web"]["Tags"], json!(["v=1"]));
}

#[tokio::test]
async fn health_follows_status_and_maintenance() {
    let api = serve().await;
    let all = api.get("/v1/health/service/web").await.json();
    let statuses = [
        "passing", "passing", "passing", "warning", "critical", "passing",
    ];
    assert_eq!(each(&all, "/Checks/0/Status"), statuses);
    assert_eq!(
        all[5]["Checks"][1],
        json!({"Node": "n7", "CheckID": "_node_maintenance", "Name": "Node Maintenance Mode",
            "Status": "critical", "Notes": "a new disk", "Output": "in maintenance",
            "ServiceID": "", "ServiceName": "", "ServiceTags": [], "Type": "maintenance",
            "Definition": {},
            "CreateIndex": 1_764_516_000, "ModifyIndex": 1_764_516_000})
    );
    assert_eq!(all[0]["Service"]["Service"], "web");
    assert_eq!(all[0]["Service"]["Address"], "10.0.0.1");
    assert_eq!(
        all[0]["Service"]["Weights"],
        json!({"Passing": 1, "Warning": 1})
    );
    for passing in ["passing", "passing=1", "passing=true"] {
        let ready = api.get(&format!("/v1/health/service/web?{passing}")).await;
        assert_eq!(each(&ready.json(), "/Node/Node"), ["n1", "n2", "n3"]);
    }
    let not_only = api.get("/v1/health/service/web?passing=false").await;
    assert_eq!(not_only.json(), all);
    let checks = api.get("/v1/health/checks/web").await.json();
    assert_eq!(checks.as_array().map(Vec::len), Some(7));
    assert_eq!(checks[0]["CheckID"], "serfHealth");
    assert_eq!(checks[0]["ServiceTags"], json!(["green", "v=2"]));
    let critical = api.get("/v1/health/state/critical").await.json();
    assert_eq!(each(&critical, "/Node"), ["n5", "n7"]);
    let warning = api.get("/v1/health/state/warning").await.json();
    assert_eq!(each(&warning, "/Node"), ["n4"]);
    let own = api.get("/v1/health/node/n7").await.json();
    assert_eq!(each(&own, "/Status"), ["passing", "critical"]);
    api.get("/v1/health/state/well").await.problem(400);
}

#[tokio::test]
async fn a_suspect_member_is_critical_only_while_another_instance_is_available() {
    let api = serve().await;
    // n3 is alive, n4 suspect, n5 dead and n7 in maintenance.
    for (nodes, statuses) in [
        ("n[43]", &["warning", "critical"][..]),
        ("n[457]", &["passing"]),
    ] {
        let path = format!("/v1/health/service/web?filter=Node.Node+matches+%22{nodes}%22");
        let entries = api.get(&path).await.json();
        let position = each(&entries, "/Node/Node")
            .iter()
            .position(|it| it == "n4");
        let checks = &entries[position.expect("n4 is listed")]["Checks"];
        assert_eq!(each(checks, "/Status"), statuses, "{nodes}");
    }
}

/// n1 and n3 have instances with the same tags, as a primary and its standby may.
#[tokio::test]
async fn a_marked_member_comes_last_in_every_list_and_stays_healthy() {
    let mut snapshot = offering();
    snapshot.members[2].address = snapshot.members[0].address;
    snapshot.members[0].local = false;
    mark_link(&mut snapshot.members[0], "loss");
    let api = Api::serve(snapshot).await;

    let passing = api.get("/v1/health/service/web?passing").await.json();
    assert_eq!(each(&passing, "/Node/Node"), ["n2", "n3", "n1"]);
    for (path, list, name) in [
        ("/v1/health/service/web", "", "/Node/Node"),
        ("/v1/catalog/service/web", "", "/Node"),
        ("/v1/services?service=web", "/instances", "/member"),
        ("/v1/services?service=web&passing", "/instances", "/member"),
    ] {
        let body = api.get(path).await.json();
        let list = body.pointer(list).unwrap();
        assert_eq!(each(list, name).last().unwrap(), "n1", "{path}");
        let last = list.as_array().unwrap().last().unwrap().to_string();
        assert!(
            !last.contains("critical") && !last.contains("avoided"),
            "{path}: {last}"
        );
    }
}

/// n1 and n3 have instances with the same tags, and n2 has one with others.
#[tokio::test]
async fn a_member_that_allows_it_is_omitted_unless_it_is_needed_or_this_node_is_marked() {
    // An instance replaces only those of its own address family.
    let mut snapshot = offering();
    snapshot.members[2].address = snapshot.members[0].address;
    let api = Api::serve(snapshot).await;

    let passing = "/v1/health/service/web?passing";
    let mark = |position: usize| {
        api.change(|shown| {
            shown.index += 1;
            mark_link(&mut shown.members[position], "loss,omit");
        });
    };
    let targets = api.get("/v1/sd/prometheus").await;
    assert_eq!(targets.status, 200);

    mark(1);
    let answer = while_blocked(&api, passing, || mark(2)).await;
    assert_eq!(each(&answer.json(), "/Node/Node"), ["n1", "n2"]);
    assert_eq!(api.get("/v1/sd/prometheus").await.json(), targets.json());

    let entries = api.get("/v1/health/service/web").await.json();
    let [needed, omitted] = entries.as_array().unwrap().last_chunk().unwrap();
    assert_eq!(each(&needed["Checks"], "/Status"), ["passing"]);
    assert_eq!(each(&omitted["Checks"], "/Status"), ["passing", "critical"]);
    assert_eq!(omitted["Checks"][1]["CheckID"], "_faulty_link");

    let listing = api.get("/v1/services?service=web").await.json();
    let [needed, avoided] = listing["instances"]
        .as_array()
        .unwrap()
        .last_chunk()
        .unwrap();
    assert!(needed["link_fault"] == "loss" && needed["avoided"].is_null());
    assert!(avoided["avoided"] == true && avoided["routable"] == true);

    let answer = while_blocked(&api, passing, || mark(0)).await;
    assert_eq!(each(&answer.json(), "/Node/Node"), ["n1", "n2", "n3"]);
}

#[tokio::test]
async fn a_filter_sees_the_checks_that_a_suspect_member_is_listed_with() {
    let api = serve().await;
    for (nodes, expected) in [("n[34]", "n3"), ("n4", "n4")] {
        let filter = format!("Node.Node+matches+%22{nodes}%22+and+not+Checks.Status+==+warning");
        let answer = api
            .get(&format!("/v1/health/service/web?filter={filter}"))
            .await;
        assert_eq!(each(&answer.json(), "/Node/Node"), [expected]);
    }
}

#[tokio::test]
async fn filters_narrow_and_near_sorts() {
    let api = serve().await;
    api.change(|shown| {
        shown.members[2].rtt = Some(Duration::from_micros(5));
        if let Some(metadata) = &mut shown.members[1].metadata {
            Arc::make_mut(metadata).tags =
                [("zone".to_owned(), "c".to_owned())].into_iter().collect();
        }
    });
    for (query, expected) in [
        ("tag=V%3D1", vec!["n2"]),
        ("tag=v=2&tag=green&passing", vec!["n1", "n3"]),
        ("tag=v=2&tag=v=1", vec![]),
        ("node-meta=zone:c", vec!["n2"]),
        ("node-meta=zone:b&passing", vec!["n1", "n3"]),
        ("near=_agent&passing", vec!["n1", "n3", "n2"]),
        ("near=n2&passing", vec!["n2", "n1", "n3"]),
        ("near=nobody&passing", vec!["n1", "n2", "n3"]),
        ("tag=v:1", vec!["n2"]),
        ("filter=Node.Meta.zone==c", vec!["n2"]),
        // A suspect member is offered only when the filter leaves no other.
        ("filter=Node.Node+matches+%22n[345]%22&passing", vec!["n3"]),
        ("filter=Node.Node+matches+%22n[45]%22&passing", vec!["n4"]),
    ] {
        let answer = api.get(&format!("/v1/health/service/web?{query}")).await;
        assert_eq!(each(&answer.json(), "/Node/Node"), expected, "{query}");
    }
    let nodes = api.get("/v1/catalog/nodes?node-meta=zone:c").await.json();
    assert_eq!(each(&nodes, "/Node"), ["n2"]);
    let services = api.get("/v1/catalog/services?node-meta=zone:c").await;
    assert_eq!(services.json(), json!({"Web": ["v=1"]}));
    let filtered = api
        .get("/v1/catalog/services?filter=NodeMeta.zone==c")
        .await;
    assert_eq!(filtered.json(), services.json());
    api.get("/v1/catalog/services?filter=Zone==c")
        .await
        .problem(400);
    let filter = api.get("/v1/health/service/web?filter=x%20in%20y").await;
    assert!(filter.problem(400).contains("\"filter\""));
    let elsewhere = api.get("/v1/catalog/services?dc=dc9").await;
    assert!(elsewhere.problem(500).contains("No path to datacenter"));
}

#[tokio::test]
async fn every_read_applies_or_refuses_each_selector() {
    let api = serve().await;
    for (path, applied) in [
        ("catalog/nodes", "node-meta"),
        ("catalog/services", "node-meta tag"),
        ("catalog/service/web", "node-meta tag passing"),
        ("catalog/node/n1", "node-meta tag"),
        ("catalog/node-services/n1", "node-meta tag"),
        ("health/service/web", "node-meta tag passing"),
        ("health/checks/web", "node-meta tag passing"),
        ("health/node/n1", "node-meta"),
        ("health/state/any", "node-meta"),
        ("agent/members", ""),
        ("agent/services", ""),
        ("agent/checks", ""),
    ] {
        let all = api.get(&format!("/v1/{path}")).await.json();
        for (name, value) in [
            ("node-meta", "zone:none"),
            ("tag", "none"),
            ("passing", "1"),
        ] {
            let answer = api.get(&format!("/v1/{path}?{name}={value}")).await;
            if applied.contains(name) {
                assert_eq!(answer.status, 200, "{path} {name}");
                assert_ne!(answer.json(), all, "{path} {name}");
            } else {
                assert!(answer.problem(400).contains(name), "{path}");
            }
        }

        let harmless = "passing=false&filter=&stale&ns=default&segment=_all&pretty";
        let answer = api.get(&format!("/v1/{path}?{harmless}")).await;
        assert_eq!(answer.json(), all, "{path}");
    }
    api.get("/v1/agent/health/service/name/web?filter=Service.Port==1")
        .await
        .problem(400);
}

#[tokio::test]
async fn selectors_mean_the_same_on_every_route() {
    let api = serve().await;
    for (target, pointer, expected) in [
        (
            "catalog/service/web?passing",
            "/Node",
            vec!["n1", "n2", "n3"],
        ),
        (
            "catalog/service/web?passing&filter=Node==n4",
            "/Node",
            vec!["n4"],
        ),
        (
            "health/checks/web?passing&tag=v=2",
            "/Node",
            vec!["n1", "n3"],
        ),
        ("health/node/n2?node-meta=zone:b", "/Node", vec!["n2"]),
        ("agent/members?filter=Status==4", "/Name", vec!["n5"]),
        ("agent/members?wan=1", "/Name", vec![]),
    ] {
        let answer = api.get(&format!("/v1/{target}")).await;
        assert_eq!(each(&answer.json(), pointer), expected, "{target}");
    }

    let services = api.get("/v1/catalog/services?tag=green").await.json();
    assert_eq!(services, json!({"web": ["green", "v=2"]}));
    let node = api.get("/v1/catalog/node-services/n1?tag=green").await;
    assert_eq!(each(&node.json()["Services"], "/Service"), ["web"]);
}

#[tokio::test]
async fn a_request_for_another_namespace_or_datacenter_is_refused() {
    let api = Api::serve(super::nodes::lone()).await;
    let put = async |target: &str, body: &str| {
        let target = format!("/v1/agent/{target}");
        api.send("PUT", &target, &[], body).await
    };
    let web = r#"{"Name": "web", "Check": {"TTL": "1h"}}"#;
    assert_eq!(
        put("service/register?ns=default&dc=any", web).await.status,
        200
    );

    for target in [
        "service/register?ns=team",
        "service/deregister/web?ns=team",
        "check/pass/service:web?partition=team",
        "service/maintenance/web?enable=true&ns=team",
        "force-leave/n2?partition=team",
    ] {
        assert!(
            put(target, web)
                .await
                .problem(400)
                .contains("not supported")
        );
    }
    for target in ["agent/service/web?ns=team", "agent/members?segment=a"] {
        api.get(&format!("/v1/{target}")).await.problem(400);
    }
    assert_eq!(api.get("/v1/agent/service/web?dc=any").await.status, 200);

    for path in ["/v1/status/leader", "/v1/status/peers"] {
        api.get(&format!("{path}?dc=dc9")).await.problem(500);
        assert_eq!(api.get(&format!("{path}?dc=default")).await.status, 200);
    }
}

#[tokio::test]
async fn an_unready_node_serves_no_catalog() {
    let api = serve().await;
    assert_eq!(api.get("/v1/status/leader").await.json(), "10.0.0.1:7480");
    api.change(|shown| shown.node.readiness = Readiness::Joining);
    for path in [
        "/v1/catalog/services",
        "/v1/health/service/web",
        "/v1/health/state/any",
    ] {
        api.get(path).await.problem(503);
    }
    assert_eq!(api.get("/v1/agent/self").await.status, 200);
    assert_eq!(api.get("/v1/status/leader").await.json(), "");
}

/// Waits until a reader is blocked.
async fn blocked(api: &Api) {
    let poll = async {
        while api.views.watchers() == 0 {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    };
    tokio::time::timeout(SOON, poll).await.expect("it blocks");
}

/// Runs a blocking query of the present index, and `act` once it is blocked.
async fn while_blocked(api: &Api, path: &str, act: impl FnOnce()) -> Answer {
    let separator = if path.contains('?') { '&' } else { '?' };
    let target = format!("{path}{separator}index={}&wait=10m", latest(api).await);
    let read = api.get(&target);
    let acted = async {
        blocked(api).await;
        act();
    };
    tokio::join!(read, acted).0
}

/// The index 0 never blocks: VictoriaMetrics begins with `index=0&wait=525s`.
#[tokio::test]
async fn no_index_and_a_lower_or_impossible_one_are_answered_at_once() {
    let api = serve().await;
    let known = latest(&api).await;
    for query in [
        "index=0&wait=525s",
        "wait=525s",
        &format!("index={}&wait=525s", known - 1),
        "index=9007199254740992&wait=525s",
    ] {
        let answer = api.get(&format!("/v1/catalog/services?{query}")).await;
        assert_eq!(index(&answer), known, "{query}");
    }
}

/// The other agent's clock may be ahead, so its index says nothing about this agent's changes.
#[tokio::test]
async fn a_higher_foreign_index_gets_the_result_again_and_then_blocks() {
    let api = serve().await;
    let foreign = latest(&api).await + 36_000_000;
    let path = |index| format!("/v1/health/service/web?passing&index={index}&wait=10m");
    let raised = index(&api.get(&path(foreign)).await);
    assert!(raised > foreign && latest(&api).await < foreign);
    let change = async {
        blocked(&api).await;
        api.change(|shown| shown.members[1].status = Status::Dead);
    };
    let target = path(raised);
    let (answer, ()) = tokio::join!(api.get(&target), change);
    assert!(index(&answer) > raised);
    assert_eq!(each(&answer.json(), "/Node/Node"), ["n1", "n3"]);
}

#[tokio::test]
async fn a_blocking_query_returns_when_its_result_changes() {
    let api = serve().await;
    let known = latest(&api).await;
    let answer = while_blocked(&api, "/v1/health/service/web", || {
        // A change to another service does not affect this query.
        api.change(|shown| {
            shown.index = 43;
            if let Some(metadata) = &mut shown.members[0].metadata {
                Arc::make_mut(metadata).services.push(service("x", 1, &[]));
            }
        });
        api.change(|shown| {
            shown.index = 44;
            shown.members[1].status = Status::Dead;
        });
    })
    .await;
    assert!(known < index(&answer) && index(&answer) == latest(&api).await);
    let statuses = each(&answer.json(), "/Checks/0/Status");
    assert_eq!(statuses[1], "critical");
}

#[tokio::test]
async fn unrelated_changes_do_not_wake_a_blocking_query() {
    let api = serve().await;
    let known = latest(&api).await;
    let target = format!("/v1/catalog/service/db?index={known}&wait=1s");
    let read = api.get(&target);
    let acted = async {
        blocked(&api).await;
        for index in 43..60 {
            api.change(|shown| {
                shown.index = index;
                shown.members[1].status = Status::Dead;
            });
            tokio::task::yield_now().await;
        }
        api.views.watchers()
    };
    let (answer, followers) = tokio::join!(read, acted);
    assert_eq!(followers, 1, "it waits still");
    // On timeout, the response has the index of its last change.
    assert_eq!(index(&answer), known);
    assert_eq!(each(&answer.json(), "/Node"), ["n1"]);
}

#[tokio::test]
async fn a_later_index_from_another_route_blocks_too() {
    let api = serve().await;
    let own = index(&api.get("/v1/catalog/service/db").await);
    api.change(|shown| shown.members[1].status = Status::Dead);
    let later = index(&api.get("/v1/health/state/any").await);
    let started = tokio::time::Instant::now();
    let answer = api
        .get(&format!("/v1/catalog/service/db?index={later}&wait=2s"))
        .await;
    assert!(started.elapsed() >= Duration::from_secs(2));
    assert!(own < later && index(&answer) == later);
}

#[tokio::test]
async fn a_node_that_stops_or_leaves_ends_blocking_queries() {
    let api = serve().await;
    let answer = while_blocked(&api, "/v1/health/state/any", || api.end_changes()).await;
    assert_eq!(answer.status, 200);
    let api = serve().await;
    let left = while_blocked(&api, "/v1/health/state/any", || {
        api.change(|shown| {
            shown.index = 43;
            shown.node.readiness = Readiness::Leaving;
        });
    })
    .await;
    left.problem(503);
}

#[tokio::test]
async fn one_blocking_query_too_many_is_refused() {
    let two = |bounded: Listener| Listener {
        connections_max: 3,
        ..bounded
    };
    let api = Api::serve_with(offering(), Writes::On, two).await;
    let known = latest(&api).await;
    let targets = ["catalog/services", "catalog/nodes", "health/state/any"]
        .map(|route| format!("/v1/{route}?index={known}&wait=10m"));
    let (first, second) = (api.get(&targets[0]), api.get(&targets[1]));
    let refused = async {
        while api.views.watchers() < 2 {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
        let third = api.get(&targets[2]).await;
        let detail = third.problem(503);
        assert!(detail.contains("too many blocking queries"), "{detail}");
        api.end_changes();
    };
    let all = async { tokio::join!(first, second, refused) };
    let (first, second, ()) = tokio::time::timeout(SOON, all).await.expect("in time");
    assert_eq!((first.status, second.status), (200, 200));
}

#[tokio::test]
async fn an_isolated_node_returns_no_empty_list() {
    let api = serve().await;
    api.change(|shown| {
        isolate(shown);
        shown.members[3].status = Status::Dead;
        shown.members[0].metadata = None;
    });
    for path in [
        "service/web?passing",
        "service/web?passing&tag=v=1",
        "state/passing?node-meta=zone:b",
        "service/other",
        "service/web?passing&tag=red",
    ] {
        let detail = api.get(&format!("/v1/health/{path}")).await.problem(503);
        assert!(detail.contains("lost contact"), "{path}: {detail}");
    }
    let all = api.get("/v1/health/service/web").await.json();
    assert_eq!(
        all[0]["Checks"][0]["Output"],
        "unreachable from this isolated node"
    );
}

#[tokio::test]
async fn isolation_ends_a_blocking_query_with_an_error() {
    let api = serve().await;
    api.change(|shown| shown.members[3].status = Status::Dead);
    let path = "/v1/health/service/web?passing";
    let answer = while_blocked(&api, path, || api.change(isolate)).await;
    answer.problem(503);
    let local = api.get("/v1/health/service/db?passing").await.json();
    assert_eq!(each(&local, "/Node/Node"), ["n1"]);
}

#[tokio::test]
async fn key_value_and_session_routes_explain_their_absence() {
    let api = serve().await;
    for path in ["/v1/kv/?recurse", "/v1/kv/a/b?index=1", "/v1/session/list"] {
        assert!(
            api.get(path)
                .await
                .problem(501)
                .contains("no key-value store")
        );
    }
    api.get("/v1/kvetch").await.problem(404);
}

#[tokio::test]
async fn an_empty_list_is_an_error_only_while_metadata_is_overdue() {
    let api = serve().await;
    let path = "/v1/health/service/other";
    let announce = |address| {
        api.change(|shown| {
            shown.node.queues[2] = (crate::protocol::Queue::MetadataPulls, 1);
            (shown.members[1].metadata, shown.members[1].address) = (None, address);
        });
    };
    announce(None);
    let overdue = || announce("10.0.0.2:7480".parse().ok());
    while_blocked(&api, path, overdue).await.problem(503);
    api.change(|shown| shown.members[1].status = Status::Dead);
    assert_eq!(api.get(path).await.body, "[]");
}
