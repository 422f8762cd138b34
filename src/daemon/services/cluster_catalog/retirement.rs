//! Retires a service on all members, so that they stop reporting it as down after its last instance has gone. They
//! remember that loss only in memory, so a query to the running members reaches all that need to know.

use crate::node::Node;

/// The name of the query, whose payload is the service's name.
pub(crate) const QUERY: &str = "_rumord.retire";
/// The response of a member that remembered the service as down.
pub(crate) const RETIRED: &[u8] = b"retired";

/// Registers the responder at once, and returns the task that answers until the node stops.
pub(crate) fn serve(node: &Node) -> impl Future<Output = ()> + use<> {
    let mut responder = node.responder(QUERY);
    let services = node.services.clone();
    async move {
        while let Some(query) = responder.next().await {
            let service = String::from_utf8_lossy(query.payload());
            let was_down = services.outages().retire(&service);
            query.respond(if was_down { RETIRED } else { b"" });
        }
    }
}
