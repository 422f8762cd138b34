//! The JSON responses of the HTTP API, as the agent writes them and the command line and followers read them. A
//! follower is a program that reads the member table from an agent, instead of joining the cluster.
//!
//! Doc comments of the types and fields become descriptions in the OpenAPI document.
//!
//! During an upgrade, a reader and its agent can be one release apart in either direction. A new field
//! therefore needs a default for one release, and an enumerated value is a string, whose known values
//! are listed by its schema. Types on hot paths borrow from the snapshot through `Cow`.

#[cfg(feature = "serde")]
mod diagnostics;
#[cfg(feature = "serde")]
mod error;
#[cfg(feature = "serde")]
mod events;
#[cfg(feature = "locks")]
mod locks;
mod member;
#[cfg(feature = "serde")]
mod membership;
#[cfg(feature = "serde")]
mod node;
#[cfg(feature = "serde")]
pub(crate) mod schema;
mod services;
mod table;

#[cfg(all(test, feature = "daemon"))]
pub(crate) mod tests;

#[cfg(feature = "locks")]
pub(crate) use self::locks::*;
pub(crate) use self::member::*;
pub(crate) use self::services::*;
pub(crate) use self::table::*;
#[cfg(feature = "serde")]
pub(crate) use self::{diagnostics::*, error::*, events::*, membership::*, node::*};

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
