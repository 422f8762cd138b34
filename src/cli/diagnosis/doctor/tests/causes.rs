//! A fault takes one FAIL line, and hides no other fault.

use super::*;
use crate::api::{Problem, ProblemKind as Kind};
use crate::daemon::diagnostics::problems::conditions::Condition;
use crate::util::diagnosis::Diagnosis;

fn address(number: u8) -> String {
    format!("10.0.0.{number}:7480")
}

fn add_member(facts: &mut Facts, number: u8, mut changes: Value) {
    changes["name"] = json!(format!("n{number}"));
    changes["address"] = json!(address(number));
    facts.table.members.push(member(changes));
}

fn add_path(facts: &mut Facts, number: u8, mut changes: Value) {
    changes["member"] = json!(format!("n{number}"));
    changes["address"] = json!(address(number));
    facts.paths.paths.push(path(changes));
}

fn add_seed(facts: &mut Facts, number: u8, outcome: &str, cause: &str, remedy: &str) {
    let attempt = json!({
        "address": address(number), "resolved": address(number), "outcome": outcome,
        "detail": Diagnosis::new(cause, remedy), "cause": cause, "remedy": remedy,
    });
    facts
        .own
        .join_attempts
        .push(serde_json::from_value(attempt).unwrap());
}

fn add_stranger(facts: &mut Facts, number: u8) {
    let stranger = json!({
        "address": address(number), "member": null, "reason": "key", "frames": 3, "since": "", "last": "",
    });
    facts
        .own
        .sealing
        .strangers
        .push(serde_json::from_value(stranger).unwrap());
}

fn add_problem(facts: &mut Facts, kind: Kind, members: &[&str]) {
    let problem = Problem::new(kind, kind.as_str(), kind.as_str(), "a remedy");
    facts
        .problems
        .push(members.iter().fold(problem, Problem::about));
}

fn add_condition(facts: &mut Facts, condition: Condition) {
    facts
        .problems
        .extend(condition.problem(Diagnosis::new("fails", "a remedy")));
}

/// A node that has restarted, and has not met the members n2 to n5 of its last run.
fn returning(readiness: &str) -> Facts {
    let mut facts = healthy();
    facts.own.readiness = readiness.into();
    facts.own.counts.alive = 1;
    facts.paths.paths.clear();
    for number in 2..=5 {
        add_member(
            &mut facts,
            number,
            json!({"status": "dead", "rule": "stored"}),
        );
    }
    facts
}

fn silent() -> Value {
    json!({"datagram_ms": null, "stream_ms": null, "back": false, "heard": false})
}

/// Asserts that the text begins with one FAIL line for each of the `expected` phrases, and has no other.
#[track_caller]
fn assert_faults(facts: &Facts, expected: &[&str]) {
    let report = report(facts);
    let text = report.text();
    assert_eq!(text.matches("FAIL").count(), expected.len(), "{text}");
    for (line, phrase) in text.lines().zip(expected) {
        assert!(
            line.starts_with("FAIL") && line.contains(phrase),
            "{phrase} in {text}"
        );
    }
    let count = format!("found {} fault", expected.len());
    assert!(report.summary().starts_with(&count), "{}", report.summary());
}

#[test]
fn a_wrong_key_explains_the_failed_joins_but_not_a_seed_that_is_down() {
    let mut facts = returning("joining");
    add_condition(&mut facts, Condition::Join);
    add_condition(&mut facts, Condition::Cluster);
    for seed in [2, 3] {
        add_seed(&mut facts, seed, "refused", "another key", "compare them");
        add_stranger(&mut facts, seed);
    }
    let remedy = "correct the key file on this host and restart";
    assert_faults(&facts, &[remedy]);

    add_seed(&mut facts, 4, "unreachable", "no response", "check it");
    assert_faults(&facts, &[remedy, "10.0.0.4:7480: no response"]);
}

#[test]
fn only_the_key_of_a_missing_member_explains_an_isolation() {
    let mut facts = returning("ready");
    add_condition(&mut facts, Condition::Contact);
    assert_faults(&facts, &["contact: fails"]);

    add_stranger(&mut facts, 99);
    assert_faults(&facts, &["gossip from 10.0.0.99", "contact: fails"]);

    facts.own.sealing.strangers.clear();
    add_stranger(&mut facts, 2);
    assert_faults(&facts, &["gossip from 10.0.0.2"]);
}

#[test]
fn a_wrong_key_explains_only_the_death_of_its_own_member() {
    let mut facts = healthy();
    facts.own.counts.alive = 2;
    add_member(&mut facts, 3, json!({"status": "dead"}));
    add_stranger(&mut facts, 3);
    let remedy = "correct the key file on the rejected host";
    assert_faults(&facts, &[remedy]);

    add_member(&mut facts, 4, json!({"status": "dead"}));
    assert_faults(&facts, &[remedy, "n4"]);
}

