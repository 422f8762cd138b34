//! Hundreds of nodes join through one member, one after another.

use std::time::Duration;

use rumord::internals::protocol::{Direction, Transport};

use super::Scenario;
use super::large_cluster::{describe_divergence, fast_world, loss_label, run_until_tables_equal};
use super::stage::{Stage, seconds};
use crate::engine::world::Start;

/// The number of joining nodes.
const JOINERS: usize = 500;
/// The interval between joins.
const JOIN_INTERVAL: Duration = Duration::from_millis(10);
/// The convergence deadline without loss, counted from the last start.
const CONVERGED_WITHIN: Duration = Duration::from_millis(300);
/// The same deadline with loss, where the last joins may need a repair by anti-entropy.
const CONVERGED_WITHIN_LOSSY: Duration = Duration::from_millis(1500);

pub(super) const SCENARIO: Scenario = Scenario {
    name: "steady-joins",
    story: "500 join through one member within 5 s: all tables are equal 0.3 s after the last",
    play,
};

fn play(stage: &mut Stage) -> Result<(), String> {
    for (loss, bound) in [(0.0, CONVERGED_WITHIN), (0.1, CONVERGED_WITHIN_LOSSY)] {
        stage.replace_world(fast_world(stage.seed(), loss));
        let seed = stage.world.start(Start::named("n1"));
        stage.world.run_for(seconds(2));

        let join = [stage.world.address(seed)];
        for number in 2..=JOINERS + 1 {
            let start = Start::named(&format!("n{number}")).joining(join);
            stage.world.start(start);
            stage.world.run_for(JOIN_INTERVAL);
        }

        let converged_after = run_until_tables_equal(&mut stage.world, seconds(30));
        let converged_after = converged_after.ok_or_else(|| describe_divergence(&stage.world))?;
        let label = format!("all tables equal after, {}", loss_label(loss));
        stage.record(&label, format!("{:.2} s", converged_after.as_secs_f64()));

        let stats = stage.world.process(seed).node.stats();
        let sent_kb = stats.bytes.get((Direction::Sent, Transport::Stream)) / 1000;
        let redirected = stats.busy;
        stage.record("sent by the seed over TCP", format!("{sent_kb} KB"));
        stage.record("joins that the seed redirected", redirected);

        if converged_after > bound {
            return Err(format!("{label}: {converged_after:?}, more than {bound:?}"));
        }
    }
    Ok(())
}
