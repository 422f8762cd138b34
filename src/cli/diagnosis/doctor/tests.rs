//! The checks, run on prepared agent responses.

mod causes;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::check::Outcome;
use super::facts::Facts;
use super::report::Report;
use super::*;
use crate::api::Path;
use crate::api::tests::example;
use crate::daemon::diagnostics::problems as rules;
use crate::util::diagnosis::Diagnosis;

fn path(changes: Value) -> Path {
    let mut path = json!({
        "member": "n2", "address": "10.0.0.2:7480", "datagram_ms": 0.31, "largest_bytes": 1359,
        "largest_answered": true, "stream_ms": 0.5, "back": true, "back_by_stream": true,
        "heard": true, "clock_ahead_s": 0, "settings": {"pause_tolerance": "5s"},
    });
    let changes = changes.as_object().expect("fields").clone();
    path.as_object_mut().expect("fields").extend(changes);
    serde_json::from_value(path).expect("a path")
}

/// A healthy node in a cluster of two.
fn healthy() -> Facts {
    let own = json!({
        "name": "n1", "cluster": "lab", "bound": "0.0.0.0:7480", "advertised": "10.0.0.1:7480",
        "readiness": "ready", "version": env!("CARGO_PKG_VERSION"), "clock_skew_s": 0,
        "isolated": false, "local_health": 0,
        "agreement": {"alive": 2, "agree": 2, "laggards": [], "converged": true,
                      "fingerprint": "9f86d081884c7d65"},
        "unreached_pairs": {"datagram": 0, "stream": 0},
        "sealing": {"mode": "require", "primary": "0123456789abcdef", "strangers": []},
        "counters": {"rejected": {"version": 0, "cluster": 0}},
    });
    let table = json!({
        "index": 1, "counts": {"alive": 2, "suspect": 0, "dead": 0, "left": 0}, "members": [],
    });
    let keys = json!({
        "silent": [],
        "keys": [{"id": "0123456789abcdef", "primary": true, "held_by": 2, "used_by": 2,
                  "missing_at": []}],
    });
    let paths = json!({
        "others": 1, "advertised": "10.0.0.1:7480", "advertised_here": true,
        "datagram_bytes": 1359, "paths": [], "segments_lost": [],
        "settings": {"pause_tolerance": "5s"},
    });
    let mut facts = Facts {
        url: "http://127.0.0.1:7481".into(),
        own: example("/getSelf", own),
        newly_rejected: Default::default(),
        problems: Vec::new(),
        table: example("/listMembers", table),
        pairs: Vec::new(),
        keys: Some(Ok(example("/listKeys", keys))),
        paths: serde_json::from_value(paths).expect("paths"),
    };
    facts.paths.paths = vec![path(json!({}))];
    facts
}

fn member(changes: Value) -> crate::cli::client::requests::Member {
    let mut member = json!({
        "name": "n3", "address": null, "status": "alive", "generation": 7, "incarnation": 0,
        "phi": 0.0, "rtt_ms": null, "since": "2026-01-01T00:00:00.000Z", "tags": {},
        "services": [],
    });
    let changes = changes.as_object().expect("fields").clone();
    member.as_object_mut().expect("fields").extend(changes);
    serde_json::from_value(member).expect("a member")
}

/// The report for `facts`, with the problems that an agent would derive from them.
fn report(facts: &Facts) -> Report {
    let mut facts = Facts {
        url: facts.url.clone(),
        own: copy(&facts.own),
        newly_rejected: facts.newly_rejected.clone(),
        problems: facts.problems.clone(),
        table: copy(&facts.table),
        pairs: copy(&facts.pairs),
        keys: facts
            .keys
            .as_ref()
            .map(|keys| Ok(copy(keys.as_ref().unwrap()))),
        paths: copy(&facts.paths),
    };
    let derived = [
        rules::node::find(&facts.own),
        rules::members::find(&facts.table.members),
        facts
            .pairs
            .iter()
            .map(rules::members::broken_path)
            .collect(),
    ];
    facts.problems.extend(derived.concat());
    Report::new("n1", checks(&facts))
}

