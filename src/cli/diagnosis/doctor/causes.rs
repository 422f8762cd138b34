//! Tells causes from their consequences.
//!
//! One rule applies to all checks. A check *follows* if everything that it [depends on](Role::on) is
//! [affected](Role::affecting) by a failed check whose [`Fault`] can cause its own. The text shows the other
//! failures first, and leaves out those that follow. The JSON lists every check.
//!
//! For example, the death of a member explains why that member does not answer as a lock voter, but not why another
//! voter is silent. A check without a `Role` neither follows nor explains anything. No fault can cause itself, even
//! indirectly, so the text of a report with failures always shows at least one.

use std::collections::BTreeMap;

use super::check::{Check, Outcome};
use super::fault::Subject;

/// Sets `follows_from` in the checks that follow.
pub(super) fn trace(checks: &mut [Check]) {
    // Maps each fault and a subject that it affects to the `cause` label of the failed check.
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
        // Every dependency must be explained. A check without dependencies has no first cause, so it never follows.
        let causes: Option<Vec<_>> = role.depends_on.iter().map(explain).collect();
        check.follows_from = causes.and_then(|causes| causes.first().copied());

        // Causes are declared before their consequences, which rules out a cycle.
        debug_assert!(role.fault.causes().iter().all(|&cause| cause < role.fault));
    }
}
