//! The application's side of queries: describing one, reading its replies, and responding.

pub(super) mod query;
pub(super) mod replies;
pub(super) mod responder;
