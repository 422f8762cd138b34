//! `rumord explain` and the evidence behind it.

use serde_json::Value;
use support::event_log::events;
use support::{Agent, Cluster, member, poll};

fn explain(agent: &Agent, name: &str) -> Value {
    let answer = agent.get(&format!("/v1/members/{name}/explain"));
    let answer = answer.unwrap();
    assert_eq!(answer.status, 200, "{}", answer.body);
    answer.json()
}

fn items<'a>(of: &'a Value, field: &str) -> &'a [Value] {
    of[field].as_array().map_or(&[], Vec::as_slice)
}

fn number(of: &Value, field: &str) -> f64 {
    of[field].as_f64().unwrap_or(f64::NAN)
}

/// Checks the evidence for a locally declared death: the parts add up to phi, and the timestamps
/// are in order.
fn assert_complete(evidence: &Value, died: &str) {
    assert_eq!(evidence["rule"], "own", "{evidence:#}");
    let parts = &evidence["parts"];
    let sum: f64 = ["own_misses", "witnesses", "heartbeats"]
        .map(|part| number(parts, part))
        .iter()
        .sum();
    assert!((sum - number(evidence, "phi")).abs() < 0.01, "{evidence:#}");
    let thresholds = &evidence["thresholds"];
    assert!(
        number(evidence, "phi") >= number(thresholds, "phi_dead"),
        "{evidence:#}"
    );
    assert!(
        number(evidence, "late_phi") >= number(thresholds, "phi_late"),
        "{evidence:#}"
    );
    let witness = &items(evidence, "witnessed_by")[0]["name"];
    assert!(
        ["n1", "n2"].map(Value::from).contains(witness),
        "{evidence:#}"
    );
    let time = |field: &str| evidence[field].as_str().unwrap_or_default().to_owned();
    assert!(
        !time("began").is_empty() && time("began") <= time("suspected"),
        "{evidence:#}"
    );
    assert!(time("suspected").as_str() <= died, "{evidence:#}");
    let probes = items(evidence, "probes");
    // Only the latest probes are kept. If the verdict comes late, they include no relayed one, so the
    // simulator's scenarios check those.
    let is_missed = |probe: &Value| probe["kind"] == "direct" && probe["outcome"] == "missed";
    assert!(probes.iter().any(is_missed), "{evidence:#}");
    let sent: Vec<&str> = probes.iter().filter_map(|it| it["sent"].as_str()).collect();
    assert!(
        sent.len() == probes.len() && sent.is_sorted(),
        "{evidence:#}"
    );
}

/// clockworksoul/smudge#8, hashicorp/memberlist#234, consul#19965: a member was shown as failed
/// with no record of the reporter, the failed transport, or the local node's health.
#[test]
fn a_death_is_explained_on_every_survivor_in_its_events_and_by_the_command() {
    let [first, second, mut third] = Cluster::new(&[]).start();
    let alive = poll("n2 alive and not suspected", || {
        let explained = explain(&first, "n2");
        (explained["status"] == "alive" && explained["case"].is_null()).then_some(explained)
    });
    assert!(
        alive["rule"] == "answered" || alive["rule"] == "told",
        "{alive:#}"
    );
    assert_eq!(explain(&first, "N1")["rule"], "self");

    third.kill();
    let dead = |table: &Value| member(table, "n3")["status"] == "dead";
    let mut deciders = 0;
    for agent in [&first, &second] {
        agent.wait_for("n3 dead", dead);
        let explained = explain(agent, "n3");
        let death = poll("the death event", || {
            let mut log = events(agent, 0).into_iter().rev();
            log.find(|it| it["kind"] == "member-dead" && it["member"] == "n3")
        });
        assert_eq!(
            explained["rule"], death["evidence"]["rule"],
            "{explained:#}"
        );
        let summary = explained["summary"].as_str().unwrap_or_default();
        assert!(summary.starts_with("n3 is dead"), "{summary}");
        if explained["rule"] == "told" {
            assert!(explained["told_by"].is_string(), "{explained:#}");
            assert_eq!(explained["told_by"], death["evidence"]["told_by"]);
            // A verdict that arrives through anti-entropy has no origin.
            if let Some(decider) = death["evidence"]["decided_by"].as_str() {
                assert!(
                    summary.contains(&format!("{decider} decided this")),
                    "{summary}"
                );
                assert_eq!(explained["decision"]["phi"], death["evidence"]["phi"]);
                assert_eq!(explained["parts"]["witnesses"], death["evidence"]["phi"]);
            }
            assert!(!items(&explained, "accusers").is_empty(), "{explained:#}");
            continue;
        }
        deciders += 1;
        let verdict = &explained["verdict"];
        assert_eq!(verdict["status"], "dead");
        assert_complete(
            &verdict["evidence"],
            verdict["time"].as_str().unwrap_or_default(),
        );
        assert_complete(
            &death["evidence"],
            death["time"].as_str().unwrap_or_default(),
        );
        let text = agent.command(&["explain", "n3"]);
        let text = String::from_utf8_lossy(&text.stdout).into_owned();
        let sentence = text.lines().next().unwrap_or_default();
        assert!(
            sentence.starts_with("n3 is dead: this node decided this at"),
            "{text}"
        );
        for heading in ["CONFIRMED BY", "PROBE", "PHI", "udp", "missed"] {
            assert!(text.contains(heading), "{heading} in\n{text}");
        }
        let own = agent.command(&["info"]);
        let own = String::from_utf8_lossy(&own.stdout).into_owned();
        assert!(own.contains("detection.deaths "), "{own}");
        assert!(own.contains("detection.false_deaths "), "{own}");
    }
    assert!(deciders > 0, "no agent decided the death itself");
}

#[test]
fn an_unknown_member_is_an_error_and_json_matches_the_api() {
    let agent = Agent::start("n1", &[]);
    let missing = agent.get("/v1/members/n9/explain").unwrap();
    assert_eq!(missing.status, 404, "{}", missing.body);
    let output = agent.command(&["explain", "n9"]);
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(
        (output.status.code(), stderr.trim_end().lines().count()),
        (Some(1), 1)
    );
    assert!(stderr.contains("n9"), "{stderr}");
    let output = agent.command(&["explain", "n1", "--format", "json"]);
    let body: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(
        (&body["name"], &body["rule"]),
        (&"n1".into(), &"self".into())
    );
}
