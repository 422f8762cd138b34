//! Programs that register and follow services through a released agent.

use rumord::ServiceInstance;
use support::Cluster;

use super::Release;
use crate::library::agent_client::{check_isolation, client, run, web};
use crate::library::fixtures::await_ports;

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs released binaries"]
async fn instances_are_registered_replaced_and_followed() {
    for program in Release::V0_4.and_later().filter_map(Release::selected) {
        let [agent] = Cluster::new(&[]).persistent().program(&program).start();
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
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs released binaries"]
async fn an_isolated_agent_changes_only_its_own_instances() {
    for release in Release::V0_6.and_later() {
        let Some(program) = release.selected() else {
            continue;
        };
        // 0.6.0 does not say which instances its isolation hides.
        let offered: &[u16] = if release == Release::V0_6 {
            &[1, 2, 3]
        } else {
            &[1]
        };
        check_isolation(&Cluster::new(&[]).program(&program), offered).await;
    }
}
