//! Opens the data directories that released agents left behind after a crash.

mod indexes;
mod registry;
mod special;

use std::collections::BTreeSet;
use std::fs;
use std::time::{Duration, UNIX_EPOCH};

use rumord::internals::node::Store;
use rumord::internals::protocol::{LastView, PeerRole, Peers};
use rumord::internals::store::SqliteStore;
use rustix::process::Signal;
use serde_json::{Value, json};
use support::event_log::user_events;
use support::http::JSON;
use support::problems::{await_absence, await_problem};
use support::release::Release;
use support::{Agent, Cluster, Dir, Starting, binary, member, poll, tools};

use super::get_json;

/// A response that the released agent gave before it was killed.
fn recorded(release: Release, file: &str) -> Value {
    let text = fs::read_to_string(release.fixture(file)).unwrap();
    serde_json::from_str(&text).unwrap()
}

/// A copy of the fixture, in `copy`.
fn copy(release: Release) -> Dir {
    let dir = Dir::new();
    dir.copy_private(&release.fixture(""), "copy");
    dir
}

/// Starts the current agent as `n1` on a copy of the fixture.
fn start(dir: &Dir, wrapper: &[&str], flags: &[&str]) -> Agent {
    let common = [
        ["--data-dir", &dir.path("copy/data")],
        ["--key-file", &dir.path("copy/gossip.key")],
        ["--config", &dir.path("copy/rumord.toml")],
        ["--log-level", "error"],
    ];
    Starting::spawn_by(wrapper, "n1", &[common.as_flattened(), flags].concat()).ready()
}

/// Like [`start`], for another member.
fn start_as(name: &str, dir: &Dir, wrapper: &[&str], flags: &[&str]) -> Agent {
    let common = [
        ["--data-dir", &dir.path(&format!("copy/data-{name}"))],
        ["--key-file", &dir.path("copy/gossip.key")],
    ];
    Starting::spawn_by(wrapper, name, &[common.as_flattened(), flags].concat()).ready()
}

/// The clock setting for shortly after the recording, for records that expire.
fn clock_after_recording(release: Release) -> String {
    clock_after(&recorded(release, "recorded-at"))
}

fn clock_after(unix_seconds: &Value) -> String {
    let recorded_at = unix_seconds.as_i64().unwrap();
    let now = UNIX_EPOCH.elapsed().unwrap().as_secs();
    format!("FAKETIME={:+}", recorded_at + 5 - now.cast_signed())
}

/// Like [`start`], with the clock of [`clock_after_recording`].
fn start_after_recording(release: Release, dir: &Dir) -> Agent {
    let clock = clock_after_recording(release);
    start(dir, &tools::with_fake_clock(&clock), &[])
}

/// Asserts that `now` has every field and list item of `before`. It may have more.
fn assert_contains(now: &Value, before: &Value, path: &str) {
    match before {
        Value::Object(fields) => {
            for (name, value) in fields {
                assert_contains(&now[name], value, &format!("{path}.{name}"));
            }
        }
        Value::Array(items) => {
            for (index, item) in items.iter().enumerate() {
                assert_contains(&now[index], item, &format!("{path}[{index}]"));
            }
        }
        _ => assert_eq!(now, before, "{path}"),
    }
}

fn key_ids(keyring: &Value) -> Vec<Value> {
    let keys = keyring["keys"].as_array().unwrap();
    keys.iter().map(|key| key["id"].clone()).collect()
}

/// The store of the member `name` in a copy of the fixture.
fn open_store(dir: &Dir, name: &str) -> SqliteStore {
    open_store_at(dir, name, UNIX_EPOCH.elapsed().unwrap().as_secs())
}

fn open_store_at(dir: &Dir, name: &str, unix_seconds: u64) -> SqliteStore {
    let data = dir.path(&format!("copy/data-{name}"));
    SqliteStore::open(data.as_ref(), "default", unix_seconds, || 1).unwrap()
}

