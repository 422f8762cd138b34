//! The demo cluster's sample services: their listeners, registration and health summary.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;
use std::{io, thread};

use serde_json::json;
use tokio::sync::oneshot;

use super::listener;
use crate::api::ServiceInstances;
use crate::cli::client::{Client, Request};
use crate::cli::display::table::align;
use crate::cli::service::groups::Group;
use crate::cli::service::list;
use crate::cli::{EXIT_FAILED, Failure};

const REGISTER_TIMEOUT: Duration = Duration::from_secs(30);

/// Each service with its number of instances.
const SERVICES: [(&str, usize); 3] = [("web", 3), ("api", 2), ("db", 1)];

/// The running listeners. Dropping this stops them.
pub(super) struct Samples {
    instances: Vec<Instance>,
    _stop: oneshot::Sender<()>,
}

struct Instance {
    service: &'static str,
    id: String,
    /// The number of the node that registers and checks it. Node 0 is named `n1`.
    node: usize,
    address: SocketAddr,
}

impl Samples {
    /// Starts the listeners for a cluster of `nodes`.
    pub(super) fn start(nodes: usize) -> Result<Self, Failure> {
        Self::listen(nodes).map_err(|error| {
            let message = format!("cannot start the sample services on 127.0.0.1 ({error})");
            Failure::new(EXIT_FAILED, message)
        })
    }

    fn listen(nodes: usize) -> io::Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        let mut instances = Vec::new();
        for (service, count) in SERVICES {
            for number in 0..count {
                instances.push(Instance {
                    service,
                    id: format!("{service}-{}", number + 1),
                    node: node_of(number, count, nodes),
                    address: runtime.block_on(listener::start())?,
                });
            }
        }
        // The listeners run while this thread drives their runtime, which it does until `stop` is dropped.
        let (stop, stopped) = oneshot::channel();
        thread::Builder::new()
            .name("samples".into())
            .spawn(move || runtime.block_on(stopped))?;
        Ok(Samples {
            instances,
            _stop: stop,
        })
    }

    /// Registers each instance and its HTTP check with its node.
    pub(super) fn register(&self, clients: &BTreeMap<usize, Client>) -> Result<(), Failure> {
        for (node, client) in clients {
            let instances = self.instances.iter();
            for instance in instances.filter(|instance| instance.node == *node) {
                // The listener is already up, so the check starts as passing and the first lookup finds the instance.
                let check = json!({"http": instance.url(), "interval": "1s", "status": "passing"});
                let port = instance.address.port();
                let body = json!({"name": instance.service, "port": port, "checks": [check]});
                let path = format!("/v1/self/services/{}", instance.id);
                client
                    .send(Request::put(&path, &body, REGISTER_TIMEOUT))?
                    .done()?;
            }
        }
        Ok(())
    }

    /// The list of instances, and how to break one.
    pub(super) fn introduction(&self) -> String {
        let mut rows = vec![["SERVICE", "ID", "MEMBER", "CHECK"].map(str::to_owned)];
        rows.extend(self.instances.iter().map(|instance| {
            let member = format!("n{}", instance.node + 1);
            [
                instance.service.to_owned(),
                instance.id.clone(),
                member,
                instance.url(),
            ]
        }));
        let hints = self.instances.first().map(|first| {
            let id = &first.id;
            let url = first.url();
            format!("break {id}: curl -X POST {url}fail\nrepair it: curl -X POST {url}recover\n")
        });
        format!("{}\n{}\n", align(&rows), hints.unwrap_or_default())
    }
}

impl Instance {
    fn url(&self) -> String {
        format!("http://{}/", self.address)
    }
}

/// The node for instance `number` of `count`. The instances go to the last nodes, so that killing the very last one, as
/// `rumord dev` suggests, affects every service. Of five nodes, three instances get the nodes 2, 3 and 4.
fn node_of(number: usize, count: usize, nodes: usize) -> usize {
    nodes - 1 - (count - 1 - number) % nodes
}

/// One line with the healthy and total instances of each service, as `client`'s node sees them.
pub(super) fn summary(client: &Client) -> Result<String, Failure> {
    let mut groups = Group::all(client.get::<ServiceInstances<'_>>(list::PATH)?.instances);
    // Sorted by name, so that a service keeps its place when its health changes.
    groups.sort_by_cached_key(|group| group.name.to_lowercase());
    let part = |group: &Group| {
        let name = group.name.to_lowercase();
        format!("{} {}/{}", name.escape_debug(), group.healthy, group.total)
    };
    let parts: Vec<String> = groups.iter().map(part).collect();
    if parts.is_empty() {
        return Ok("healthy instances: none\n".to_owned());
    }
    Ok(format!("healthy instances: {}\n", parts.join(", ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn instances_use_the_last_nodes_and_share_them_only_if_there_are_too_few() {
        let placed = |nodes| [0, 1, 2].map(|number| node_of(number, 3, nodes));
        assert_eq!(placed(5), [2, 3, 4]);
        assert_eq!(placed(2), [1, 0, 1]);
        assert_eq!(placed(1), [0, 0, 0]);
    }
}
