//! Programs that register and follow services through an agent of the last release.

use rumord::ServiceInstance;
use support::{Cluster, release};

use crate::library::discovery::agent_client::{check_isolation, client, run, web};
use crate::library::fixtures::await_ports;

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs the last release"]
async fn instances_are_registered_replaced_and_followed() {
    let cluster = Cluster::new(&[]).program(&release::last_program());
    let [agent] = cluster.persistent().start();
    let client = client(&agent);
    let register = async |port| {
        client
            .register(ServiceInstance::new("web", port))
            .await
            .unwrap()
    };
    let service = client.follow_service(&web().nearby().keeping_suspects());

    let first = register(1).await;
    await_ports(&service, &[1]).await;
    let second = register(2).await;
    first.deregister().await.unwrap();
    await_ports(&service, &[2]).await;

    run(&agent, "service disable web");
    second.deregister().await.unwrap();
    let third = register(3).await;
    await_ports(&service, &[]).await;
    run(&agent, "service enable web");
    await_ports(&service, &[3]).await;

    third.deregister().await.unwrap();
    await_ports(&service, &[]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs the last release"]
async fn an_isolated_agent_changes_only_its_own_instances() {
    check_isolation(&Cluster::new(&[]).program(&release::last_program())).await;
}
