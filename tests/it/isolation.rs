//! Clients, checks and name servers cannot disturb membership or exhaust the agent.

mod checks;
mod connections;
mod http;
mod lookups;
mod protocol;
