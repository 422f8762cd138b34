//! Probing over lossy links and on overloaded hosts.

mod clocks;
mod hosts;
mod links;
mod loss;
mod reachability;
mod reports;
