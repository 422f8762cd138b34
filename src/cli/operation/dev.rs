//! `rumord dev`: a local demo cluster with one process per node.

mod browser;
mod child;
mod cluster;
mod follow;
mod listener;
mod samples;
mod voters;

use std::net::SocketAddr;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::SystemTime;

use clap::Args;

use self::cluster::Cluster;
use self::follow::Follower;
use self::samples::Samples;
use self::voters::Voters;
use crate::cli::client::requests::Table;
use crate::cli::display::{colours, table};
use crate::cli::{EXIT_FAILED, Failure, interrupts, print};

/// Arguments of `rumord dev`.
#[derive(Args, Debug)]
pub(crate) struct Arguments {
    /// Number of nodes, 1 to 100
    #[arg(long, value_name = "N", default_value_t = 5)]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=100))]
    nodes: u16,
    /// Make the first 3 or 5 nodes voters, so that `rumord lock` works
    #[arg(long, value_name = "N")]
    voters: Option<u16>,
    /// Run sample services with HTTP checks, which you can break and repair
    #[arg(long)]
    services: bool,
    /// HTTP address of the first node; the others use free ports
    #[arg(long, value_name = "ADDR[:PORT]", default_value = "127.0.0.1:7481")]
    #[arg(value_parser = crate::daemon::settings::http_listen_address)]
    http: SocketAddr,
    /// Open the web UI in a browser
    #[arg(long)]
    open: bool,
}

/// Input to the main loop.
enum Message {
    /// A child printed a line. That is normally its ready line, which gives its name and addresses once it has started.
    Printed { child: usize, line: String },
    /// A child closed its stdout, so it is exiting.
    Ended { child: usize },
    /// The member table changed.
    Changed(Table),
    /// The summary of the services' health after a change of the table.
    Services(String),
    /// SIGINT or SIGTERM.
    Interrupted,
}

/// Runs the cluster until Ctrl-C, or until no child is left.
pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let (sender, receiver) = channel();
    let interrupted = sender.clone();
    interrupts::watch(move || interrupted.send(Message::Interrupted).is_ok())?;
    let voters = arguments
        .voters
        .map(|count| Voters::new(count, arguments.nodes));
    let samples = arguments
        .services
        .then(|| Samples::start(arguments.nodes.into()));
    let mut cluster = Cluster::new(voters.transpose()?, samples.transpose()?);
    // Stop the children even if there was an error.
    let outcome = start_and_show(arguments, &mut cluster, &sender, &receiver);
    let ended = cluster.end();
    match outcome {
        Ok(End::Interrupted) => print(&ended),
        Ok(End::AllExited) => Err(Failure::new(EXIT_FAILED, "every node has exited")),
        Err(failure) => Err(failure),
    }
}

enum End {
    Interrupted,
    AllExited,
}

fn start_and_show(
    arguments: &Arguments,
    cluster: &mut Cluster,
    sender: &Sender<Message>,
    receiver: &Receiver<Message>,
) -> Result<End, Failure> {
    let was_interrupted = !cluster.start(arguments.nodes, arguments.http, sender, receiver)?;
    if was_interrupted {
        return Ok(End::Interrupted);
    }

    print(&cluster.introduction())?;
    print(&cluster.register_samples()?)?;
    print(&cluster.init_voters()?)?;
    if let Some(page) = cluster.page()
        && arguments.open
    {
        browser::open(&page);
    }

    // The follower watches the first running node, and sends `Changed` and `Services`.
    let follower = Follower::start(cluster.clients(), arguments.services, sender.clone())?;
    let mut forming = true;
    let mut shown_members = String::new();
    let mut shown_services = String::new();
    for message in receiver {
        match message {
            Message::Interrupted => return Ok(End::Interrupted),
            // Nodes that do not know each other yet look as if some had failed.
            Message::Changed(table) if forming && table.members.len() < cluster.len() => {}
            Message::Changed(table) => {
                forming = false;
                if update(&mut shown_members, outline(&table)) {
                    print(&stamped(&members(&table)))?;
                }
            }
            Message::Services(summary) => {
                if !forming && update(&mut shown_services, summary) {
                    print(&stamped(&shown_services))?;
                }
            }
            Message::Ended { child } => {
                follower.forget(child);
                print(&stamped(&cluster.reap(child)))?;
                if cluster.is_empty() {
                    return Ok(End::AllExited);
                }
            }
            Message::Printed { .. } => {}
        }
    }
    Ok(End::AllExited)
}

/// Stores `new` in `shown`, and returns whether it differs.
fn update(shown: &mut String, new: String) -> bool {
    std::mem::replace(shown, new) != *shown
}

/// The fields whose change makes the table worth printing again. They exclude services, and measurements such as phi.
fn outline(table: &Table) -> String {
    let rows = table.members.iter().map(|member| {
        let maintenance = member.maintenance.as_ref().map(|lease| &lease.until);
        // The generation grows with a restart, and the incarnation when the member refutes a suspicion.
        let run = (member.generation, member.incarnation);
        (&member.name, &member.status, run, &member.tags, maintenance)
    });
    format!("{:?}", rows.collect::<Vec<_>>())
}

fn members(table: &Table) -> String {
    table::members(table, colours::enabled(&std::io::stdout()))
}

/// Prefixes `text` with a timestamp line.
fn stamped(text: &str) -> String {
    let now = humantime::format_rfc3339_seconds(SystemTime::now());
    format!("{now}\n{text}\n")
}
