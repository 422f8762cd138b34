//! Finds the instances whose lock has passed to a later holder.
//!
//! An agent that was frozen or cut off returns with its instance, and others may learn of the return before they learn
//! of the withdrawal. The tokens tell which holder is the later one, even while its instance is not ready.
//!
//! The token of a dead member does not count. A new lock group with a wrong clock can issue lower tokens, and that
//! member would then hide every holder for as long as it is listed.

use std::collections::BTreeMap;

use super::Candidate;

/// The positions of those `candidates`.
pub(super) fn superseded<'a, T: Candidate + 'a>(
    candidates: impl Iterator<Item = &'a T>,
) -> Vec<usize> {
    let mut leases = Vec::new();
    let mut latest = BTreeMap::new();
    for (position, candidate) in candidates.enumerate() {
        let Some(lease) = candidate.lease() else {
            continue;
        };
        if candidate.member_tier().is_some() {
            leases.push((position, lease));
            let token = latest.entry(lease.lock).or_insert(0);
            *token = lease.token.max(*token);
        }
    }

    leases.retain(|(_, lease)| lease.token < latest[lease.lock]);
    leases.into_iter().map(|(position, _)| position).collect()
}
