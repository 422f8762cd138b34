//! The responses about this node, and the results of the calls that control it.

mod control;
mod keys;
mod local;

pub(crate) use self::control::*;
pub(crate) use self::keys::*;
pub(crate) use self::local::*;
