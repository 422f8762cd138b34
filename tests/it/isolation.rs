//! Clients, checks and name servers cannot disturb membership or exhaust the agent.

mod checks;
mod combined;
mod connections;
mod http;
mod lookups;
mod protocol;
