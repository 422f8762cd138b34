//! Probing over lossy links and on overloaded hosts.

mod clocks;
mod distance;
mod host_loss;
mod hosts;
mod links;
mod loss;
mod overload;
mod reachability;
mod reports;
