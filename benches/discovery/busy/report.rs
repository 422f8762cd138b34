//! Prints the results of the busy cluster as a Markdown table, with one column per program.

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
    /// The time until each change was visible on another agent. Sorted, and never empty.
    pub delays: Vec<Duration>,
}

/// The measurements of one program: a column of the table.
pub struct Results {
    pub title: String,
    pub registration: Cost,
    pub idle: Usage,
    pub failures: Phase,
    pub deployments: Phase,
    /// The responses to blocking queries while checks were failing.
    pub wakes: usize,
    /// The members that were suspected or declared dead, although all were healthy.
    pub suspected: usize,
    pub dead: usize,
}

/// Prints the workload and the table.
pub fn print(plan: &Plan, columns: &[Results]) {
    let row = |label: &str, cell: &dyn Fn(&Results) -> String| {
        let cells: Vec<_> = columns.iter().map(cell).collect();
        println!("| {label} | {} |", cells.join(" | "));
    };
    let figure = |label: &str, value: &dyn Fn(&Results) -> f64| {
        row(label, &|column| format!("{:.1}", value(column)));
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
    row("Whole cluster", &|column| column.title.clone());
    println!("|---|{}", "--:|".repeat(columns.len()));

    let phase_rows = |name: &str, select: fn(&Results) -> &Phase| {
        row(
            &format!("{name}: seen on another agent, median (worst), ms"),
            &|column| {
                let [median, worst] = [changes / 2, changes - 1]
                    .map(|rank| milliseconds(select(column).delays[rank]));
                format!("{median} ({worst})")
            },
        );
        figure(&format!("{name}: CPU, s"), &|column| {
            select(column).cost.cpu_seconds
        });
        row(&format!("{name}: CPU of the busiest host, s"), &|column| {
            format!("{:.2}", select(column).cost.busiest_cpu_seconds)
        });
        figure(&format!("{name}: network, MB"), &|column| {
            select(column).cost.network_mb
        });
        figure(&format!("{name}: disk writes, MB"), &|column| {
            select(column).cost.disk_mb
        });
    };

    phase_rows("Replacements", |column| &column.deployments);
    phase_rows("Failed checks", |column| &column.failures);
    let label = format!(
        "Watchers woken, for {} changed results",
        plan.watched_changes()
    );
    row(&label, &|column| column.wakes.to_string());

    figure("Registering: time, s", &|column| {
        column.registration.seconds
    });
    figure("Registering: CPU, s", &|column| {
        column.registration.cpu_seconds
    });
    figure("Registering: network, MB", &|column| {
        column.registration.network_mb
    });
    figure("Registering: disk writes, MB", &|column| {
        column.registration.disk_mb
    });

    figure("Idle CPU per agent, ms/s", &|column| {
        column.idle.cpu_ms_per_second
    });
    figure("Idle traffic per agent, B/s", &|column| {
        column.idle.bytes_per_second
    });
    figure("Private memory per agent, MiB", &|column| {
        column.deployments.cost.private_mib
    });
    row("Healthy members declared dead (suspected)", &|column| {
        format!("{} ({})", column.dead, column.suspected)
    });
}

fn milliseconds(delay: Duration) -> String {
    let bound = if delay >= CHANGE_LIMIT { ">" } else { "" };
    format!("{bound}{:.1}", delay.as_secs_f64() * 1e3)
}
