//! Details of a node's state and host, for monitoring tools.

pub use super::crypto::encryption::SealingView;
pub use super::crypto::rejected_sources::{Strangeness, Stranger};
pub use super::driver::publisher::sampling::SampleGuard;
pub use super::net::accept_errors::Refusals;
pub use super::net::interfaces::is_of_this_host;
pub use super::net::send_failures::SendFailures;
pub use super::snapshot::quality::{Mistake, Quality};
pub use super::snapshot::{Explained, Remembered, StoreCondition, UnreachedView};
