//! Nomad deploys a job whose service it registers with the agent.

use std::path::Path;

use serde_json::json;
use support::http::Client;
use support::tools::require;
use support::{Agent, Dir, namespace, poll};

use super::get;
use crate::http::discovery::programs::Program;

/// Starts a development agent that has no privileges, and so leaves the host's cgroups alone.
fn start(nomad: &Path, agent: &Agent, dir: &Dir) -> Program {
    let settings = json!({
        "disable_update_check": true, "log_level": "warn", "data_dir": dir.path("data"),
        "consul": {"address": agent.http},
        "client": {
            "cpu_total_compute": 1000,
            "options": {
                "fingerprint.denylist": "env_aws,env_azure,env_digitalocean,env_gce",
                "driver.allowlist": "raw_exec",
            },
        },
    });
    let file = dir.write("nomad.json", &settings.to_string());
    let script = r#"mount -t tmpfs none /sys/fs/cgroup && exec unshare --map-user=1 "$@""#;
    let arguments = [
        "-c",
        script,
        "sh",
        nomad.to_str().unwrap(),
        "agent",
        "-dev",
        "-config",
        &file,
    ];
    Program::start(Path::new("sh"), &arguments.map(String::from), dir)
}

#[test]
#[ignore = "needs nomad and namespaces"]
fn nomad_deploys_and_stops_a_job_with_a_service() {
    let program = require("nomad");
    namespace::isolate(|| {
        let (agent, dir) = (Agent::start("n1", &["--cluster", "dc1"]), Dir::new());
        let (mut nomad, api) = (start(&program, &agent, &dir), Client::new("127.0.0.1:4646"));
        let second = 1_000_000_000;
        let check =
            json!({"Type": "http", "Path": "/livez", "Interval": second, "Timeout": second});
        let server = [
            "agent",
            "--data-dir=off",
            "--bind=127.0.0.1:0",
            "--http=${NOMAD_ADDR_http}",
        ];
        let job = json!({"Job": {"ID": "shop", "TaskGroups": [{
            "Name": "web",
            "Update": {"MinHealthyTime": second},
            "Networks": [{"DynamicPorts": [{"Label": "http"}]}],
            "Services": [{"Name": "web", "PortLabel": "http", "Checks": [check]}],
            "Tasks": [{
                "Name": "server", "Driver": "raw_exec",
                "Config": {"command": support::binary::path(), "args": server},
            }],
        }]}});
        poll("Nomad to accept the job", || {
            nomad.must_run();
            api.post("/v1/jobs", &job.to_string())
                .filter(|it| it.status == 200)
        });
        poll("the deployment", || {
            api.json("/v1/job/shop/deployment")
                .filter(|it| it["Status"] == "successful")
        });
        let instances = get(&agent, "health/service/web?passing");
        let task = Client::new(&format!("127.0.0.1:{}", instances[0]["Service"]["Port"]));
        assert_eq!(task.get("/livez").unwrap().status, 200);

        assert_eq!(
            api.send("DELETE", "/v1/job/shop", &[], None)
                .unwrap()
                .status,
            200
        );
        poll("the deregistration", || {
            (get(&agent, "health/service/web") == json!([])).then_some(())
        });
    });
}
