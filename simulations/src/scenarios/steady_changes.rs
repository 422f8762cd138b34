//! A large cluster gossips a hundred changes a second. All must arrive, and they must share
//! datagrams so that the traffic stays within the push budget, a member's rate limit for gossip.

use std::time::Duration;

use rumord::internals::protocol::{Config, Direction, Transport};

use super::Scenario;
use super::large_cluster::{
    MEMBERS, describe_divergence, loss_label, run_until_tables_equal, start_large_cluster,
};
use super::stage::{Stage, seconds};

/// The duration of the load.
const DURATION: Duration = Duration::from_secs(10);
/// The interval between changes.
const CHANGE_INTERVAL: Duration = Duration::from_millis(10);
/// The convergence deadline, counted from the last change.
const CONVERGED_WITHIN: Duration = Duration::from_secs(3);
/// The traffic allowed for pings, acks and syncs, on top of the push budget.
const OTHER_BYTES_PER_SECOND: f64 = 8_000.0;

pub(super) const SCENARIO: Scenario = Scenario {
    name: "steady-changes",
    story: "100 changes a second among 1000 members: within the byte budget, and all arrive",
    play,
};

fn play(stage: &mut Stage) -> Result<(), String> {
    for loss in [0.0, 0.1] {
        let nodes = start_large_cluster(stage, loss);
        let bytes_before = bytes_sent(stage);

        let changes = (DURATION.as_nanos() / CHANGE_INTERVAL.as_nanos()) as usize;
        let mut watches = Vec::new();
        for n in 0..changes {
            // Each change is a refutation. The strides give each one another pair of members.
            let accuser = nodes[(n * 37 + 5) % MEMBERS];
            let subject = nodes[(n * 7) % MEMBERS];
            watches.extend(stage.world.accuse(accuser, subject));
            stage.world.run_for(CHANGE_INTERVAL);
        }
        let byte_rate =
            (bytes_sent(stage) - bytes_before) as f64 / DURATION.as_secs_f64() / MEMBERS as f64;

        // Every change must reach all members.
        let converged_after = run_until_tables_equal(&mut stage.world, seconds(30));
        let converged_after = converged_after.ok_or_else(|| describe_divergence(&stage.world))?;
        let mut spread_times: Vec<Duration> = watches
            .iter()
            .filter_map(|&watch| stage.world.known_after(watch))
            .collect();
        let loss = loss_label(loss);
        if spread_times.len() < changes {
            return Err(format!(
                "{loss}: {} of {changes} changes arrived",
                spread_times.len()
            ));
        }

        spread_times.sort();
        let ms = |duration: Duration| duration.as_secs_f64() * 1000.0;
        let median = spread_times[changes / 2];
        let worst = spread_times[changes - 1];
        let text = format!("{:.0} ms, worst {:.0} ms", ms(median), ms(worst));
        stage.record(&format!("known to all after, {loss}"), text);
        stage.record("bytes per member and second", format!("{byte_rate:.0}"));
        let label = format!("all tables equal after the last, {loss}");
        stage.record(&label, format!("{:.2} s", converged_after.as_secs_f64()));
        stage.record_syncs();

        // The traffic and the time to converge must stay within their limits.
        let budget = f64::from(Config::lan().push_rate) + OTHER_BYTES_PER_SECOND;
        let burst = f64::from(Config::lan().push_burst) / DURATION.as_secs_f64();
        if byte_rate > budget + burst {
            return Err(format!(
                "{byte_rate:.0} bytes a second, more than {budget:.0}"
            ));
        }
        if converged_after > CONVERGED_WITHIN {
            return Err(format!(
                "{label}: {converged_after:?}, more than {CONVERGED_WITHIN:?}"
            ));
        }
    }
    Ok(())
}

/// The datagram bytes that all members have sent so far.
fn bytes_sent(stage: &Stage) -> u64 {
    let key = (Direction::Sent, Transport::Datagram);
    stage.world.total(|stats| stats.bytes.get(key))
}
