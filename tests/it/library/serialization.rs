//! Serde support for configuration, members and events.

use rumord::internals::daemon::settings::{Profile, check_text, keys};
use rumord::node::{Builder, LogEntry};
use rumord::protocol::Config;
use serde::Deserialize;
use serde_json::json;
use support::tools::clean;
use support::{Agent, keygen, own_address};

#[test]
fn a_config_is_read_as_the_agent_reads_it() {
    #[derive(Deserialize)]
    struct File {
        #[serde(flatten)]
        config: Config,
    }
    let all_keys = keys().skip_while(|key| key.name != "profile").skip(1);
    let all_keys = all_keys.filter_map(|key| {
        Some(format!(
            "{} = {:?}\n",
            key.name,
            key.default_text(Profile::Wan)?
        ))
    });
    for text in [
        &all_keys.collect::<String>(),
        "name = 'n1'\npause_tolerance = '1m 30s'\nprofile = 'WAN'\nphi_dead = 12",
        "schedule = 'round_robin'\npush_rate = '32KiB/s'\nrelays = 5\nphi_late = 2.5",
    ] {
        let File { config } = toml::from_str(text).expect(text);
        assert_eq!(config, check_text(text).expect(text).protocol);
        assert_eq!(Config::deserialize(json!(config)).unwrap(), config);
    }
}

#[test]
fn invalid_settings_are_named() {
    for (text, expected) in [
        ("protocol.probe_period = 5", "invalid probe_period"),
        ("protocol.relays = 2.5", "invalid relays"),
        ("protocol.relays = 99", "out of range"),
        ("protocol.relay = 2", "unknown field `relay`"),
        ("keys = ['AAAA']", "the key decodes to 3 bytes"),
    ] {
        let error = toml::from_str::<Builder>(text).err().expect(text);
        assert!(error.message().contains(expected), "{error}");
    }
}

#[tokio::test]
async fn a_deserialized_builder_starts_a_node_whose_members_serialize() {
    let settings = json!({
        "name": "n1", "cluster": "shop", "bind": own_address(), "keys": [keygen()],
        "tags": {"zone": "a"}, "services": {"web": 8080}, "protocol": {"profile": "local"},
    });
    let builder = Builder::deserialize(settings).unwrap();
    let node = builder.spawn().await.unwrap();
    assert_eq!(node.snapshot().cluster, "shop");
    let members = node.members();
    let member = &json!(members)[0];
    assert_eq!(member["name"], json!(members[0].name));
    assert_eq!(member["status"], json!(members[0].status));
    assert_eq!(member["tags"], json!({"zone": "a"}));
    assert_eq!(member["services"][0]["port"], 8080);
}

#[tokio::test]
async fn settings_can_allow_plaintext_beyond_loopback() {
    for insecure in [false, true] {
        let settings = json!({"bind": "0.0.0.0:0", "advertise": "127.0.0.1", "insecure": insecure});
        let started = Builder::deserialize(settings).unwrap().spawn().await;
        assert_eq!(started.is_ok(), insecure);
    }
}

#[test]
fn events_from_the_api_round_trip() {
    let agent = Agent::start("n1", &[]);
    clean(&agent.command(&["tags", "set", "zone=a"]));
    clean(&agent.command(&["event", "deploy", "v1"]));
    let mut page = agent.json("/v1/events");
    let entries = Vec::<LogEntry>::deserialize(&page["events"]).unwrap();
    assert!(!entries.is_empty());
    // An update is read as `Logged::Member`, which has no field for the keys.
    let keys = page["events"][0].as_object_mut().unwrap().remove("keys");
    assert_eq!(keys, Some(json!(["tag:zone"])));
    assert_eq!(json!(entries), page["events"]);
}
