//! The responses about events, their deliveries, and queries.

mod event;
mod log;
mod outbox;
mod queries;

pub(crate) use self::event::*;
pub(crate) use self::log::*;
pub(crate) use self::outbox::*;
pub(crate) use self::queries::*;
