//! Converts the library's types to and from the JSON types of [`crate::api`], for the HTTP API, the
//! store and handlers.

mod event;
mod evidence;
mod format;
mod library;
mod member;
#[cfg(feature = "status")]
mod path;
#[cfg(feature = "daemon")]
pub(super) mod schema;

#[cfg(feature = "daemon")]
pub(super) use self::event::delivery;
#[cfg(test)]
pub(super) use self::event::tests;
#[cfg(feature = "status")]
pub(super) use self::{
    evidence::{probes, text},
    format::{before, millis, thousandths, timestamp},
    member::full_name,
};
#[cfg(feature = "metrics")]
pub(super) use crate::api::{GAP_KIND, USER_KIND};
#[cfg(feature = "store")]
pub(super) use {self::event::kind, crate::api::Event as EventJson};
