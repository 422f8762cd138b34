//! Delivers events to handler programs and webhooks.
//!
//! A delivery (a [`Call`]) is added to the outbox in the transaction that logs its event. One task
//! per target performs the deliveries sequentially, except that all Serf handlers share one. A
//! delivery is deleted only after it succeeds, so a crash can repeat it but cannot lose it. Failed
//! deliveries are retried with backoff, and are parked for an operator after the last attempt. By
//! default, a retry holds back only the later deliveries with the same event name, or about the same
//! member. A slow target delays neither other tasks nor the protocol.

mod delivery;
mod failure;
mod native;
mod program;
mod queries;
mod runner;
mod serf;
mod serf_queue;
mod signing;
mod webhook;

pub use runner::Callers;
pub(crate) use runner::{HeldBack, Receipts, Recipient};
pub(crate) use serf::NAME_PREFIX as SERF_NAME_PREFIX;
pub(crate) use signing::{SIGNATURE_HEADERS, SigningKey, SigningKeys};