fn copy<T: Serialize + DeserializeOwned>(value: &T) -> T {
    serde_json::from_value(json!(value)).expect("a copy")
}

/// The check, peer and cause of each failure, and the text report.
fn failures(facts: &Facts) -> (Vec<(String, String, String)>, String) {
    let report = report(facts);
    let failed = report
        .checks
        .iter()
        .filter(|check| check.outcome == Outcome::Fail)
        .map(|check| {
            assert!(check.remedy.is_some(), "{check:?}");
            let text = |text: Option<&str>| text.unwrap_or("-").to_owned();
            (
                check.check.to_owned(),
                text(check.peer.as_deref()),
                text(check.cause),
            )
        });
    (failed.collect(), report.text())
}

/// Asserts that `changes` to the path cause exactly one failure, whose line contains `words`.
fn path_fails(changes: Value, expected: (&str, &str), words: &[&str]) {
    let mut facts = healthy();
    facts.paths.paths = vec![path(changes)];
    only_failure(&facts, (expected.0, "n2", expected.1), words);
}

fn only_failure(facts: &Facts, (check, peer, cause): (&str, &str, &str), words: &[&str]) {
    let (failed, text) = failures(facts);
    assert_eq!(
        failed,
        [(check.to_owned(), peer.to_owned(), cause.to_owned())],
        "{text}"
    );
    let line = text.lines().find(|line| line.starts_with("FAIL"));
    let line = line.expect("a failure");
    for word in words {
        assert!(line.contains(word), "{word} in {line}");
    }
}

#[test]
fn a_healthy_node_passes_every_check() {
    let (failed, text) = failures(&healthy());
    assert_eq!(failed, []);
    assert!(text.lines().all(|line| line.starts_with("ok ")), "{text}");
    let path = "ok  path      n2  10.0.0.2:7480: UDP 0.3 ms, TCP 0.5 ms, both ways, \
                1359 bytes pass";
    assert!(text.contains(path), "{text}");
}

#[test]
fn every_broken_path_has_its_cause() {
    path_fails(
        json!({"datagram_ms": null, "stream_ms": null, "back": false, "heard": false}),
        ("path", "no-path"),
        &["no UDP or TCP response from 10.0.0.2:7480;", "port 7480"],
    );
    path_fails(
        json!({"datagram_ms": null, "back": false, "heard": false, "largest_answered": false}),
        ("udp", "udp-blocked"),
        &["UDP is blocked between n1 and n2", "UDP port 7480"],
    );
    path_fails(
        json!({"datagram_ms": null, "back": false, "largest_answered": false}),
        ("udp", "one-way"),
        &["UDP from n1 to n2 is lost, but the reverse direction"],
    );
    path_fails(
        json!({"stream_ms": null}),
        ("tcp", "tcp-blocked"),
        &["allow TCP port 7480 on that host"],
    );
    path_fails(
        json!({"back_by_stream": false}),
        ("tcp", "tcp-blocked"),
        &["TCP connections from n2 to n1 fail", "on this host"],
    );
    path_fails(
        json!({"largest_answered": false, "largest_bytes": 1024}),
        ("mtu", "mtu"),
        &[
            "datagrams of 1024 bytes reach n2, those of 1359 bytes do not",
            "MTU",
        ],
    );
    path_fails(
        json!({"largest_answered": false}),
        ("mtu", "mtu"),
        &["its replies of that size do not arrive"],
    );
    path_fails(
        json!({"back": false, "back_by_stream": false}),
        ("advertise", "one-way"),
        &[
            "cannot reach this node at 10.0.0.1:7480",
            "allow incoming UDP port 7480",
        ],
    );
}

