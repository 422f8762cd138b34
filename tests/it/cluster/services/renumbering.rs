//! Edits of the settings that give an instance another default ID.

use serde_json::json;
use support::{Agent, Dir};

use super::{get, run, settings, states};

#[test]
fn a_drain_and_an_added_check_stay_with_their_instance() {
    for restarts in [false, true] {
        let dir = Dir::new();
        let configure = |ports: &[u16]| {
            let table = |port| format!("[[service]]\nname = 'web'\nport = {port}\n");
            settings(&dir, "n1", &String::from_iter(ports.iter().map(table)))
        };
        let flags = [
            "--config",
            &configure(&[1, 2, 3]),
            "--data-dir",
            &dir.path("data"),
        ];
        let mut agent = Agent::start("n1", &flags);
        run(&agent, "service disable web");
        run(&agent, "service disable web-3");
        let check =
            json!({"Name": "extra", "ServiceID": "web-2", "TTL": "1h", "Status": "warning"});
        let response = agent.put("/v1/agent/check/register", &check.to_string());
        assert_eq!(response.unwrap().status, 200);

        for (ports, expected) in [
            (&[2, 3][..], "web:warning web-3:critical"),
            (&[3, 2], "web:critical web-2:warning"),
            (&[4, 2], "web:critical web-2:warning"),
            (&[2], "web:warning"),
        ] {
            configure(ports);
            if restarts {
                agent.kill();
                agent = Agent::start("n1", &flags);
                // The next edit is relative to this one, so it must have been saved.
                run(&agent, &format!("tags set first={} --persist", ports[0]));
            } else {
                run(&agent, "reload");
            }
            assert_eq!(states(&agent), expected, "{ports:?}");
            assert_eq!(get(&agent, "/v1/self/services/web")["port"], ports[0]);
        }
    }
}

#[test]
fn the_state_of_a_configured_check_stays_with_its_instance() {
    for restarts in [false, true] {
        let dir = Dir::new();
        let table =
            |port| format!("[[service]]\nname = 'web'\nport = {port}\ncheck = {{ ttl = '1h' }}\n");
        let config = settings(&dir, "n1", &(table(1) + &table(2)));
        let flags = ["--config", &config, "--data-dir", &dir.path("data")];
        let mut agent = Agent::start("n1", &flags);
        run(&agent, "service report web passing");
        run(&agent, "service report web-2 warning");

        settings(&dir, "n1", &table(2));
        if restarts {
            agent.kill();
            agent = Agent::start("n1", &flags);
        } else {
            run(&agent, "reload");
        }
        assert_eq!(states(&agent), "web:warning");
    }
}

#[test]
fn an_instance_that_has_replaced_a_deleted_table_keeps_its_drain_and_its_check() {
    let dir = Dir::new();
    let config = settings(&dir, "n1", "[[service]]\nname = 'web'\nport = 1\n");
    let flags = ["--config", &config, "--data-dir", &dir.path("data")];
    let mut agent = Agent::start("n1", &flags);
    run(&agent, "service add web --port 1 --persist --check-ttl 1h");
    run(&agent, "service report web warning");
    run(&agent, "service disable web");

    settings(&dir, "n1", "# No services.");
    agent.kill();
    let agent = Agent::start("n1", &flags);
    assert_eq!(states(&agent), "web:critical");
    run(&agent, "service enable web");
    assert_eq!(states(&agent), "web:warning");
}
