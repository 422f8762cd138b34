//! Statistics and charts for experiment results.

pub mod fit;
pub mod svg;
