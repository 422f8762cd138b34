//! An HTTP and gRPC service that is redeployed without failing a request. The README shows how to run it.

mod client;
mod cluster;
mod grpc;
mod server;

use std::net::SocketAddr;
use std::process::ExitCode;

use clap::{Parser, Subcommand};
use tokio::signal;

use crate::cluster::Cluster;

type Result<T> = std::result::Result<T, tower::BoxError>;

const SERVICE: &str = "greeter";

#[derive(Parser)]
#[command(about)]
struct Arguments {
    #[command(flatten)]
    cluster: cluster::Options,
    #[command(subcommand)]
    role: Role,
}

#[derive(Subcommand)]
enum Role {
    /// Serve HTTP and gRPC on one port
    Serve {
        #[arg(default_value = "0.0.0.0:8080")]
        address: SocketAddr,
    },
    /// Keep calling the servers with both protocols, and print each outcome
    Call,
}

#[tokio::main]
async fn main() -> ExitCode {
    // rumord logs why it cannot join a cluster or reach its agent.
    tracing_subscriber::fmt()
        .with_writer(std::io::stderr)
        .init();

    match run(Arguments::parse()).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}

async fn run(arguments: Arguments) -> Result<()> {
    let stop = stop_requested()?;
    let cluster = Cluster::enter(arguments.cluster).await?;

    let outcome = match arguments.role {
        Role::Serve { address } => server::run(&cluster, address, stop).await,
        Role::Call => client::run(&cluster, stop).await,
    };

    // Leave last, because running requests may still call other services.
    cluster.leave().await?;
    outcome
}

/// Starts to listen for SIGTERM. The future ends with that or with Ctrl-C.
fn stop_requested() -> Result<impl Future<Output = ()>> {
    #[cfg(unix)]
    let mut terminate = signal::unix::signal(signal::unix::SignalKind::terminate())?;
    #[cfg(windows)]
    let mut terminate = signal::windows::ctrl_shutdown()?;

    Ok(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = signal::ctrl_c() => {}
        }
    })
}
