//! Instances that a program registers with a real agent.

use std::net::TcpListener;
use std::time::Duration;

use rumord::follower::{
    AgentCheck, AgentClient, AgentError, Credentials, Registration, RegistrationOptions,
};
use rumord::{Health, ServiceInstance};
use serde_json::Value;
use support::{Agent, BOUND, Cluster, Dir, poll};
use tokio::runtime::{Builder, Runtime};
use tokio::time::timeout;

use super::agent_client::{client, run};

/// A TTL that no stall reaches.
fn lasting() -> RegistrationOptions {
    RegistrationOptions::default().ttl(BOUND)
}

/// A TTL that ends soon after the last renewal.
fn brief() -> RegistrationOptions {
    RegistrationOptions::default().ttl(Duration::from_secs(1))
}

async fn register(agent: &Agent) -> Registration {
    register_with(agent, ServiceInstance::new("web", 80), lasting()).await
}

async fn register_with(
    agent: &Agent,
    instance: ServiceInstance,
    options: RegistrationOptions,
) -> Registration {
    client(agent)
        .register_with(instance, options)
        .await
        .unwrap()
}

/// The runtime of a process that is frozen, and renews nothing, except during `block_on`.
fn frozen() -> Runtime {
    Builder::new_current_thread().enable_all().build().unwrap()
}

/// The first instance of `service`, or null.
fn listed(agent: &Agent, service: &str) -> Value {
    agent.json(&format!("/v1/services?service={service}"))["instances"][0].clone()
}

