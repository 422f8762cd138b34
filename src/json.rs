//! Converts the library's types to and from the JSON types of [`crate::api`], for the HTTP API, the
//! store and handlers.

mod event;
mod evidence;
mod format;
mod library;
mod member;
pub(crate) mod schema;
mod unreachable;

pub(super) use self::event::delivery;
pub(super) use self::event::kind;
#[cfg(test)]
pub(super) use self::event::tests;
pub(super) use self::evidence::{probes, text};
pub(super) use self::format::{before, millis, thousandths, timestamp};
pub(super) use self::member::full_name;
