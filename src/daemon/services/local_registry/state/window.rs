//! The node's maintenance window, in a form that outlasts the process.

use std::time::{Duration, SystemTime};

use serde::{Deserialize, Serialize};

use crate::member::MaintenanceWindow;
use crate::node::MemberView;

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Window {
    pub(crate) reason: String,
    /// The announced length, which limits the window if the clock is set back.
    pub(crate) length: Duration,
    pub(crate) until: SystemTime,
}

impl Window {
    pub(crate) fn of(member: &MemberView) -> Option<Self> {
        let window = member.metadata.as_ref()?.maintenance.as_ref()?;
        Some(Window {
            reason: window.reason.clone(),
            length: window.length,
            until: member.maintenance_until?,
        })
    }

    /// The rest of the window, unless it has ended.
    pub(crate) fn remainder(&self) -> Option<MaintenanceWindow> {
        let remaining = self.until.duration_since(SystemTime::now()).ok()?;
        let window = MaintenanceWindow {
            length: remaining.min(self.length),
            reason: self.reason.clone(),
        };
        window.check().is_ok().then_some(window)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_hours(1);

    fn remainder(length: Duration, until: SystemTime) -> Option<Duration> {
        let saved = Window {
            reason: "kernel".into(),
            length,
            until,
        };
        saved.remainder().map(|window| window.length)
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