fn await_health(agent: &Agent, health: &str) {
    poll(health, || {
        (listed(agent, "web")["health"] == health).then_some(())
    });
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn an_instance_reports_its_health_until_it_is_deregistered() {
    let agent = Agent::start("n1", &[]);
    let starting = ServiceInstance::new("web", 80).with_health(Health::Critical, "starting");
    let registration = client(&agent).register(starting).await.unwrap();
    assert_eq!(listed(&agent, "web")["routable"], false);

    registration
        .set_health(Health::Warning, "slow")
        .await
        .unwrap();
    assert_eq!(listed(&agent, "web")["checks"][0]["output"], "slow");

    for _ in 0..2 {
        registration.deregister().await.unwrap();
        registration.set_health(Health::Passing, "").await.unwrap();
        assert_eq!(listed(&agent, "web"), Value::Null);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn only_the_instance_of_a_crashed_program_expires() {
    let agent = Agent::start("n1", &[]);
    // A shorter time would let a stall end the drain of `failing`.
    let removable = brief().deregister_after(Duration::from_secs(8));
    let start = |name, options| register_with(&agent, ServiceInstance::new(name, 80), options);
    let _running = start("web", removable).await;

    let stopped = start("stopped", removable).await;
    run(&agent, "service disable stopped");
    stopped.deregister().await.unwrap();

    let failing = start("failing", removable).await;
    run(&agent, "service disable failing");
    failing.set_health(Health::Critical, "").await.unwrap();

    drop(start("expired", brief()).await);
    drop(start("removed", removable).await);
    poll("the end of the TTL", || {
        (listed(&agent, "expired")["routable"] == false).then_some(())
    });
    poll("the removal", || {
        listed(&agent, "removed").is_null().then_some(())
    });

    await_health(&agent, "passing");
    assert_eq!(listed(&agent, "stopped")["drained"], true);
    assert_eq!(listed(&agent, "failing")["drained"], true);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn an_instance_returns_with_its_latest_health_after_a_crash_of_the_agent() {
    for cluster in [Cluster::new(&[]), Cluster::new(&[]).persistent()] {
        let mut agents: [Agent; 1] = cluster.start();
        let registration = register(&agents[0]).await;

        agents[0].kill();
        registration
            .set_health(Health::Warning, "slow")
            .await
            .unwrap_err();
        cluster.restart(&mut agents, 0);
        await_health(&agents[0], "warning");

        registration.deregister().await.unwrap();
        assert_eq!(listed(&agents[0], "web"), Value::Null);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_predecessor_changes_nothing_while_its_successor_is_registered() {
    let agent = Agent::start("n1", &[]);
    let first = register(&agent).await;
    let second = register(&agent).await;
    let third = register(&agent).await;

    let report = first.set_health(Health::Critical, "stopping").await;
    assert_eq!(report, Err(AgentError::Replaced));
    first.deregister().await.unwrap();
    assert_eq!(listed(&agent, "web")["health"], "passing");
    third.set_health(Health::Passing, "").await.unwrap();

    // The deployment is rolled back.
    third.deregister().await.unwrap();
    await_health(&agent, "passing");
    second.set_health(Health::Passing, "").await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_drain_outlasts_a_restart_of_the_program_and_a_crash_of_the_agent() {
    let cluster = Cluster::new(&[]).persistent();
    let mut agents: [Agent; 1] = cluster.start();
    let first = register(&agents[0]).await;
    run(&agents[0], "service disable web");
    first.deregister().await.unwrap();

    let second = register(&agents[0]).await;
    agents[0].kill();
    cluster.restart(&mut agents, 0);
    second.set_health(Health::Passing, "").await.unwrap();
    assert_eq!(listed(&agents[0], "web")["drained"], true);

    // The end of the drain sends no traffic to a stopped program.
    second.deregister().await.unwrap();
    run(&agents[0], "service enable web");
    assert_eq!(listed(&agents[0], "web")["routable"], false);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_scoped_token_is_enough_and_a_refusal_names_its_cause() {
    let dir = Dir::new();
    let token = "t".repeat(32);
    let tokens = dir.secret("tokens", &format!("web:{token} read services:web\n"));
    let agent = Agent::start(
        "n1",
        &[
            "--http-token-file",
            &tokens,
            "--http-reads",
            "authenticated",
        ],
    );
    let client =
        AgentClient::with_credentials(&agent.http, &Credentials::default().token(token)).unwrap();

    let registration = client.register(ServiceInstance::new("web", 80)).await;
    registration.unwrap().deregister().await.unwrap();

    for (name, port, cause) in [("db", 80, "scope"), ("web", 0, "port")] {
        let error = client
            .register(ServiceInstance::new(name, port))
            .await
            .unwrap_err();
        assert!(error.to_string().contains(cause), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn a_program_replaces_its_saved_predecessor_while_the_disk_is_full() {
    let dir = support::disk::faulty();
    let agent = support::disk::start_on(&dir, &[]);
    for name in ["web", "drained"] {
        drop(
            client(&agent)
                .register(ServiceInstance::new(name, 80))
                .await
                .unwrap(),
        );
    }
    run(&agent, "service disable drained");

    let fixed_check = |port: u16| format!(r#"{{"port": {port}, "checks": [{{"ttl": "1m"}}]}}"#);
    agent.put("/v1/self/services/db?persist", &fixed_check(80));

    dir.write("full", "");
    // These clients might not notice if the agent lost their change.
    for name in ["db", "web"] {
        let answer = agent.put(&format!("/v1/self/services/{name}"), &fixed_check(81));
        assert_eq!(answer.unwrap().status, 503, "{name}");
    }

    for (name, is_routable) in [("web", true), ("drained", false)] {
        let _successor = register_with(&agent, ServiceInstance::new(name, 81), lasting()).await;
        let instance = listed(&agent, name);
        assert!(
            instance["port"] == 81 && instance["routable"] == is_routable,
            "{instance}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_process_takes_its_id_back_from_a_frozen_successor_and_keeps_it() {
    let agent = Agent::start("n1", &[]);
    let old = register(&agent).await;

    let frozen = frozen();
    tokio::task::block_in_place(|| {
        let new = frozen.block_on(register_with(
            &agent,
            ServiceInstance::new("web", 81),
            brief(),
        ));
        run(&agent, "service disable web");

        poll("the old process", || {
            (listed(&agent, "web")["port"] == 80).then_some(())
        });
        let report = frozen.block_on(new.set_health(Health::Passing, ""));
        assert_eq!(report, Err(AgentError::Replaced));
    });
    frozen.shutdown_background();

    old.set_health(Health::Passing, "").await.unwrap();
    assert_eq!(listed(&agent, "web")["drained"], true);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_running_successor_keeps_the_id_while_it_is_critical_and_after_a_crash_of_the_agent() {
    let cluster = Cluster::new(&[]).persistent();
    let mut agents: [Agent; 1] = cluster.start();
    let old = register(&agents[0]).await;
    let starting = ServiceInstance::new("web", 81).with_health(Health::Critical, "starting");
    let _new = register_with(&agents[0], starting, lasting()).await;
    assert_eq!(
        old.set_health(Health::Passing, "").await,
        Err(AgentError::Replaced)
    );

    agents[0].kill();
    cluster.restart(&mut agents, 0);
    assert_eq!(
        old.set_health(Health::Passing, "").await,
        Err(AgentError::Replaced)
    );
}

/// The TTL may have ended only because the agent was away.
#[test]
fn an_owner_whose_ttl_has_ended_gets_time_to_renew_it() {
    let agent = Agent::start("n1", &[]);
    let (old_process, new_process) = (frozen(), frozen());
    let register_new = |options| {
        new_process.block_on(register_with(
            &agent,
            ServiceInstance::new("web", 81),
            options,
        ))
    };
    let old = old_process.block_on(register(&agent));
    drop(register_new(brief()));
    await_health(&agent, "critical");

    // The old process waits for a second. Even after a stall, this timeout freezes it before that.
    let mut report = Box::pin(old.set_health(Health::Passing, ""));
    let begun = async { timeout(Duration::from_millis(500), &mut report).await };
    assert!(old_process.block_on(begun).is_err());
    assert_eq!(listed(&agent, "web")["port"], 81);

    let _new = register_new(lasting());
    assert_eq!(old_process.block_on(report), Err(AgentError::Replaced));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn the_id_goes_to_the_process_whose_listener_works() {
    let agent = Agent::start("n1", &[]);
    let client = client(&agent);
    let start = |port, target: String| {
        let options = RegistrationOptions::default().ttl(Duration::from_secs(3));
        let checks = vec![AgentCheck::tcp(target).fall(2)];
        client.register_checked(ServiceInstance::new("web", port), options, checks)
    };

    let _working = start(80, agent.http.to_string()).await.unwrap();
    let broken = start(81, support::NOBODY.to_string()).await.unwrap();

    poll("the working process", || {
        let instance = listed(&agent, "web");
        (instance["port"] == 80 && instance["health"] == "passing").then_some(())
    });
    let report = broken.set_health(Health::Passing, "").await;
    assert_eq!(report, Err(AgentError::Replaced));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn the_agent_runs_the_checks_of_a_registration() {
    let agent = Agent::start("n1", &[]);
    let hanging = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = hanging.local_addr().unwrap().to_string();

    for (name, check, status) in [
        (
            "serving",
            AgentCheck::http(format!("http://{}/v1/self", agent.http)),
            "passing",
        ),
        ("tcp", AgentCheck::tcp(&address), "passing"),
        (
            "http",
            AgentCheck::http(format!("http://{address}/")),
            "critical",
        ),
        ("grpc", AgentCheck::grpc(&address), "critical"),
    ] {
        let instance = ServiceInstance::new(name, 80);
        let _registration = client(&agent)
            .register_checked(instance, RegistrationOptions::default(), vec![check])
            .await
            .unwrap();
        poll(name, || {
            let instance = listed(&agent, name);
            let has_run =
                status == "passing" || instance["checks"][1]["output"].as_str()?.contains("2s");
            (has_run && instance["health"] == status).then_some(())
        });
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn the_agent_warns_only_when_a_registration_removes_an_operators_check() {
    let dir = Dir::new();
    let target = support::NOBODY.to_string();
    let services = ["web", "kept"].map(|name| {
        format!("[[service]]\nname = '{name}'\nport = 80\ncheck = {{tcp = '{target}'}}\n")
    });
    let wrapper = ["sh", "-c", r#"exec "$@" 2>"$0""#, &dir.path("log")];
    let flags = ["--config", &dir.write("rumord.toml", &services.concat())];
    let mut agent = support::Starting::spawn_by(&wrapper, "n1", &flags).ready();

    let instance = ServiceInstance::new("kept", 80);
    let checks = vec![AgentCheck::tcp(target)];
    let _kept = client(&agent)
        .register_checked(instance, RegistrationOptions::default(), checks)
        .await
        .unwrap();
    drop(register(&agent).await);
    register(&agent).await.deregister().await.unwrap();
    run(&agent, "leave");
    agent.wait_for_end();

    let log = std::fs::read_to_string(dir.path("log")).unwrap();
    assert_eq!(
        log.matches("has removed a health check").count(),
        1,
        "{log}"
    );
}
