//! Service discovery in the formats of other products.

pub(super) mod consul;
pub(super) mod prometheus;
