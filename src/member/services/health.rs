//! Health states, and the rule that decides which service instances receive traffic.

use std::fmt;
use std::str::FromStr;

use thiserror::Error;

use crate::member::Status;

/// The state of a health check, ordered from best to worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize, utoipa::ToSchema)
)]
#[cfg_attr(feature = "serde", serde(rename_all = "lowercase"))]
#[non_exhaustive]
pub enum Health {
    /// The service works.
    Passing,
    /// The service is degraded but still receives traffic.
    Warning,
    /// The service receives no traffic.
    Critical,
}

/// The text is not the name of a [`Health`] state.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[error("invalid health status {0:?}: expected passing, warning or critical")]
pub struct ParseHealthError(String);

impl Health {
    pub(crate) const ALL: [Health; 3] = [Health::Passing, Health::Warning, Health::Critical];

    /// The lower-case name.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Health::Passing => "passing",
            Health::Warning => "warning",
            Health::Critical => "critical",
        }
    }
}

impl fmt::Display for Health {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl FromStr for Health {
    type Err = ParseHealthError;

    fn from_str(text: &str) -> Result<Self, ParseHealthError> {
        let found = Self::ALL.into_iter().find(|health| health.as_str() == text);
        found.ok_or_else(|| ParseHealthError(text.to_owned()))
    }
}

/// Whether an instance may receive traffic.
///
/// Lookups have one more fallback, which this type does not cover. If all instances are unavailable, they offer those
/// of members that were lost together with most of the cluster, since such members may still be running.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Availability {
    /// Its member is alive and no check is critical.
    Available,
    /// No check is critical, but its member is suspect.
    Fallback,
    /// A check is critical, or its member is dead, has left or is in maintenance.
    Unavailable,
}

impl Availability {
    /// Combines the state of a member with the worst state of an instance's `checks`.
    #[must_use]
    pub fn of(status: Status, in_maintenance: bool, checks: Health) -> Self {
        match status {
            _ if in_maintenance || checks == Health::Critical => Self::Unavailable,
            Status::Alive => Self::Available,
            Status::Suspect => Self::Fallback,
            Status::Dead | Status::Left => Self::Unavailable,
        }
    }

    /// Selects the instances of one service that receive traffic: the available ones, or the
    /// fallbacks if there are none. Most suspicions are false, so a suspicion alone must not leave a service
    /// without instances.
    pub fn select<T>(candidates: impl IntoIterator<Item = (Self, T)>) -> Vec<T> {
        let mut available = Vec::new();
        let mut fallbacks = Vec::new();
        for (availability, candidate) in candidates {
            match availability {
                Self::Available => available.push(candidate),
                Self::Fallback => fallbacks.push(candidate),
                Self::Unavailable => {}
            }
        }
        if available.is_empty() {
            fallbacks
        } else {
            available
        }
    }
}
