//! The responses that tell what is wrong.

mod history;
mod paths;
mod problems;
mod reachability;

pub(crate) use self::history::*;
pub(crate) use self::paths::*;
pub(crate) use self::problems::*;
pub(crate) use self::reachability::*;