#[test]
fn identity_and_keyring_are_kept() {
    for release in Release::ALL {
        let dir = copy(release);
        let agent = start(&dir, &[], &[]);
        let (now, before) = (get_json(&agent, "/v1/self"), recorded(release, "self.json"));
        assert_eq!(now["node_id"], before["node_id"]);
        assert!(now["generation"].as_u64() > before["generation"].as_u64());
        assert_contains(&now["sealing"], &before["sealing"], "sealing");
        assert_eq!(
            key_ids(&get_json(&agent, "/v1/keys")),
            key_ids(&recorded(release, "keys.json"))
        );
    }
}

#[test]
#[ignore = "needs faketime"]
fn events_deliveries_idempotency_keys_and_peers_are_kept() {
    for release in Release::ALL {
        let dir = copy(release);
        let agent = start_after_recording(release, &dir);

        let log = get_json(&agent, "/v1/events?after=0");
        assert_contains(
            &log["events"],
            &recorded(release, "events.json")["events"],
            "events",
        );
        assert_contains(
            &get_json(&agent, "/v1/outbox"),
            &recorded(release, "outbox.json"),
            "outbox",
        );
        let table = get_json(&agent, "/v1/members");
        assert_eq!(member(&table, "n2")["address"], "127.0.9.2:7480");

        let request = r#"{"name":"charge","payload":"250"}"#;
        let replay = agent.post_once("/v1/events", request, "order-1").unwrap();
        assert_eq!(replay.status, 200, "{}", replay.body);
        let replay: Value = serde_json::from_str(&replay.body).unwrap();
        assert_eq!(replay, recorded(release, "published.json"));
    }
}

#[test]
#[ignore = "needs faketime"]
fn registrations_checks_and_saved_tags_are_kept() {
    Release::V0_2
        .and_later()
        .for_each(assert_registrations_kept);
}

/// The latest TTL report is only in `services.reserve`, or from 0.3.0 to 0.9.0 in `services.reports.json`.
fn assert_registrations_kept(release: Release) {
    let dir = copy(release);
    let agent = start_after_recording(release, &dir);
    let registrations = get_json(&agent, "/v1/agent/services");
    assert_contains(
        &registrations,
        &recorded(release, "registrations.json"),
        "registrations",
    );
    if release >= Release::V0_5 {
        assert_eq!(registrations["docs"]["Address"], "http://localhost");
    }
    let mut checks = recorded(release, "checks.json");
    for (index, check) in checks.as_array_mut().unwrap().iter_mut().enumerate() {
        // These run again, and the wording of their errors may change.
        if check["kind"] == "tcp" || check["kind"] == "http" {
            check["output"] = poll("a result for the saved target", || {
                let output = get_json(&agent, "/v1/self/checks")[index]["output"].take();
                output.as_str()?.contains("127.0.9.1:1").then_some(output)
            });
        }
    }
    assert_contains(&get_json(&agent, "/v1/self/checks"), &checks, "checks");
    // The settings also have a tag whose removal was saved.
    assert_eq!(
        get_json(&agent, "/v1/self/tags"),
        recorded(release, "tags.json")
    );
}

#[test]
#[ignore = "needs faketime"]
fn an_announced_restart_is_resumed() {
    for release in Release::V0_3.and_later() {
        let dir = copy(release);
        let clock = clock_after_recording(release);

        // The second start follows a crash, and finds the state in the current format.
        for _ in 0..2 {
            let mut agent = start_as("n2", &dir, &tools::with_fake_clock(&clock), &[]);
            for (path, file) in [
                ("/v1/agent/services", "n2-registrations.json"),
                ("/v1/self/checks", "n2-checks.json"),
            ] {
                assert_contains(&get_json(&agent, path), &recorded(release, file), path);
            }
            agent.wait_for("the maintenance window", |table| {
                member(table, "n2")["maintenance"]["reason"] == "kernel upgrade"
            });
            agent.kill();
            assert!(!fs::exists(dir.path("copy/data-n2/restart.json")).unwrap());
        }
    }
}

