//! Clients, checks and name servers cannot disturb membership or exhaust the agent.

mod checks;
mod lookups;
mod protocol;
