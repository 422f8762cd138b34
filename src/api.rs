//! The JSON responses of the HTTP API, as the agent writes them and the command line and followers
//! read them.
//!
//! Doc comments of the types and fields become descriptions in the OpenAPI document.
//!
//! During an upgrade, a reader and its agent can be one release apart in either direction. A new field
//! therefore needs a default for one release, and an enumerated value is a string, whose known values
//! are listed by its schema. Types on hot paths borrow from the snapshot through `Cow`.

#[cfg(feature = "status")]
mod agreement;
#[cfg(feature = "daemon")]
mod control;
#[cfg(feature = "daemon")]
mod coordinates;
#[cfg(feature = "serde")]
mod event;
#[cfg(feature = "serde")]
mod evidence;
#[cfg(feature = "status")]
mod explain;
#[cfg(feature = "status")]
mod findings;
#[cfg(feature = "status")]
mod history;
#[cfg(feature = "daemon")]
mod keys;
#[cfg(feature = "status")]
mod local;
#[cfg(feature = "locks")]
mod locks;
#[cfg(feature = "status")]
mod log;
mod member;
#[cfg(feature = "daemon")]
mod outbox;
#[cfg(feature = "daemon")]
mod paths;
#[cfg(feature = "status")]
mod problem;
#[cfg(feature = "daemon")]
mod queries;
#[cfg(feature = "status")]
mod reachability;
#[cfg(feature = "status")]
mod ring;
#[cfg(feature = "serde")]
pub(crate) mod schema;
#[cfg(any(feature = "follower", feature = "status"))]
mod services;
#[cfg(any(feature = "follower", feature = "status"))]
mod table;

#[cfg(all(test, feature = "daemon"))]
pub(crate) mod tests;

#[cfg(feature = "locks")]
pub(crate) use self::locks::*;
pub(crate) use self::member::*;
#[cfg(feature = "status")]
pub(crate) use self::{
    agreement::*, explain::*, findings::*, history::*, local::*, log::*, problem::*,
    reachability::*, ring::*,
};
#[cfg(feature = "daemon")]
pub(crate) use self::{control::*, coordinates::*, keys::*, outbox::*, paths::*, queries::*};
#[cfg(feature = "serde")]
pub(crate) use self::{event::*, evidence::*};
#[cfg(any(feature = "follower", feature = "status"))]
pub(crate) use self::{services::*, table::*};

/// Declares structs that derive `ToSchema` only in builds with utoipa, which followers do not need.
///
/// Fields that a follower does not use have defaults, so that it accepts a table without them.
macro_rules! shared_with_followers {
    ($(
        $(#[doc = $doc:tt])*
        #[derive $derives:tt]
        pub(crate) struct $name:ident $(<$lifetime:lifetime>)? {$(
            $(#[doc = $field_doc:tt])*
            $(#[serde $serde:tt])?
            $(#[schema $schema:tt])?
            pub(crate) $field:ident: $type:ty,
        )*}
    )*) => {$(
        $(#[doc = $doc])*
        #[derive $derives]
        #[cfg_attr(feature = "serde", derive(utoipa::ToSchema))]
        pub(crate) struct $name $(<$lifetime>)? {$(
            $(#[doc = $field_doc])*
            $(#[serde $serde])?
            $(#[cfg_attr(feature = "serde", schema $schema)])?
            pub(crate) $field: $type,
        )*}
    )*};
}
use shared_with_followers;
