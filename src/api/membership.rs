//! The responses about the cluster's members.

mod agreement;
mod coordinates;
mod evidence;
mod explain;
mod ring;

pub(crate) use self::agreement::*;
pub(crate) use self::coordinates::*;
pub(crate) use self::evidence::*;
pub(crate) use self::explain::*;
pub(crate) use self::ring::*;
