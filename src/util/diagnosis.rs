//! The cause of a fault and its remedy, kept apart so that a report can lay them out.

use std::fmt;

/// A cause and its remedy. It is displayed and serialized as one text, `cause; remedy`.
#[derive(Clone, PartialEq, Eq, Debug)]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(from = "String", into = "String")
)]
pub(crate) struct Diagnosis {
    pub(crate) cause: String,
    /// This is empty if there is no separate remedy.
    pub(crate) remedy: String,
}

impl Diagnosis {
    pub(crate) fn new(cause: impl Into<String>, remedy: impl Into<String>) -> Self {
        Diagnosis {
            cause: cause.into(),
            remedy: remedy.into(),
        }
    }
}

impl fmt::Display for Diagnosis {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &*self.remedy {
            "" => f.write_str(&self.cause),
            remedy => write!(f, "{}; {remedy}", self.cause),
        }
    }
}

/// The whole text becomes the cause.
impl From<String> for Diagnosis {
    fn from(text: String) -> Self {
        Diagnosis::new(text, "")
    }
}

impl From<Diagnosis> for String {
    fn from(diagnosis: Diagnosis) -> Self {
        diagnosis.to_string()
    }
}
