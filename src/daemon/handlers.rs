//! Delivers events to handler programs and webhooks. Needs the feature `store`.
//!
//! A delivery (a [`Call`]) is added to the outbox in the transaction that logs its event. One task
//! per target performs the deliveries sequentially, except that all Serf handlers share one. A
//! delivery is deleted only after it succeeds, so a crash can repeat it but cannot lose it. Failed
//! deliveries are retried with backoff, and are parked for an operator after the last attempt. By
//! default, a retry holds back only the later deliveries with the same event name, or about the same
//! member. A slow target delays neither other tasks nor the protocol.

mod call;
#[cfg(feature = "daemon")]
mod delivery;
#[cfg(feature = "daemon")]
mod failure;
#[cfg(feature = "daemon")]
mod native;
#[cfg(feature = "daemon")]
mod outbox;
mod payload;
#[cfg(feature = "daemon")]
mod program;
#[cfg(feature = "daemon")]
mod queries;
#[cfg(feature = "daemon")]
mod runner;
#[cfg(feature = "daemon")]
mod serf;
mod serf_filter;
#[cfg(feature = "daemon")]
mod signing;
mod target;
#[cfg(feature = "daemon")]
mod webhook;

pub use call::{Call, CallCursor, CallView, Calls, NextCall, Redriven, Settled};
pub(super) use payload::Payload;
#[cfg(feature = "daemon")]
pub use runner::Callers;
pub(crate) use serf_filter::SerfFilter;
pub use target::{
    ATTEMPTS_DEFAULT, ATTEMPTS_MAX, Action, Filter, Subject, TIMEOUT_DEFAULT, TIMEOUT_MAX, Target,
};
#[cfg(feature = "daemon")]
pub(crate) use {
    outbox::{MemberCalls, Outbox},
    runner::{HeldBack, Recipient},
    serf::NAME_PREFIX as SERF_NAME_PREFIX,
    signing::{SIGNATURE_HEADERS, SigningKey, SigningKeys},
    target::QUERY_KIND,
};
