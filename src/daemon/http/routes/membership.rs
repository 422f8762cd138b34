//! The routes about the cluster's members.

pub(crate) mod agreement;
pub(crate) mod coordinates;
pub(crate) mod explain;
pub(crate) mod forget;
pub(crate) mod members;
pub(crate) mod ring;
pub(crate) mod table;
