//! The result of a health check.

use crate::member::Health;

/// Maximum length of a check's output. The rest is dropped.
pub(super) const OUTPUT_BYTES_MAX: usize = 4096;

/// A status and the text that explains it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Outcome {
    pub(crate) status: Health,
    pub(crate) output: String,
}

impl Outcome {
    /// Creates an outcome, truncating `output` to [`OUTPUT_BYTES_MAX`].
    pub(crate) fn new(status: Health, output: impl Into<String>) -> Self {
        let mut output: String = output.into();
        output.truncate(output.floor_char_boundary(OUTPUT_BYTES_MAX));
        output.shrink_to_fit();
        Outcome { status, output }
    }
}
