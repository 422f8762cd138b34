//! The Markdown table of results.

use std::time::Duration;

use support::usage::Usage;

use super::CHANGE_LIMIT;
use super::plan::Plan;

/// What the whole cluster spent on one phase.
pub struct Cost {
    pub seconds: f64,
    pub cpu_seconds: f64,
    /// The CPU time of the agent that used most.
    pub busiest_cpu_seconds: f64,
    /// Includes the clients' requests and responses.
    pub network_mb: f64,
    pub disk_mb: f64,
    /// The mean per agent at the end.
    pub private_mib: f64,
}

/// A series of changes of one kind.
pub struct Phase {
    pub cost: Cost,
    /// Sorted, and never empty.
    pub delays: Vec<Duration>,
}

/// The measurements of one program: a column of the table.
pub struct Results {
    pub title: String,
    pub registration: Cost,
    pub idle: Usage,
    pub failures: Phase,
    pub deployments: Phase,
    pub wakes: usize,
    pub suspected: usize,
    pub dead: usize,
}

pub fn print(plan: &Plan, columns: &[Results]) {
    let row = |label: &str, cell: &dyn Fn(&Results) -> String| {
        let cells: Vec<_> = columns.iter().map(cell).collect();
        println!("| {label} | {} |", cells.join(" | "));
    };
    let figure = |label: &str, value: &dyn Fn(&Results) -> f64| {
        row(label, &|it| format!("{:.1}", value(it)));
    };
    let changes = plan.failures.len();
    println!(
        "\n{} agents, {} instances, {changes} changes of each kind, {:.0?} apart; watches per agent: {}; \
         Consul servers: {}\n",
        plan.agents,
        plan.instances.len(),
        plan.interval,
        plan.watched.len() / plan.agents,
        plan.servers
    );
    row("Whole cluster", &|it| it.title.clone());
    println!("|---|{}", "--:|".repeat(columns.len()));
    let phase = |name: &str, of: fn(&Results) -> &Phase| {
        row(
            &format!("{name}: seen on another agent, median (worst), ms"),
            &|it| {
                let [median, worst] =
                    [changes / 2, changes - 1].map(|rank| milliseconds(of(it).delays[rank]));
                format!("{median} ({worst})")
            },
        );
        figure(&format!("{name}: CPU, s"), &|it| of(it).cost.cpu_seconds);
        row(&format!("{name}: CPU of the busiest host, s"), &|it| {
            format!("{:.2}", of(it).cost.busiest_cpu_seconds)
        });
        figure(&format!("{name}: network, MB"), &|it| {
            of(it).cost.network_mb
        });
        figure(&format!("{name}: disk writes, MB"), &|it| {
            of(it).cost.disk_mb
        });
    };
    phase("Replacements", |it| &it.deployments);
    phase("Failed checks", |it| &it.failures);
    let label = format!(
        "Watchers woken, for {} changed results",
        plan.watched_changes()
    );
    row(&label, &|it| it.wakes.to_string());
    figure("Registering: time, s", &|it| it.registration.seconds);
    figure("Registering: CPU, s", &|it| it.registration.cpu_seconds);
    figure("Registering: network, MB", &|it| it.registration.network_mb);
    figure("Registering: disk writes, MB", &|it| {
        it.registration.disk_mb
    });
    figure("Idle CPU per agent, ms/s", &|it| it.idle.cpu_ms_per_second);
    figure("Idle traffic per agent, B/s", &|it| {
        it.idle.bytes_per_second
    });
    figure("Private memory per agent, MiB", &|it| {
        it.deployments.cost.private_mib
    });
    row("Healthy members declared dead (suspected)", &|it| {
        format!("{} ({})", it.dead, it.suspected)
    });
}

fn milliseconds(delay: Duration) -> String {
    let bound = if delay >= CHANGE_LIMIT { ">" } else { "" };
    format!("{bound}{:.1}", delay.as_secs_f64() * 1e3)
}
