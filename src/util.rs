//! Small tools that know nothing about rumord.

#[cfg(feature = "daemon")]
pub(crate) mod choice;
#[cfg(feature = "runtime")]
pub(crate) mod diagnosis;
#[cfg(feature = "daemon")]
pub(crate) mod moment;
pub(crate) mod mutex;
#[cfg(feature = "locks")]
pub(crate) mod single_flight;
pub(crate) mod situation;
#[deny(clippy::disallowed_methods, clippy::disallowed_types)]
pub(crate) mod sorted;
#[cfg(feature = "runtime")]
pub(crate) mod task;
#[cfg(all(test, feature = "runtime"))]
pub(crate) mod test_clock;
#[cfg(feature = "store")]
pub(crate) mod text;
#[cfg(feature = "serde-config")]
#[deny(clippy::disallowed_methods, clippy::disallowed_types)]
pub(crate) mod value;
