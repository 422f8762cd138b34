//! All members start within a second, as after a power failure.

use std::net::SocketAddr;
use std::time::Duration;

use super::Scenario;
use super::large_cluster::{
    MEMBERS, describe_divergence, fast_world, loss_label, run_until_tables_equal,
};
use super::stage::{Stage, seconds};
use crate::engine::world::Start;
use crate::environment::memory::Footprint;

/// The time over which the starts are spread.
const START_WINDOW: Duration = Duration::from_secs(1);
/// The length of each member's join list, which may include its own address.
const JOIN_ADDRESSES: usize = 3;
/// The convergence deadline, counted from the last start.
const CONVERGED_WITHIN: Duration = Duration::from_secs(5);

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "cold-start",
    story: "1000 members with different join lists start within 1 s: one cluster 5 s later",
    play: |stage| ColdStart::default().play(stage),
};

/// The cluster sizes and loss rates with which the scenario runs.
pub(crate) struct ColdStart {
    sizes: Vec<usize>,
    losses: Vec<f64>,
}

impl Default for ColdStart {
    fn default() -> Self {
        ColdStart {
            sizes: vec![MEMBERS],
            losses: vec![0.0, 0.1],
        }
    }
}

impl ColdStart {
    /// An empty list stands for the default. The error names a size that cannot run.
    pub(crate) fn new(sizes: Vec<usize>, losses: Vec<f64>) -> Result<Self, String> {
        for &nodes in &sizes {
            if nodes < 2 {
                return Err("a cluster needs two members to form; give --nodes 2 or more".into());
            }
            let footprint = Footprint {
                nodes,
                changing: nodes,
                ..Footprint::default()
            };
            // Refuse a size that does not fit in memory.
            footprint.concurrency()?;
        }

        let default = ColdStart::default();
        Ok(ColdStart {
            sizes: if sizes.is_empty() {
                default.sizes
            } else {
                sizes
            },
            losses: if losses.is_empty() {
                default.losses
            } else {
                losses
            },
        })
    }

    pub(crate) fn play(&self, stage: &mut Stage) -> Result<(), String> {
        for &nodes in &self.sizes {
            for &loss in &self.losses {
                let prefix = match self.sizes.len() {
                    1 => String::new(),
                    _ => format!("{nodes} members, "),
                };
                let label = format!("{prefix}one cluster after, {}", loss_label(loss));

                let elapsed = start_all(stage, nodes, loss)?;
                stage.record(&label, format!("{:.2} s", elapsed.as_secs_f64()));
                stage.record_syncs();
                if elapsed > CONVERGED_WITHIN {
                    return Err(format!(
                        "{label}: {elapsed:?}, more than {CONVERGED_WITHIN:?}"
                    ));
                }
            }
        }
        Ok(())
    }
}

/// Returns the time from the last start until all tables are equal.
fn start_all(stage: &mut Stage, nodes: usize, loss: f64) -> Result<Duration, String> {
    stage.replace_world(fast_world(stage.seed(), loss));

    // The entries of a join list are `stride` members apart. The lists connect all members if the
    // stride is a prime that does not divide their number.
    let stride = if nodes.is_multiple_of(331) { 337 } else { 331 };
    for number in 0..nodes {
        let join_address = |index| address((number * 7 + index * stride + 1) % nodes);
        let start = Start {
            address: Some(address(number)),
            ..Start::named(&format!("n{number}"))
        };
        stage
            .world
            .start(start.joining((1..=JOIN_ADDRESSES).map(join_address)));
        stage.world.run_for(START_WINDOW / nodes as u32);
    }

    run_until_tables_equal(&mut stage.world, seconds(60))
        .ok_or_else(|| describe_divergence(&stage.world))
}

fn address(number: usize) -> SocketAddr {
    let [high, low] = (number as u16).to_be_bytes();
    ([10, 200, high, low], 7480).into()
}