#[test]
fn a_wrong_advertised_address_is_distinguished_from_a_firewall() {
    let mut facts = healthy();
    facts.paths.paths = vec![path(json!({"back": false, "back_by_stream": false}))];
    facts.paths.advertised = "10.9.9.9:7480".parse().ok();
    facts.paths.advertised_here = Some(false);
    let words = [
        "10.9.9.9:7480",
        "no interface of this host has",
        "correct --advertise",
    ];
    only_failure(&facts, ("advertise", "n2", "advertise"), &words);
    facts.paths.advertised = "10.0.0.1:1".parse().ok();
    facts.paths.advertised_here = Some(true);
    let words = [
        "this node listens on 0.0.0.0:7480",
        "correct the port of --advertise",
    ];
    only_failure(&facts, ("advertise", "n2", "advertise"), &words);
    facts.paths.advertised = "[2001:db8::1]:7480".parse().ok();
    let words = ["listens on 0.0.0.0:7480, a different IP family", "--bind"];
    only_failure(&facts, ("advertise", "n2", "advertise"), &words);
    // A forwarded address, as behind a load balancer, only gets a note.
    let mut forwarded = healthy();
    forwarded.paths.advertised_here = Some(false);
    let (failed, text) = failures(&forwarded);
    assert_eq!(failed, []);
    assert!(
        text.contains("works only if the address is forwarded"),
        "{text}"
    );
    let mut loopback = healthy();
    loopback.paths.advertised = "127.0.0.1:7480".parse().ok();
    only_failure(
        &loopback,
        ("address", "n2", "advertise"),
        &["which n2 cannot reach"],
    );
}

#[test]
fn an_address_that_is_shared_or_unconfirmed_is_never_ok() {
    let outcomes = |facts: &Facts| -> Vec<_> {
        address::checks(facts)
            .iter()
            .map(|check| check.outcome)
            .collect()
    };
    let mut facts = healthy();
    for (status, expected) in [
        ("alive", Outcome::Fail),
        ("dead", Outcome::Fail),
        ("left", Outcome::Ok),
    ] {
        facts.table.members = vec![
            member(json!({"name": "n1", "address": "10.0.0.1:7480"})),
            member(json!({"status": status, "address": "10.0.0.1:7480"})),
        ];
        assert_eq!(outcomes(&facts), [expected], "{status}");
    }
    facts.paths.paths = vec![path(json!({"back": false}))];
    assert_eq!(outcomes(&facts), [Outcome::Note]);
}

#[test]
fn clocks_are_judged_by_the_majority() {
    let with = |skew: i32, others: &[i32]| {
        let mut facts = healthy();
        facts.own.clock_skew_s = skew;
        facts.paths.paths = others
            .iter()
            .zip(2..)
            .map(|(ahead, n)| path(json!({"member": format!("n{n}"), "clock_ahead_s": ahead})))
            .collect();
        facts
    };
    let words = ["its clock is 130 s ahead of this node's", "NTP"];
    only_failure(&with(0, &[0, 130, 1]), ("clock", "n3", "clock"), &words);
    let words = ["this node's clock is 130 s ahead of those of n2, n3"];
    only_failure(&with(130, &[-130, -130]), ("clock", "-", "clock"), &words);
    let words = ["its clock is 30 s behind this node's", "which of the two"];
    only_failure(&with(30, &[-30]), ("clock", "n2", "clock"), &words);
    let mut unknown = healthy();
    unknown.paths.paths = vec![path(json!({"clock_ahead_s": null}))];
    let (failed, text) = failures(&unknown);
    assert_eq!(failed, []);
    assert!(
        text.contains("no member has reported its time yet"),
        "{text}"
    );
}

#[test]
fn keys_versions_and_members_that_do_not_fit_are_named() {
    let mut stranger = healthy();
    for (reason, word) in [
        ("key", "a key that this node does not have"),
        ("plain", "is not encrypted"),
        ("no-key", "this node has no key"),
    ] {
        let it = json!({"address": "10.0.0.9:7480", "member": null, "reason": reason,
                        "frames": 1, "since": "", "last": ""});
        stranger.own.sealing.strangers = vec![serde_json::from_value(it).expect("one")];
        only_failure(
            &stranger,
            ("key", "10.0.0.9:7480", "key"),
            &["10.0.0.9:7480", word],
        );
    }
    let mut missing_keys = healthy();
    if let Some(Ok(ring)) = &mut missing_keys.keys {
        ring.keys[0].missing_at = vec!["n2".into()];
    }
    only_failure(
        &missing_keys,
        ("key", "n2", "key"),
        &["does not have key 0123456789abcdef"],
    );
    let mut foreign = healthy();
    foreign.own.counters.rejected.insert("version".into(), 9);
    assert_eq!(failures(&foreign).0, [], "long ago");
    foreign.newly_rejected.insert("version".into(), 2);
    only_failure(
        &foreign,
        ("version", "-", "version"),
        &["more are arriving"],
    );
    let mut dead = healthy();
    dead.table.members = vec![
        member(json!({"status": "dead"})),
        member(json!({"name": "n4", "status": "left"})),
        member(json!({"name": "n5", "status": "suspect",
                      "maintenance": {"until": "2026-01-01T00:01:00.000Z", "reason": ""}})),
    ];
    only_failure(
        &dead,
        ("member", "n3", "dead"),
        &["rumord explain n3", "rumord forget n3"],
    );
}

