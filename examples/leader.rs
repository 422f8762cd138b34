//! A service whose instances elect one of them to run a scheduler.
//!
//! The cluster needs voters. Pass a name and the gossip address of any member:
//!
//! ```text
//! cargo run --example leader -- web-1 127.0.0.1:7480
//! cargo run --example leader -- web-2 127.0.0.1:7480
//! ```
//!
//! Ctrl-C hands over at once. After a crash, the next instance starts when the lease has expired.

#[path = "common/shutdown.rs"]
mod shutdown;

use std::error::Error;
use std::pin::pin;
use std::time::Duration;

use rumord::daemon::election::{Election, ElectionError};
use rumord::node::Node;

/// The name of the election, which `rumord locks` lists.
pub const ELECTION: &str = "scheduler";

/// Calls `run_job` with the fencing token once a second while this instance leads, until `stop`.
///
/// # Errors
/// The node has stopped, or the voters did not confirm the resignation.
pub async fn schedule(
    election: &Election,
    address: &str,
    mut run_job: impl AsyncFnMut(u64),
    stop: impl Future<Output = ()>,
) -> Result<(), ElectionError> {
    let mut stop = pin!(stop);
    loop {
        let leadership = tokio::select! {
            won = election.campaign(address) => won?,
            () = &mut stop => return Ok(()),
        };

        let jobs = async {
            while leadership.is_held() {
                run_job(leadership.token()).await;
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
        };
        // Leaving `select!` cancels the job, so it has ended before the lock is released.
        let is_stopping = tokio::select! {
            () = jobs => false,
            () = leadership.lost() => false,
            () = &mut stop => true,
        };

        if is_stopping {
            return leadership.resign().await;
        }
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let stop = shutdown::requested()?;
    let mut words = std::env::args().skip(1);
    let name = words.next().ok_or("usage: leader NAME JOIN_ADDRESS...")?;

    let node = Node::builder().name(&name).join(words).spawn().await?;
    let election = Election::new(&node, ELECTION)?;

    let mut leaders = election.observe();
    tokio::spawn(async move {
        while let Ok(leader) = leaders.next().await {
            match leader {
                Some(leader) => println!("{} leads", leader.value),
                None => println!("there is no leader"),
            }
        }
    });

    let run_job = async |token| println!("running a job with token {token}");
    let outcome = schedule(&election, &name, run_job, stop).await;
    node.leave().await?;
    outcome?;
    Ok(())
}
