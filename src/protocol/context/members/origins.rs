//! The *origin* of each member's suspect or dead status: which node reached that verdict, and on what evidence.
//!
//! An origin only explains a record. It affects neither which record wins a merge nor the table's fingerprint. It
//! belongs to one exact state of a member, so any later state invalidates it.

use crate::member::{NameHash, StatusClaim};
use crate::protocol::context::Context;
use crate::wire::VerdictOrigin;

impl Context {
    /// The origin of the current status of `member`, if known.
    pub(crate) fn verdict_origin(&self, member: NameHash) -> Option<&VerdictOrigin> {
        let (claim, origin) = self.origins.get(&member)?;
        (self.table.get(member)?.record.claim == *claim).then_some(origin)
    }

    /// Whether `member` is suspect or dead because its process exited.
    pub fn has_exited(&self, member: NameHash) -> bool {
        self.verdict_origin(member)
            .is_some_and(VerdictOrigin::exited)
    }

    pub fn exited_members(&self) -> impl Iterator<Item = NameHash> {
        self.origins
            .keys()
            .copied()
            .filter(|&member| self.has_exited(member))
    }

    /// Stores the origin of `claim` and returns whether it is new. The first origin stays,
    /// unless only the later one reports an exit.
    pub(crate) fn store_origin(
        &mut self,
        member: NameHash,
        claim: StatusClaim,
        origin: VerdictOrigin,
    ) -> bool {
        let known = self.origins.get(&member);
        let is_new =
            known.is_none_or(|(of, known)| *of != claim || (origin.exited() && !known.exited()));
        if is_new {
            self.origins.insert(member, (claim, origin));
        }
        is_new
    }

    /// Removes and returns the origin of a state of `member` that precedes `current`.
    pub(crate) fn take_outdated_origin(
        &mut self,
        member: NameHash,
        current: StatusClaim,
    ) -> Option<VerdictOrigin> {
        let (verdict, _) = self.origins.get(&member)?;
        if *verdict >= current {
            return None;
        }
        self.origins.remove(&member).map(|(_, origin)| origin)
    }
}
