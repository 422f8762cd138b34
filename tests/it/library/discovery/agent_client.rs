//! A service that a program follows through a real agent.

use rumord::follower::{AgentClient, Follower};
use rumord::{FollowedService, Selection, ServiceInstance};
use rustix::process::Signal;
use support::tools::clean;
use support::{Agent, Cluster, NOBODY, count, poll};

use crate::library::fixtures::{await_ports, await_state, ports};

pub fn web() -> Selection {
    Selection::all().with_service("web")
}

pub fn client(agent: &Agent) -> AgentClient {
    AgentClient::new(&agent.http).unwrap()
}

pub fn run(agent: &Agent, line: &str) {
    clean(&agent.command_line(line));
}

/// Starts three agents whose instances have the ports 1 to 3, and follows those through the first.
async fn start(cluster: &Cluster) -> ([Agent; 3], FollowedService) {
    let agents = cluster.start();
    for (agent, port) in agents.iter().zip(1..) {
        run(agent, &format!("service add web --port {port}"));
    }

    let service = client(&agents[0]).follow_service(&web());
    await_ports(&service, &[1, 2, 3]).await;
    (agents, service)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn selections_give_the_same_instances_as_the_member_table() {
    let (agents, _) = start(&Cluster::new(&[])).await;
    run(&agents[0], "tags set zone=a region=r");
    run(&agents[1], "tags set zone=b region=r team=a&b");
    let instance = ServiceInstance::new("web", 4)
        .with_id("web/4?")
        .with_address("web.example")
        .with_weight(7)
        .with_tag("primary")
        .with_meta("v", "2");
    let _registration = client(&agents[2]).register(instance).await.unwrap();

    let follower = Follower::start([&agents[0].http]).unwrap();
    for (selection, wanted) in [
        (web(), &[1, 2, 3, 4][..]),
        (web().nearby(), &[1]),
        (web().nearby_at_least(2), &[1, 2]),
        (web().with_tag("team", "a&b"), &[2]),
        (web().with_instance_tag("Primary").nearby(), &[4]),
        (web().with_instance_meta("v", "2"), &[4]),
    ] {
        let service = client(&agents[0]).follow_service(&selection);
        await_ports(&service, wanted).await;

        poll(&format!("the same instances for {selection:?}"), || {
            let followed = service.instances();
            let listed = follower.view().instances(&selection);
            listed
                .iter()
                .eq(followed.iter().map(AsRef::as_ref))
                .then_some(())
        });
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_suspect_stays_only_if_the_selection_keeps_it() {
    let (mut agents, service) = start(&Cluster::new(&["--pause-tolerance", "2m"])).await;
    agents[2].kill();
    await_ports(&service, &[1, 2]).await;

    let keeping = client(&agents[0]).follow_service(&web().keeping_suspects());
    await_ports(&keeping, &[1, 2, 3]).await;
}

/// Freezes the peers of an agent of `cluster`.
pub async fn check_isolation(cluster: &Cluster) {
    let (agents, service) = start(cluster).await;
    for peer in &agents[1..] {
        peer.signal(Signal::STOP);
    }
    agents[0].wait_for("the isolation", |table| count(table, "dead") == 2);
    await_state(&service, "a stale list", |service| !service.is_current()).await;
    await_ports(&service, &[1]).await;

    run(&agents[0], "service disable web");
    await_ports(&service, &[2, 3]).await;
    let warning = agents[0].command_line("members --status alive").stderr;
    assert!(String::from_utf8_lossy(&warning).contains("is isolated"));

    for peer in &agents[1..] {
        peer.signal(Signal::CONT);
    }
    await_state(&service, "a current list", FollowedService::is_current).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn an_isolated_agent_changes_only_its_own_instances() {
    check_isolation(&Cluster::new(&[])).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_member_that_an_isolated_agent_forgets_is_removed() {
    let agents: [Agent; 4] = Cluster::new(&[]).start();
    run(&agents[1], "service add web --port 2");
    run(&agents[2], "service add web --port 3");
    let service = client(&agents[0]).follow_service(&web());
    await_ports(&service, &[2, 3]).await;

    for peer in &agents[1..] {
        peer.signal(Signal::STOP);
    }
    agents[0].wait_for("the isolation", |table| count(table, "dead") == 3);
    run(&agents[0], "forget n2 --force");
    await_ports(&service, &[3]).await;
    assert!(!service.is_current());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn the_list_outlasts_the_agent_and_the_loss_of_its_state() {
    for signal in [Signal::TERM, Signal::KILL] {
        let cluster = Cluster::new(&[]);
        let mut agents: [Agent; 1] = cluster.start();
        run(&agents[0], "service add web --port 1");
        let service = client(&agents[0]).follow_service(&web());
        await_ports(&service, &[1]).await;
        let is_stale_for = |cause: &'static str| {
            move |service: &FollowedService| {
                service
                    .stale_reason()
                    .is_some_and(|reason| reason.contains(cause))
            }
        };

        agents[0].signal(signal);
        agents[0].wait_for_end();
        await_state(&service, "the exit", is_stale_for("connection failed")).await;
        assert_eq!(ports(&service), [1]);

        // The recovery lasts only seconds. A task on the client's only worker cannot miss it.
        let watched = service.clone();
        let recovery = tokio::spawn(async move {
            await_state(&watched, "the recovery", is_stale_for("waiting")).await;
            ports(&watched)
        });
        cluster.restart(&mut agents, 0);
        assert_eq!(recovery.await.unwrap(), [1]);

        await_ports(&service, &[]).await;
        assert!(service.is_current());
    }
}

#[test]
fn changes_of_other_services_end_no_query() {
    let agent = Agent::start("n1", &["--service", "web=1"]);
    let path = "/v1/services?service=web&details";
    let blocking = format!("{path}&index={}&wait=5m", agent.json(path)["index"]);

    let answer = std::thread::scope(|scope| {
        let query = scope.spawn(|| agent.json(&blocking));
        for port in 1..=5 {
            run(&agent, &format!("service add db --port {port}"));
        }
        run(&agent, "service add web --port 2");
        query.join().unwrap()
    });
    assert_eq!(answer["instances"][0]["port"], 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_list_that_never_arrives_is_explained() {
    let unjoined = Agent::start("n1", &["--join", NOBODY]);
    for (address, name, cause) in [
        (NOBODY, "web", "refused"),
        (&unjoined.gossip, "web", &unjoined.gossip),
        (&unjoined.http, "web", "not joined"),
        (&unjoined.http, "two words", "expected one name"),
    ] {
        let client = AgentClient::new(address).unwrap();
        let service = client.follow_service(&Selection::all().with_service(name));
        await_state(&service, cause, |service| {
            service.stale_reason().unwrap().contains(cause)
        })
        .await;
    }
}