#[test]
#[ignore = "needs the last release"]
fn run_time_state_survives_an_upgrade_a_crash_and_a_rollback() {
    let cluster = Cluster::new(&["--service=configured=1", "--tag=old=1"]).persistent();
    let last = support::release::last_program();
    let mut agent = cluster.launch_program(&last, 0, &[]);
    for line in [
        "service add db --port 2 --check-ttl 1h --persist",
        "service add web --port 3 --check-ttl 1h",
        "service report web warning --reason slow",
        "service disable web --reason deploy",
        "service disable configured",
        "tags set old=2 --persist",
        "tags set new=1",
        "maintenance on --for 1h --reason upgrade",
    ] {
        tools::clean(&agent.command_line(line));
    }
    let state = |agent: &Agent| {
        let reason = get_json(agent, "/v1/self")["maintenance"]["reason"].take();
        let paths = ["/v1/agent/services", "/v1/self/checks", "/v1/self/tags"];
        json!([reason, paths.map(|path| get_json(agent, path))])
    };
    let before = state(&agent);
    agent.signal(Signal::USR2);
    agent.wait_for_end();

    for program in [binary::path(), binary::path(), &last] {
        agent = cluster.launch_program(program, 0, &[]);
        assert_contains(&state(&agent), &before, "state");
        agent.kill();
    }
}

#[test]
#[ignore = "needs faketime"]
fn a_member_receives_no_event_twice_or_from_before_its_first_start() {
    for release in Release::V0_3.and_later() {
        let dir = copy(release);
        let clock = clock_after_recording(release);
        let wrapper = tools::with_fake_clock(&clock);
        let first = start(&dir, &wrapper, &[]);
        let second = start_as("n2", &dir, &wrapper, &["--join", &first.gossip]);
        support::all_alive([&first, &second]);
        tools::clean(&first.command(&["event", "deploy", "upgraded"]));
        let payloads = |agent: &Agent| {
            poll("the new event", || {
                let events = user_events(agent);
                let all = Vec::from_iter(events.iter().map(|it| it["payload"].clone()));
                all.contains(&"upgraded".into()).then_some(all)
            })
        };
        let mut expected = vec!["early", "from-n2", "250"];
        expected.extend((release >= Release::V0_4).then_some("unshared"));
        expected.push("upgraded");
        assert_eq!(payloads(&first), expected);
        if release >= Release::V0_5 {
            expected.insert(3, "rejected");
        }
        assert_eq!(payloads(&second), expected[1..]);
    }
}

/// `n1` rejected an event of `n2`, whose idempotency key belonged to an earlier event.
#[test]
#[ignore = "needs faketime"]
fn a_rejected_event_stays_a_conflict_and_is_reported_as_missed() {
    for release in Release::V0_5.and_later() {
        let dir = copy(release);
        let clock = clock_after_recording(release);
        let wrapper = tools::with_fake_clock(&clock);
        let first = start(&dir, &wrapper, &[]);
        let second = start_as("n2", &dir, &wrapper, &["--join", &first.gossip]);
        let path = format!("/v1/events/{}", recorded(release, "n2-rejected.json")["id"]);
        poll("the rejection by n1", || {
            (get_json(&second, &path)["missed"] == json!(["n1"])).then_some(())
        });
        let log = get_json(&first, "/v1/events?kind=conflict,gap");
        let [conflict] = &log["events"].as_array().unwrap()[..] else {
            panic!("{log}");
        };
        assert_eq!([&conflict["kind"], &conflict["origin"]], ["conflict", "n2"]);
        assert_eq!(
            conflict["rejected"]["winner_id"],
            user_events(&first)[0]["id"]
        );
    }
}

/// `n4` published three events within seconds, while its wall clock stepped by months.
#[test]
#[ignore = "needs faketime"]
fn events_and_keys_keep_their_age_on_the_expiry_clock() {
    for release in Release::V0_5.and_later() {
        let dir = copy(release);
        let agent = start_as("n4", &dir, &tools::with_fake_clock("FAKETIME=+1y"), &[]);
        let replays = ["+0", "-30d", "+30d"].map(|offset| {
            let request = json!({"name": "step", "payload": offset}).to_string();
            let replay = agent.post_once("/v1/events", &request, &format!("at{offset}"));
            replay.unwrap().json()
        });
        assert_eq!(json!(replays), recorded(release, "n4-published.json"));
        assert_eq!(user_events(&agent).len(), 3);
    }
}

