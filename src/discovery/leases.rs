//! Finds the instances whose lock has passed to a later holder.
//!
//! An instance can be tied to a lock, so that only the lock's holder offers it. A holder that was frozen or cut off
//! returns with its instance still registered, and others may learn of the return before they learn that it has
//! withdrawn the instance. Each grant of a lock has a higher token, so the tokens tell which holder is the later one,
//! even while its instance is not ready.
//!
//! The token of a dead member does not count. If the voters that grant locks are set up anew with a wrong clock, they
//! can issue lower tokens. The dead member would then hide every new holder for as long as it is listed.

use std::collections::BTreeMap;

use super::Candidate;

/// The positions of the `candidates` whose token is below another candidate's token for the same lock.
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
