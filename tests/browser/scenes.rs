//! Mock clusters that several tests share.

use serde_json::{Value, json};

use crate::browser::Browser;
use crate::mock::{AT, MockApi, instance, member, problem};

/// A view of the [`troubled`] cluster.
pub struct View {
    pub name: &'static str,
    fragment: &'static str,
    /// Selectors with their texts, which are all there once the view has loaded.
    content: &'static [(&'static str, &'static str)],
}

pub const VIEWS: [View; 7] = [
    View {
        name: "overview",
        fragment: "#/overview",
        content: &[("#verdict", "11 problems"), ("#latest", "deploy")],
    },
    View {
        name: "members",
        fragment: "#/members",
        content: &[("td.name", "n9")],
    },
    View {
        name: "member",
        fragment: "#/members/n3",
        content: &[("#panel-sections", "Generation")],
    },
    View {
        name: "services",
        fragment: "#/services",
        content: &[("#instances", "api")],
    },
    View {
        name: "service",
        fragment: "#/services/web",
        content: &[("#instances-state", "2 of 3 healthy")],
    },
    View {
        name: "events",
        fragment: "#/events",
        content: &[("#deliveries", "pager"), ("#stalls", "stalled")],
    },
    View {
        name: "locks",
        fragment: "#/locks",
        content: &[("#holders", "scheduler")],
    },
];

impl View {
    pub fn show(&self, browser: &Browser) {
        browser.visit(self.fragment);
        for (selector, text) in self.content {
            browser.wait_for_text(selector, text);
        }
        browser.settle();
    }
}

/// The problems of the [`troubled`] cluster: kind, subject, title and detail.
const PROBLEMS: &str = "\
store-failing||This node cannot write its data directory|the disk is full
service-down|db|db has no healthy instance|db on n3: the member is dead
member-dead|n3|n3 is dead|dead since 2026-11-30T15:20:04.512Z
service-degraded|web|web has 2 failing instances|2 of 3 healthy
voter-impaired|n2|Lock voter n2 has a problem|its disk is too slow
voter-unreachable|n3|Lock voter n3 is unreachable|does not answer
member-suspect|n4|n4 is suspect|suspect since 2026-11-30T15:20:04.512Z
path-broken|n6|n5 cannot fully reach n6|UDP from n5 to n6 is lost
events-stalled|n7|Event delivery to n7 is stalled|it does not acknowledge events
deliveries-failing||1 handler delivery is parked|pager: LONG
deliveries-failing||1 handler delivery is being retried|audit: exit code 1";

fn voter(name: &str, role: &str) -> Value {
    json!({"name": name, "id": "1c6e2f90a4d7b835", "role": role, "applied": 44})
}

/// Nine members, three services and three voters, all working.
pub fn calm() -> MockApi {
    let members = (1..=9).map(|number| member(&format!("n{number}"), "alive"));
    let mock = MockApi::serve(members.collect());
    mock.change(|answers| {
        answers.members[0]["attributes"] = json!({"_rumord.voter": "1"});
        let placed = [
            ("api", "n1"),
            ("db", "n3"),
            ("web", "n1"),
            ("web", "n2"),
            ("WEB", "n5"),
        ];
        let instances = placed.map(|(service, member)| instance(service, member, "passing"));
        answers.instances = instances.into();
        let voters = [("n1", "leader"), ("n2", "follower"), ("n3", "follower")];
        let voters = voters.map(|(name, role)| voter(name, role));
        answers.group = json!({"state": "ready", "changing": false, "locks": 2, "voters": voters});
        let locks = ["migration", "scheduler"].map(|name| {
            json!({
                "name": name, "member": "n1", "token": 1_798_171_200_000_042_u64,
                "ttl_ms": 15_000, "value": "10.0.0.7:8080",
            })
        });
        answers.locks = locks.into();
    });
    mock
}

/// The [`calm`] cluster with a problem of every kind, and some text that is hard to wrap.
pub fn troubled() -> MockApi {
    let long = "x".repeat(120);
    let mock = calm();
    mock.change(|answers| {
        for (place, status) in [(2, "dead"), (3, "suspect"), (7, "left")] {
            answers.members[place]["status"] = status.into();
        }
        answers.instances[1] = instance("db", "n3", "critical");
        answers.instances[2] = instance("web", "n1", "critical");
        answers.instances[2]["tags"] = json!([long]);
        answers.instances[2]["address"] = format!("{long}.example").into();
        answers.instances[3] = instance("web", "n2", "warning");
        answers.group["voters"][1]["problem"] = "its disk is too slow; use a faster one".into();
        answers.group["voters"][2] = voter("n3", "unreachable");
        answers.locks[0]["value"] = long.as_str().into();
        answers.node["unreached_pairs"] = json!({"datagram": 1, "stream": 0});
        answers.pairs = vec![json!({
            "observer": "n5", "subject": "n6", "datagram": "unreachable", "stream": "reachable",
            "detail": "UDP from n5 to n6 is lost; check the firewalls",
        })];
        answers.calls = vec![
            json!({"id": 1, "target": "pager", "state": "parked", "attempts": 10, "error": long}),
            json!({"id": 2, "target": "audit", "state": "waiting", "attempts": 2, "due": AT,
                "error": "exit code 1"}),
            json!({"id": 3, "target": "audit", "state": "waiting", "attempts": 0, "due": AT}),
        ];
        let rows = PROBLEMS.lines().map(|line| Vec::from_iter(line.split('|')));
        answers.problems = rows
            .map(|it| problem(it[0], it[1], it[2], &it[3].replace("LONG", &long)))
            .collect();
        answers.explanation["phi"] = 60.into();
        answers.events = vec![
            json!({"time": AT, "kind": "user", "uid": "1", "name": "deploy", "payload": long,
                "origin": "n1"}),
            json!({"time": AT, "kind": "service-health", "member": "n1", "service": "web",
                "instance": "web", "health": "critical", "reason": "connection refused"}),
            json!({"time": AT, "kind": "member-dead", "member": "n3",
                "evidence": {"phi": 9.9, "rule": "own", "witnesses": 2, "silence_ms": 6100}}),
        ];
    });
    mock
}
