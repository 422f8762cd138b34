//! Compares several protocols on the same simulated network.
//!
//! | Module | Purpose |
//! |---|---|
//! | [`implementation`] | the interface that each protocol implements |
//! | `rumord` | rumord's protocol core, [`RumordWorld`] |
//! | `foca` | foca 2.0, [`FocaWorld`] |
//! | `host` | addresses, stalls and partitions for foca, SWIM and Lifeguard |
//! | [`lifeguard`] | models of SWIM and Lifeguard, [`LifeguardWorld`] |
//! | [`swim`] | SWIM's analytical formulas |
//! | [`measure`] | the framework that takes a measurement on any protocol |
//! | [`measures`] | the measurements, one per file |
//! | [`mistakes`] | the number and duration of false positives |
//! | [`speed`] | the speed of the simulation itself |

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