#[test]
fn the_last_run_is_kept() {
    for release in Release::V0_5.and_later() {
        let dir = copy(release);
        let run = open_store(&dir, "n5").last_run();
        assert!(run.has_left);
        assert_eq!(run.join, ["127.0.9.6:7480", "127.0.9.7:7480"]);
        let view = run.view.unwrap();
        assert_eq!(view.peers, Peers::Departed);
        assert_eq!(view.names(PeerRole::Left), ["n6".parse().unwrap()]);
        let forgotten = view
            .seen(PeerRole::Forgotten)
            .into_iter()
            .map(|it| format!("{} {}", it.name, it.address));
        assert_eq!(Vec::from_iter(forgotten), ["n7 127.0.9.7:7480"]);
    }
}

/// The peers for whose role `limit` returns a time.
fn limits(view: &LastView, limit: fn(PeerRole) -> Option<Duration>) -> Vec<(&str, Duration)> {
    let records = view.records.iter();
    Vec::from_iter(records.filter_map(|peer| Some((peer.name.as_str(), limit(peer.role)?))))
}

#[test]
fn the_time_limits_of_saved_peers_are_kept() {
    for release in Release::V0_6.and_later() {
        let dir = copy(release);
        let view = open_store(&dir, "n8").last_run().view.unwrap();

        let hour = Duration::from_hours(1);
        let ephemeral = limits(&view, |role| match role {
            PeerRole::Ephemeral(retention) => Some(retention),
            _ => None,
        });
        assert_eq!(ephemeral, [("n9", hour)]);

        let restarting = limits(&view, |role| match role {
            PeerRole::Restarting(grace) => Some(grace),
            _ => None,
        });
        let [(member, grace)] = restarting[..] else {
            panic!("{view:?}");
        };
        assert_eq!(member, "n10");
        assert!((1..10).contains(&grace.as_secs()), "{grace:?}");
    }
}

#[test]
fn the_maintenance_window_of_a_saved_peer_is_kept() {
    for release in Release::V0_7.and_later() {
        let dir = copy(release);
        let view = open_store(&dir, "n11").last_run().view.unwrap();

        let in_maintenance = limits(&view, |role| match role {
            PeerRole::InMaintenance(silence) => Some(silence),
            _ => None,
        });
        let [(member, remaining)] = in_maintenance[..] else {
            panic!("{view:?}");
        };
        assert_eq!(member, "n12");
        assert!(
            (3500..=3600).contains(&remaining.as_secs()),
            "{remaining:?}"
        );
    }
}

#[test]
fn peers_that_left_together_or_were_renamed_are_kept() {
    for release in Release::V0_9.and_later() {
        let dir = copy(release);
        let view = |name| open_store(&dir, name).last_run().view.unwrap();

        let peers = view("n16").seen(PeerRole::LeftTogether);
        let peers = peers
            .iter()
            .map(|peer| format!("{} {}", peer.name, peer.address));
        assert_eq!(Vec::from_iter(peers), ["n17 127.0.9.17:7480"]);
        assert_eq!(
            view("n18").names(PeerRole::Renamed),
            ["n19".parse().unwrap()]
        );
    }
}

#[test]
fn an_awaited_peer_is_kept() {
    for release in Release::V0_10.and_later() {
        let dir = copy(release);
        let view = open_store(&dir, "n27").last_run().view.unwrap();
        assert_eq!(view.names(PeerRole::Awaited), ["n29".parse().unwrap()]);
    }
}

