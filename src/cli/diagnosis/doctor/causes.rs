//! Tells causes from their consequences.
//!
//! One rule applies to all checks. A check *follows* if everything that it [depends on](Role::on) is
//! [affected](Role::affecting) by a failed check whose [`Fault`] can cause its own. The text shows the other
//! failures first, and leaves out those that follow. The JSON lists every check.
//!
//! A dead member therefore explains its own silence as a voter, but not that of another member. A check
//! without a role neither follows nor explains anything. The table has no cycle, so a report with failures
//! always shows one.

use std::collections::BTreeMap;

use super::check::{Check, Outcome};
use super::fault::Subject;

/// Sets `follows_from` in the checks that follow.
pub(super) fn trace(checks: &mut [Check]) {
    // The `cause` field of a failure for each fault and each subject that it affects.
    let mut affected = BTreeMap::new();
    for check in checks.iter().filter(|check| check.outcome == Outcome::Fail) {
        if let (Some(role), Some(cause)) = (&check.role, check.cause) {
            for subject in &role.affects {
                affected.insert((role.fault, subject.clone()), cause);
            }
        }
    }

    for check in checks {
        let Some(role) = &check.role else {
            continue;
        };
        let explain = |subject: &Subject| {
            let mut faults = role.fault.causes().iter();
            faults.find_map(|&fault| affected.get(&(fault, subject.clone())).copied())
        };
        let causes: Option<Vec<_>> = role.depends_on.iter().map(explain).collect();
        check.follows_from = causes.and_then(|causes| causes.first().copied());

        debug_assert!(role.fault.causes().iter().all(|&cause| cause < role.fault));
    }
}
