//! Runs a node on a thread and runtime of its own.

use std::thread;

use tokio::runtime;
use tokio::sync::oneshot;

use crate::node::api::handle::Node;
use crate::node::error::StartError;

/// Runs `assemble` on a new thread, and then the event loop that it returns. The thread ends when
/// the node stops.
///
/// Sockets and tasks belong to the runtime that creates them, so the node is assembled there too.
pub(crate) async fn start<F: Future<Output = ()>>(
    assemble: impl Future<Output = Result<(Node, F), StartError>> + Send + 'static,
) -> Result<Node, StartError> {
    let (report, started) = oneshot::channel();
    let run = move || {
        let runtime = match runtime::Builder::new_current_thread().enable_all().build() {
            Ok(runtime) => runtime,
            Err(error) => return drop(report.send(Err(StartError::Thread(error)))),
        };
        match runtime.block_on(assemble) {
            Ok((node, event_loop)) => {
                // If the caller has gone, this drops the only handle, which ends the loop.
                drop(report.send(Ok(node)));
                runtime.block_on(event_loop);
            }
            Err(error) => drop(report.send(Err(error))),
        }
    };

    thread::Builder::new()
        .name("rumord-protocol".into())
        .spawn(run)
        .map_err(StartError::Thread)?;

    let panicked = |_| StartError::Thread(std::io::Error::other("the thread panicked"));
    started.await.map_err(panicked)?
}