/// The last runs of `n14` and `n26` began on a full disk, and the latter's mark is in its lock file. The clock is set
/// to before that run, so only the mark can make the next generation a higher one.
#[test]
#[ignore = "needs faketime"]
fn a_marked_generation_and_its_event_ids_are_not_reused() {
    let named = Release::V0_9.and_later().map(|release| (release, "n14"));
    let in_lock_file = Release::V0_10.and_later().map(|release| (release, "n26"));
    for (release, name) in named.chain(in_lock_file) {
        let dir = copy(release);
        let marked = recorded(release, &format!("{name}-self.json"))["generation"]
            .as_u64()
            .unwrap();
        let clock = clock_after(&json!(marked - 600));
        let agent = start_as(name, &dir, &tools::with_fake_clock(&clock), &[]);

        assert_eq!(get_json(&agent, "/v1/self")["generation"], marked + 1);
        assert_eq!(user_events(&agent)[0]["payload"], "before");
        let next = agent
            .post("/v1/events", r#"{"name": "deploy"}"#)
            .unwrap()
            .json();
        let last_id = recorded(release, &format!("{name}-events.json"))["head"].as_u64();
        assert!(next["id"].as_u64() > last_id, "{next}");
    }
}

/// `n25` ran alone with its clock 60 days ahead, with a correct one, and 30 days ahead.
#[test]
fn a_generation_goes_back_but_reuses_no_log_id_and_no_retired_one() {
    for release in Release::V0_10.and_later() {
        let generations = recorded(release, "n25-generations.json");
        let [retired, correct, _]: [u64; 3] = serde_json::from_value(generations).unwrap();

        let dir = copy(release);
        let store = open_store_at(&dir, "n25", correct + 60);
        assert_eq!(store.generation().0, correct + 60);
        assert!(store.load().log_generation.unwrap().0 > retired);
        drop(store);

        let store = open_store_at(&dir, "n25", retired);
        assert_eq!(store.generation().0, retired + 1);
    }
}

/// The key file of `n21` had a second key. Only a command removes that key.
#[test]
fn a_key_that_is_deleted_from_the_file_stays_in_the_keyring() {
    for release in Release::V0_9.and_later() {
        let dir = copy(release);
        let agent = start_as("n21", &dir, &[], &[]);
        agent.wait_for_status("/readyz", 200);
        tools::clean(&agent.command(&["reload"]));

        let expected = key_ids(&recorded(release, "n21-keys.json"));
        assert_eq!(expected.len(), 3);
        assert_eq!(key_ids(&get_json(&agent, "/v1/keys")), expected);
    }
}

#[test]
fn a_linked_import_keeps_its_services_and_script_checks() {
    for release in Release::V0_7.and_later() {
        let dir = copy(release);
        let settings = fs::read_to_string(release.fixture("linked.toml")).unwrap();
        let file = dir.write(
            "linked.toml",
            &settings.replace("FIXTURE", &dir.path("copy")),
        );
        let agent = start_as("n11", &dir, &[], &["--config", &file, "--dns", "off"]);

        let before = recorded(release, "n11-registrations.json");
        assert_eq!(before["web"]["Port"], 80);
        assert_contains(&get_json(&agent, "/v1/agent/services"), &before, "services");
        poll("the script check", || {
            (get_json(&agent, "/v1/agent/checks")["disk"]["Status"] == "passing").then_some(())
        });
    }
}

#[test]
fn the_hashes_of_an_import_tell_changed_options_from_unchanged_ones() {
    for release in Release::V0_8.and_later() {
        let dir = copy(release);
        let settings = fs::read_to_string(release.fixture("linked.toml")).unwrap();
        let settings = settings.replace("FIXTURE", &dir.path("copy"));
        let file = dir.write("linked.toml", &settings);

        let options = fs::read_to_string(release.fixture("consul.d/agent.hcl")).unwrap();
        dir.write("copy/consul.d/agent.hcl", &options.replace('7', "8"));
        let agent = start_as("n11", &dir, &[], &["--config", &file, "--dns", "off"]);
        await_problem(&agent, "import-outdated", "import");

        dir.write("copy/consul.d/agent.hcl", &options);
        await_absence(&[agent], "import-outdated");
    }
}

#[test]
#[ignore = "needs faketime"]
fn damage_marks_are_still_listed() {
    let titles = |problems: &Value| {
        let all = problems["problems"].as_array().unwrap().iter();
        let discarded = all.filter(|problem| problem["kind"] == "data-discarded");
        BTreeSet::from_iter(discarded.map(|problem| problem["title"].to_string()))
    };

    for release in Release::V0_8.and_later() {
        let before = titles(&recorded(release, "n13-problems.json"));
        assert_eq!(before.len(), 2);

        let dir = copy(release);
        let clock = clock_after_recording(release);
        let agent = start_as("n13", &dir, &tools::with_fake_clock(&clock), &[]);
        poll("the problems", || {
            (titles(&get_json(&agent, "/v1/problems")) == before).then_some(())
        });
    }
}

/// Other members have all events of `n1` but the last.
#[test]
#[ignore = "needs faketime"]
fn history_notes_and_the_handover_are_kept() {
    for release in Release::V0_4.and_later() {
        let dir = copy(release);
        let agent = start_after_recording(release, &dir);
        let notes = recorded(release, "history.json")["events"].take();
        assert!(notes[0].is_object(), "{notes}");
        let history = get_json(&agent, "/v1/history?kind=api-change");
        assert_contains(&history["events"], &notes, "history");
        if release >= Release::V0_10 {
            let grants = recorded(release, "lock-history.json")["events"].take();
            assert!(grants[0].is_object(), "{grants}");
            let history = get_json(&agent, "/v1/history?kind=lock");
            assert_contains(&history["events"], &grants, "grants");
        }
        let message = tools::failed(&agent.command(&["leave"]), 1);
        assert!(message.contains("1 of this node's events"), "{message}");
    }
}

#[test]
fn scoped_tokens_keep_their_rights() {
    for release in Release::V0_3.and_later() {
        let dir = copy(release);
        let tokens = dir.path("copy/tokens");
        let flags = [
            "--http-token-file",
            &tokens,
            "--http-reads",
            "authenticated",
        ];
        let agent = start_as("n2", &dir, &[], &flags);
        let requests = recorded(release, "scopes.json");
        assert!(requests[0].is_object(), "{requests}");
        for request in requests.as_array().unwrap() {
            let [token, method, path, body] =
                ["token", "method", "path", "body"].map(|key| request[key].as_str().unwrap());
            let headers = [JSON, ("Authorization", &format!("Bearer {token}"))];
            let body = Some(body).filter(|body| !body.is_empty());
            let answer = agent.client().send(method, path, &headers, body).unwrap();
            assert_eq!(answer.status, request["status"], "{request}: {answer:?}");
        }
    }
}

#[cfg(feature = "locks")]
#[test]
fn voters_and_a_held_lock_are_kept() {
    // Each group spends most of its time waiting for an election.
    std::thread::scope(|scope| {
        for release in Release::V0_2.and_later() {
            scope.spawn(move || assert_lock_kept(release));
        }
    });
}

/// The disk of `n15` filled up while it voted, and the group's majority now needs it.
#[cfg(feature = "locks")]
#[test]
fn a_voter_with_a_sealed_count_of_commits_votes_again() {
    for release in Release::V0_9.and_later() {
        let dir = copy(release);
        let sealed = start_as("n15", &dir, &[], &["--voter"]);
        let _other = start_as("n22", &dir, &[], &["--voter", "--join", &sealed.gossip]);
        assert_held(&sealed, &recorded(release, "n15-lock.json"));
    }
}

/// Two of the three recorded voters form a majority only if both keep their ids and logs. From
/// 0.3.0, that includes verifying the checksum of every row.
#[cfg(feature = "locks")]
fn assert_lock_kept(release: Release) {
    let dir = copy(release);
    let first = start(&dir, &[], &["--voter"]);
    let _second = start_as("n2", &dir, &[], &["--voter", "--join", &first.gossip]);
    assert_held(&first, &recorded(release, "lock.json"));
}

/// Asserts that the recorded holder still has the lock `held`, and that the group grants others.
#[cfg(feature = "locks")]
fn assert_held(agent: &Agent, held: &Value) {
    let api = support::locks::Api::new(&agent.http);
    let path = "/v1/locks/backup";
    assert_contains(&api.get(path), held, "lock");

    let rival = json!({"holder": "another-holder-0002", "ttl": "5m"});
    assert_eq!(api.send("POST", path, &rival).0, 409);
    let renewal = json!({"holder": "recorded-holder-0001", "token": held["token"]});
    assert_eq!(api.send("PUT", path, &renewal).0, 200);
    let (_, next) = api.send("POST", "/v1/locks/other", &rival);
    assert!(next["token"].as_u64() > held["token"].as_u64(), "{next}");
}
