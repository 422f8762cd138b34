//! The library's calls. They run on the benchmark's main thread, together with the node that serves them.

use std::error::Error;
use std::time::Duration;

use rumord::daemon::election::Election;
use rumord::follower::{AgentClient, Follower};
use rumord::{FollowedService, Health, Node, NodeName, Query, Selection, ServiceInstance};
use support::BOUND;
use tokio::runtime::{self, Runtime};
use tokio::time::timeout;

use crate::fixture::Fixture;
use crate::script::CLUSTER;

type Outcome<T = ()> = Result<T, Box<dyn Error>>;

/// A node in the same surroundings as the agent.
pub struct Library {
    node: Node,
    followed: FollowedService,
    agent: String,
    runtime: Runtime,
}

impl Library {
    pub fn new(fixture: &Fixture) -> Self {
        let mut builder = Node::builder()
            .name("embedded")
            .cluster(CLUSTER)
            .join(fixture.peer.clone());
        builder = builder
            .tag("zone", "a")
            .instance(ServiceInstance::new("web", 80));
        for n in 0..fixture.size_of("tags") {
            builder = builder.tag(format!("tag{n}"), n.to_string());
        }
        for n in 0..fixture.size_of("locals") {
            builder = builder.instance(ServiceInstance::new(format!("s{n}"), 80));
        }

        let runtime = runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.expect("the runtime starts");
        let (node, followed) = finish(&runtime, BOUND, async {
            let node = builder.spawn().await?;
            node.wait_ready().await?;
            for _ in 0..fixture.size_of("log") {
                node.send_event("fill", "").await?;
            }
            let followed = node.follow_service(&Selection::all().with_service("web"));
            followed.wait_for(1).await?;
            Ok((node, followed))
        });
        Library {
            node,
            followed,
            agent: fixture.agents[0].http.clone(),
            runtime,
        }
    }

    /// Makes a call. Writes differ by `repetition`, so that each one changes something.
    pub fn call(&self, name: &str, repetition: usize) {
        finish(
            &self.runtime,
            crate::step::BOUND,
            self.dispatch(name, repetition),
        );
    }

    async fn dispatch(&self, name: &str, repetition: usize) -> Outcome {
        let Library {
            node,
            followed,
            agent,
            ..
        } = self;
        let web = &Selection::all().with_service("web");
        let value = repetition.to_string();
        let health = [Health::Warning, Health::Passing][repetition % 2];
        let instance = ServiceInstance::new("added", 80);

        match name {
            "Node::members" => _ = node.members(),
            "Node::member" => _ = node.member("host-00003"),
            "Node::snapshot" => _ = node.snapshot(),
            "Node::alive" => _ = node.alive(web),
            "Node::alive_with_tag" => _ = node.alive_with_tag("zone", "a"),
            "Node::wait_for" => _ = node.wait_for(2).await?,
            "Node::wait_ready" => _ = node.wait_ready().await?,
            "Node::subscribe" => _ = node.subscribe().next().await,
            "Node::subscribe_after" => {
                let head = node.subscribe().cursor();
                node.subscribe_after(head - 1).next().await;
            }
            "Node::instances" => _ = node.instances(web),
            "Node::follow_service" => node.follow_service(web).wait_for(1).await?,
            "FollowedService::pick" => _ = followed.pick(),
            "FollowedService::pick_except" => _ = followed.pick_except(&followed.instances()),
            "Node::ring" => _ = node.ring(web).owner(&value),
            "Node::follow_ring" => _ = node.follow_ring(web).next().await,
            "Node::follow_tags" => _ = node.follow_tags("zone").next().await,
            "Node::coordinates" => _ = node.coordinates().await,
            "Node::nearest" => _ = node.nearest(web).await,
            "Node::report_failed" => node.report_failed(&"host-00003".parse::<NodeName>()?),
            "Node::set_tag" => _ = node.set_tag("load", value).await?,
            "Node::remove_tag" => _ = node.remove_tag(&format!("tag{value}")).await?,
            "Node::update_tags" => {
                node.update_tags(|tags| _ = tags.insert("load".into(), value.clone()))
                    .await?;
            }
            "Node::register_instance" => _ = node.register_instance(instance).await?,
            "Node::deregister_instance" => _ = node.deregister_instance("added").await?,
            "Node::set_health" => _ = node.set_health("web", health, "").await?,
            "Node::send_event" => _ = node.send_event("one", value).await?,
            "Node::query" => {
                _ = node
                    .query(Query::new("q").with_node("embedded"))
                    .await?
                    .all()
                    .await
            }
            "Election::campaign" => {
                Election::new(node, "e")?
                    .campaign("")
                    .await?
                    .resign()
                    .await?
            }
            "Election::leader" => _ = Election::new(node, "lock0")?.leader().await?,
            "AgentClient::follow_service" => {
                AgentClient::new(agent)?
                    .follow_service(web)
                    .wait_for(1)
                    .await?
            }
            "AgentClient::register" => {
                let registration = AgentClient::new(agent)?.register(instance).await?;
                registration.set_health(Health::Warning, "").await?;
                registration.deregister().await?;
            }
            "Follower::start" => _ = Follower::start([agent])?.wait_for(2).await?,
            _ => return Err("unknown call".into()),
        }
        Ok(())
    }
}

fn finish<T>(runtime: &Runtime, bound: Duration, work: impl Future<Output = Outcome<T>>) -> T {
    let outcome = runtime.block_on(async { timeout(bound, work).await });
    outcome
        .expect("the call ends")
        .unwrap_or_else(|error| panic!("{error}"))
}
