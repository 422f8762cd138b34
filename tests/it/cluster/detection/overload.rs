//! Agents back off under overload and recover by themselves.

use std::thread::sleep;
use std::time::{Duration, Instant};

use rustix::process::Signal;
use support::{Agent, Cluster, all_alive, poll};

/// Measures the messages sent per agent and second.
fn message_rate(agents: &[Agent]) -> f64 {
    let sent = |agent: &Agent| agent.metric("rumord_messages_total", &["direction=\"sent\""]);
    let total = || agents.iter().map(sent).sum::<f64>();
    let (start, before) = (Instant::now(), total());
    sleep(Duration::from_secs(3));
    (total() - before) / start.elapsed().as_secs_f64() / agents.len() as f64
}

#[test]
fn traffic_returns_to_idle_after_cpu_starvation() {
    let agents = Cluster::new(&["--profile=lan"]).start::<6>();
    let (observer, starved) = (&agents[0], &agents[1..]);
    // Signals starve these agents without slowing down other tests.
    poll("the observer backs off", || {
        starved.iter().for_each(|it| it.signal(Signal::STOP));
        sleep(Duration::from_millis(700));
        let backoff = observer.metric("rumord_probe_backoff_factor", &[]);
        starved.iter().for_each(|it| it.signal(Signal::CONT));
        sleep(Duration::from_millis(50));
        (backoff >= 4.0).then_some(())
    });
    poll("traffic is near the idle rate", || {
        (message_rate(&agents) < 5.0).then_some(())
    });
    all_alive(&agents);
}