#[test]
fn a_member_in_maintenance_need_not_respond() {
    let mut facts = healthy();
    let lease = json!({"until": "2026-01-01T00:01:00.000Z", "reason": ""});
    for status in ["alive", "suspect"] {
        let away = json!({"name": "n2", "status": status, "maintenance": lease});
        facts.table.members = vec![member(away)];
        facts.paths.paths = vec![path(json!({"datagram_ms": null, "stream_ms": null}))];
        let (failed, text) = failures(&facts);
        assert!(
            failed.is_empty() && text.contains("in maintenance"),
            "{text}"
        );
    }
}

#[test]
fn conditions_of_the_node_fail_with_their_remedy() {
    let mut facts = healthy();
    let diagnosis = Diagnosis::new("no join address has admitted this node yet", "check them");
    facts.problems = Vec::from_iter(rules::conditions::Condition::Join.problem(diagnosis));
    let words = ["join: no join address has admitted this node yet; check them"];
    only_failure(&facts, ("state", "-", "state"), &words);
}

#[test]
fn remote_and_resolved_problems_are_notes() {
    let mut facts = healthy();
    let pair = |observer: &str, subject: &str| {
        let pair = json!({"observer": observer, "subject": subject, "cause": "mtu",
                          "detail": "MTU: short ones pass", "datagram": "short-only",
                          "stream": "reachable", "heard": true, "since": ""});
        serde_json::from_value(pair).expect("a pair")
    };
    facts.pairs = vec![pair("n2", "n1"), pair("n7", "n8")];
    let (failed, text) = failures(&facts);
    assert_eq!(failed, []);
    assert!(
        text.contains("n2 cannot fully reach n1: MTU: short ones pass"),
        "{text}"
    );
    assert!(text.contains("n7 cannot fully reach n8"), "{text}");
    // A current failure is not repeated as a note.
    facts.paths.paths = vec![path(json!({"largest_answered": false}))];
    let (_, text) = failures(&facts);
    assert!(!text.contains("n2 cannot fully reach"), "{text}");
}

#[test]
fn json_output_is_complete_and_stable() {
    let mut facts = healthy();
    facts.paths.paths = vec![path(json!({"stream_ms": null}))];
    let report = report(&facts);
    let body: Value = serde_json::from_str(&report.json()).expect("JSON");
    assert_eq!(
        (&body["ok"], &body["failed"], &body["node"]),
        (&json!(false), &json!(1), &json!("n1"))
    );
    let failed = body["checks"]
        .as_array()
        .expect("checks")
        .last()
        .expect("some");
    assert_eq!(
        *failed,
        json!({"check": "tcp", "peer": "n2", "outcome": "fail", "cause": "tcp-blocked",
               "detail": "TCP connections to 10.0.0.2:7480 fail, but UDP works",
               "remedy": "allow TCP port 7480 on that host"})
    );
    assert_eq!(report.json(), report.json());
}

