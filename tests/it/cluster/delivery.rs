//! Events and their delivery to clients, handlers and webhooks.

mod crashes;
mod events;
mod handlers;
mod problems;
mod query_handlers;
mod serf_handlers;