#[test]
fn seeds_with_one_outcome_share_a_line() {
    let mut facts = returning("joining");
    add_condition(&mut facts, Condition::Join);
    add_condition(&mut facts, Condition::Cluster);
    add_seed(&mut facts, 2, "unreachable", "no response", "check it");
    add_seed(&mut facts, 3, "unreachable", "no response", "check it");
    add_seed(&mut facts, 4, "refused", "another cluster", "check it");
    let silent = "2 addresses (10.0.0.2:7480, 10.0.0.3:7480): no response";
    assert_faults(&facts, &[silent, "another cluster"]);

    // Once a seed has admitted the node, the others no longer explain the missing table.
    facts.problems.remove(0);
    add_seed(&mut facts, 5, "joined", "joined", "");
    assert_faults(&facts, &[silent, "another cluster", "cluster: fails"]);
}

#[test]
fn a_refusal_explains_everything_but_a_fault_of_the_host() {
    for (readiness, condition) in [
        ("clock-ahead", Condition::Clock),
        ("conflict", Condition::Name),
    ] {
        let mut facts = returning(readiness);
        add_condition(&mut facts, condition);
        add_condition(&mut facts, Condition::Cluster);
        add_seed(&mut facts, 2, "refused", "refused", "a remedy");
        assert_faults(&facts, &[condition.name()]);

        add_condition(&mut facts, Condition::Store);
        assert_faults(&facts, &["store: fails", condition.name()]);
    }
}

#[test]
fn the_winner_of_a_name_conflict_still_reports_a_death() {
    let mut facts = healthy();
    add_condition(&mut facts, Condition::Name);
    add_member(&mut facts, 3, json!({"status": "dead"}));
    assert_faults(&facts, &["name: fails", "dead since"]);
}

#[test]
fn an_isolation_explains_silent_members_but_not_an_earlier_death() {
    let mut facts = healthy();
    facts.paths.paths.clear();
    add_condition(&mut facts, Condition::Contact);
    for number in [2, 3] {
        add_member(
            &mut facts,
            number,
            json!({"status": "dead", "isolated_verdict": true}),
        );
        add_path(&mut facts, number, silent());
    }
    assert_faults(&facts, &["contact: fails"]);

    add_member(&mut facts, 4, json!({"status": "dead"}));
    assert_faults(&facts, &["contact: fails", "rumord forget n4"]);
}

#[test]
fn a_silent_member_explains_its_own_symptoms_only() {
    let mut facts = healthy();
    add_member(&mut facts, 3, json!({"status": "suspect"}));
    add_path(&mut facts, 3, silent());
    add_problem(&mut facts, Kind::EventsStalled, &["n3"]);
    add_problem(&mut facts, Kind::VoterUnreachable, &["n3"]);
    add_problem(&mut facts, Kind::LocksUnavailable, &[]);
    assert_faults(&facts, &["no UDP or TCP response"]);
    assert!(
        report(&facts)
            .text()
            .contains("as a result: locks-unavailable")
    );

    add_problem(&mut facts, Kind::VoterUnreachable, &["n2"]);
    assert_faults(
        &facts,
        &[
            "no UDP or TCP response",
            "voter-unreachable",
            "locks-unavailable",
        ],
    );
}

#[test]
fn a_broken_path_explains_stalled_events_but_no_outage() {
    let mut facts = healthy();
    facts.paths.paths = vec![path(json!({"stream_ms": null}))];
    add_problem(&mut facts, Kind::EventsStalled, &["n2"]);
    add_problem(&mut facts, Kind::ServiceDown, &["n2"]);
    assert_faults(&facts, &["TCP connections to", "service-down"]);
}

#[test]
fn a_firewall_explains_packet_loss_only_if_it_blocks_every_path() {
    let blocked = || json!({"datagram_ms": null, "back": false, "heard": false});
    let mut facts = healthy();
    facts.paths.paths = vec![path(blocked())];
    add_path(&mut facts, 3, blocked());
    add_problem(&mut facts, Kind::PacketLoss, &[]);
    add_condition(&mut facts, Condition::Network);
    let firewall = "2 members (n2, n3): UDP is blocked";
    assert_faults(&facts, &[firewall]);

    add_path(&mut facts, 4, json!({}));
    assert_faults(&facts, &[firewall, "packet-loss"]);
}

#[test]
fn packet_loss_explains_the_tests_that_it_fails_at_random() {
    let mut facts = healthy();
    add_member(&mut facts, 2, json!({}));
    add_member(
        &mut facts,
        3,
        json!({"attributes": {"_rumord.link": "loss"}}),
    );
    add_path(&mut facts, 3, json!({}));
    assert_faults(&facts, &[]);

    facts.paths.paths = vec![path(json!({"stream_ms": null}))];
    add_path(
        &mut facts,
        3,
        json!({"largest_answered": false, "back": false}),
    );
    assert_faults(
        &facts,
        &["its link loses packets", "TCP connections to 10.0.0.2"],
    );

    add_problem(&mut facts, Kind::PacketLoss, &[]);
    assert_faults(&facts, &["its link loses packets", "packet-loss"]);
}