#[test]
fn many_dead_members_take_one_line_and_ephemeral_ones_do_not_fail() {
    let dead = |n, ephemeral: Option<u64>| {
        member(json!({"name": format!("spot{n}"), "status": "dead", "ephemeral_s": ephemeral}))
    };
    let mut facts = healthy();
    let lines = failures(&facts).1.lines().count();
    facts.table.members = (0..250).map(|n| dead(n, Some(60))).collect();
    let (failed, text) = failures(&facts);
    assert_eq!(
        (failed.len(), text.lines().count()),
        (0, lines + 1),
        "{text}"
    );

    facts
        .table
        .members
        .extend((250..500).map(|n| dead(n, None)));
    let (failed, text) = failures(&facts);
    assert_eq!(
        (failed.len(), text.lines().count()),
        (250, lines + 2),
        "{text}"
    );
    assert!(text.contains("250 members (spot250, spot251, "), "{text}");
    assert!(
        text.contains("spot259 and more; see --format json): failed together"),
        "{text}"
    );

    for member in &mut facts.table.members {
        member.tags.0.to_mut().insert("zone".into(), "b".into());
    }
    let (_, text) = failures(&facts);
    assert_eq!(text.matches("(zone b is unreachable)").count(), 1, "{text}");
}

#[test]
fn members_with_the_same_differing_setting_share_a_line() {
    let mut facts = healthy();
    facts.paths.settings = [("pause_tolerance".into(), "30s".into())].into();
    let values = ["5s", "30s", "5s", "10s", "5s"].map(|it| json!({"pause_tolerance": it}));
    let values = values.into_iter().chain([json!({}), json!({"later": "1"})]);
    let paths = values.zip(2..);
    let paths = paths.map(|(it, n)| path(json!({"member": format!("n{n}"), "settings": it})));
    facts.paths.paths = paths.collect();
    let (failed, text) = failures(&facts);
    let peers: Vec<&str> = failed.iter().map(|(_, peer, _)| peer.as_str()).collect();
    assert_eq!(peers, ["n2", "n4", "n5", "n6"]);
    assert_eq!(text.matches("FAIL").count(), 2, "{text}");
    for words in [
        "3 members (n2, n4, n6): pause_tolerance is 5s there but 30s on this node",
        "n5  pause_tolerance is 10s there",
        "unknown for 1 member: not reached over TCP",
    ] {
        assert!(text.contains(words), "{words} in {text}");
    }
}

#[test]
fn round_trips_that_always_exceed_the_profile_are_named() {
    for (limit, usual, tested, remedy) in [
        (30.0, 150.0, 150.0, Some("profile = \"wan\"")),
        (300.0, 400.0, 450.0, Some("ack_timeout to 400ms")),
        (
            30.0,
            400.0,
            450.0,
            Some("relay_timeout to 600ms and probe_period to 1600ms"),
        ),
        (300.0, 200.0, 200.0, None),
        (30.0, 1.0, 150.0, None),
        (30.0, 150.0, 1.0, None),
    ] {
        let mut facts = healthy();
        facts.paths.rtt_max_ms = Some(limit);
        for name in ["n3", "n4", "n5"] {
            assert!(distance::check(&facts).is_none());
            facts
                .paths
                .paths
                .push(path(json!({"member": name, "datagram_ms": tested})));
            facts
                .table
                .members
                .push(member(json!({"name": name, "rtt_ms": usual})));
        }
        let (_, text) = failures(&facts);
        assert_eq!(text.contains("distance"), remedy.is_some(), "{text}");
        assert!(text.contains(remedy.unwrap_or_default()), "{text}");
    }
}

#[test]
fn a_refused_member_needs_an_upgrade_and_a_failed_one_does_not() {
    for (version, remedy) in [(4, "upgrade it"), (5, "check its host")] {
        let members = [member(json!({"status": "dead", "wire_version": version}))];
        let [problem] = &rules::members::find(&members)[..] else {
            panic!("expected one problem")
        };
        assert!(problem.remedy.contains(remedy), "{}", problem.remedy);
    }
}

#[test]
fn unreadable_messages_are_noted_only_while_they_arrive() {
    let is_noted = |facts: &Facts| {
        checks(facts)
            .iter()
            .any(|check| check.detail.contains("unreadable"))
    };
    let mut facts = healthy();
    facts.own.counters.rejected.insert("malformed".into(), 9);
    assert!(!is_noted(&facts));
    facts.newly_rejected.insert("malformed".into(), 2);
    assert!(is_noted(&facts));
}
