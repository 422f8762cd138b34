//! Statistics and charts for experiment results.

pub mod fit;
pub(crate) mod html;
pub(crate) mod number;
pub mod svg;
pub(crate) mod text;
