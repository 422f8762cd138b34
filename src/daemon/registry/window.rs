//! The node's maintenance window, in a form that outlasts the process.

use std::time::{Duration, SystemTime};

use serde::{Deserialize, Serialize};

use crate::member::Lease;
use crate::node::MemberView;

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Window {
    pub(super) reason: String,
    /// The announced length, which limits the window if the clock is set back.
    pub(super) length: Duration,
    pub(super) until: SystemTime,
}

impl Window {
    pub(super) fn of(member: &MemberView) -> Option<Self> {
        let lease = member.metadata.as_ref()?.maintenance.as_ref()?;
        Some(Window {
            reason: lease.reason.clone(),
            length: lease.length,
            until: member.maintenance_until?,
        })
    }

    /// The rest of the window, unless it has ended.
    pub(super) fn remainder(&self) -> Option<Lease> {
        let remaining = self.until.duration_since(SystemTime::now()).ok()?;
        let lease = Lease {
            length: remaining.min(self.length),
            reason: self.reason.clone(),
        };
        lease.check().is_ok().then_some(lease)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);

    fn remainder(length: Duration, until: SystemTime) -> Option<Duration> {
        let window = Window {
            reason: "kernel".into(),
            length,
            until,
        };
        window.remainder().map(|lease| lease.length)
    }

    #[test]
    fn a_window_resumes_until_its_end_and_never_grows() {
        let now = SystemTime::now();
        assert_eq!(remainder(HOUR, now - HOUR), None);
        assert!(remainder(2 * HOUR, now + HOUR).is_some_and(|rest| rest <= HOUR));
        assert_eq!(remainder(HOUR, now + 100 * HOUR), Some(HOUR));
        assert_eq!(remainder(25 * HOUR, now + 100 * HOUR), None);
    }
}