#[test]
fn a_wrong_advertised_address_takes_one_line_and_hides_no_death() {
    let mut facts = healthy();
    facts.paths.paths = vec![path(json!({"back": false}))];
    add_path(&mut facts, 3, json!({"back": false}));
    add_problem(&mut facts, Kind::AddressUnreachable, &[]);
    assert_faults(&facts, &["they respond, but cannot reach this node at"]);

    facts.paths.advertised = "127.0.1.1:7480".parse().ok();
    add_member(&mut facts, 4, json!({"status": "dead"}));
    assert_faults(&facts, &["set --advertise", "dead since"]);
}

#[test]
fn the_direction_of_a_one_way_path_comes_from_the_fields_of_its_pair() {
    for (heard, direction) in [(true, "from n1 to n2"), (false, "from n2 to n1")] {
        let pair = json!({
            "observer": "n1", "subject": "n2", "cause": "one-way", "detail": "other words",
            "datagram": "unreachable", "stream": "reachable", "heard": heard, "since": "",
        });
        let mut facts = healthy();
        facts.pairs = vec![serde_json::from_value(pair).unwrap()];
        facts.paths.paths = vec![path(json!({"datagram_ms": null, "heard": false}))];
        assert_faults(&facts, &[direction]);
    }
}

#[test]
fn the_line_of_a_partition_does_not_depend_on_the_wording_of_its_title() {
    let mut facts = healthy();
    add_problem(&mut facts, Kind::Partition, &["n3", "n4"]);
    assert_faults(&facts, &["2 members (n3, n4): failed together"]);
}

#[test]
fn a_dead_member_on_loopback_is_suspicious_only_to_a_node_that_is_not() {
    let mut facts = healthy();
    facts.paths.paths.clear();
    facts.table.members = vec![member(
        json!({"status": "dead", "address": "127.0.1.1:7480"}),
    )];
    assert_faults(&facts, &["It advertises a loopback address"]);

    facts.paths.advertised = "127.0.0.1:7480".parse().ok();
    assert!(!report(&facts).text().contains("loopback"));
}

#[test]
fn the_json_keeps_the_failures_that_follow_and_names_their_cause() {
    let mut facts = healthy();
    add_member(&mut facts, 3, json!({"status": "suspect"}));
    add_path(&mut facts, 3, silent());
    let report = report(&facts);
    assert!(report.summary().ends_with("lists 1 resulting failure"));

    let body: Value = serde_json::from_str(&report.json()).unwrap();
    let suspect = body["checks"].as_array().unwrap().last().unwrap();
    assert_eq!(body["failed"], 2);
    assert_eq!(
        [
            &suspect["outcome"],
            &suspect["cause"],
            &suspect["follows_from"]
        ],
        ["fail", "suspect", "no-path"]
    );
}

#[test]
fn the_json_counts_a_fault_once_if_both_a_test_and_the_agent_find_it() {
    for (changes, kind, members) in [
        (json!({"back": false}), Kind::AddressUnreachable, &[][..]),
        (json!({"clock_ahead_s": 30}), Kind::ClockSkew, &[]),
        (silent(), Kind::LoopbackAddress, &["n2"]),
    ] {
        let mut facts = healthy();
        facts.paths.paths = vec![path(changes)];
        add_problem(&mut facts, kind, members);

        let body: Value = serde_json::from_str(&report(&facts).json()).unwrap();
        assert_eq!(body["failed"], 1, "{body:#}");
    }
}

#[test]
fn packet_loss_does_not_hide_a_firewall() {
    let mut facts = healthy();
    add_member(&mut facts, 2, json!({}));
    facts.paths.paths = vec![path(json!({"stream_ms": null}))];
    add_problem(&mut facts, Kind::PacketLoss, &[]);
    assert_faults(&facts, &["packet-loss"]);

    let text = report(&facts).text();
    let note = "perhaps because of packet loss, TCP connections to 10.0.0.2:7480 fail";
    assert!(text.contains(note), "{text}");
}

#[test]
fn a_loopback_address_explains_no_death_that_the_cluster_has_reported() {
    let mut facts = healthy();
    facts.own.bound = "127.0.1.1:7480".parse().unwrap();
    facts.paths.advertised = Some(facts.own.bound);
    add_member(
        &mut facts,
        3,
        json!({"status": "dead", "isolated_verdict": true}),
    );
    add_member(&mut facts, 4, json!({"status": "dead", "rule": "stored"}));
    assert_faults(&facts, &["set --bind"]);

    let earlier = json!({"status": "dead", "since": "2025-12-31T00:00:00.000Z"});
    add_member(&mut facts, 5, earlier);
    assert_faults(&facts, &["set --bind", "rumord forget n5"]);
}

#[test]
fn a_join_attempt_of_the_last_release_shows_its_remedy() {
    let mut facts = returning("joining");
    let attempt = json!({
        "address": address(2), "resolved": address(2), "outcome": "unreachable", "detail": "no response; check it",
    });
    facts.own.join_attempts = vec![serde_json::from_value(attempt).unwrap()];
    let (_, text) = failures(&facts);
    assert!(text.contains("no response; check it"), "{text}");
}
