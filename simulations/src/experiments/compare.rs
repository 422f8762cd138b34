//! Compares several protocols on the same simulated network.
//!
//! | module | subject |
//! |---|---|
//! | [`implementation`] | the interface that each protocol implements |
//! | `rumord` | our own core, [`RumordWorld`] |
//! | `foca` | foca 2.0, [`FocaWorld`] |
//! | `host` | addresses, stalls and partitions for foca, SWIM and Lifeguard |
//! | [`lifeguard`] | SWIM and Lifeguard, [`LifeguardWorld`] |
//! | [`swim`] | SWIM by its formulas, not simulated |
//! | [`measure`] | the measurement framework |
//! | [`measures`] | the measurements, one per file |
//! | [`speed`] | how fast the simulation is |

mod foca;
mod host;
pub mod implementation;
pub mod lifeguard;
pub mod measure;
pub mod measures;
pub mod mistakes;
mod rumord;
pub mod speed;
pub mod swim;

pub use self::foca::FocaWorld;
pub use self::lifeguard::LifeguardWorld;
pub use self::rumord::RumordWorld;
pub use crate::compat::compare::*;
