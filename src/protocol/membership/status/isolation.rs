//! Handles the loss of contact with all members.
//!
//! A node that reaches nobody cannot tell their failure from its own, so it keeps its verdicts to itself: it shows the
//! members as dead, but does not gossip that. After half of `dead_retention` these verdicts become ordinary ones, so
//! that the node cannot bring back members that the cluster has forgotten.
//!
//! An ordinary verdict needs *witnesses*: members that ping the suspect for this node, as *relays*, and get no answer
//! either. Only a member that is known to have stopped is declared dead without them.
//!
//! An exit is known if the *watch*, an idle TCP connection to the member, has closed and the member's host refuses new
//! ones. A refusal alone could come from a firewall. The node first waits for witnesses, so such a verdict comes up to
//! half the pause tolerance and one probe period later than usual.

use super::deferred::Absence;
use super::suspicion::Suspicion;
use crate::member::NameHash;
use crate::protocol::common::heartbeat_phi::ArrivalWindow;
use crate::protocol::context::Context;
use crate::protocol::gossip::Piggyback;
use crate::protocol::membership::Membership;
use crate::protocol::probe::{Priority, Probe, Prober, Purpose};
use crate::protocol::table::Entry;
use crate::time::Instant;
use crate::util::situation;

impl Membership {
    /// Whether the silence of `member` is explained without witnesses: it has exited, or it has not returned from an
    /// announced restart. In the second case, its new process could be running behind this node's broken link. That
    /// case therefore counts only if all active members have announced a restart, so that no silence is left
    /// unexplained.
    pub(super) fn has_stopped(&self, cx: &Context, member: NameHash) -> bool {
        let has_announced = |&other: &NameHash| cx.has_announced_restart(other);
        self.is_refused_after_exit(cx, member)
            || (cx.is_restart_overdue(member) && cx.table.active().iter().all(has_announced))
    }

    /// Marks `member` dead locally if nobody is reachable. Such a verdict is shown but not
    /// gossiped, and the first reply lifts it.
    pub(super) fn evaluate_isolated(&mut self, cx: &mut Context, member: NameHash) {
        let conditions = self.conditions(cx, member);
        let Some(suspicion) = self.suspicions.get(&member) else {
            return;
        };

        // Twice the pause tolerance leaves time for an ordinary verdict, if any witness can be found.
        let age = cx.health.awake(cx.now).since(suspicion.opened);
        let is_old = age >= 2 * cx.config.pause_tolerance;
        // With a witness, or in a cluster of two, the ordinary rule reaches a verdict.
        if conditions.reachable > 0 || conditions.is_pair() || !is_old {
            return;
        }
        self.declare_unreachable(cx, member);
    }

    /// Isolates this node if it was evicted for packet loss and nobody answers it. An evicted node opens no suspicions,
    /// so it would not notice otherwise.
    pub(in crate::protocol::membership) fn check_contact_in_quarantine(
        &mut self,
        cx: &mut Context,
    ) {
        // The conditions match `evaluate_isolated`: a cluster of two is exempt, and the wait is the same.
        if cx.table.size() > 2 && cx.now.since(self.contact_at) >= 2 * cx.config.pause_tolerance {
            for member in cx.table.active().to_vec() {
                self.declare_unreachable(cx, member);
            }
        }
    }

    /// Shows `member` as dead on this node only.
    fn declare_unreachable(&mut self, cx: &mut Context, member: NameHash) {
        self.record_isolated_verdict(cx, member);
        cx.table.set_isolated_verdict(member, true);
        self.isolated = true;
    }

    /// Lifts all verdicts made during isolation.
    pub(in crate::protocol::membership) fn end_isolation(&mut self, cx: &mut Context) {
        if !self.isolated {
            return;
        }
        self.isolated = false;
        self.suspicions
            .values_mut()
            .for_each(Suspicion::forget_silent_relays);

        let members: Vec<NameHash> = cx
            .table
            .iter()
            .filter(|(_, entry)| entry.isolated_verdict)
            .map(|(member, _)| member)
            .collect();
        for member in members {
            self.record_cleared(cx, member);
            cx.table.set_isolated_verdict(member, false);

            // The member may have declared others dead meanwhile, and those verdicts must not be believed at once.
            self.deferred.note_return(member, Absence::Long, cx.now);
        }
        self.isolated_verdicts.clear();
    }

    /// Pings a relay that has not replied to the indirect `probe`, if that may end a stalemate:
    ///
    /// - Relays serve only members they know, and an isolated node whose clock was years behind may
    ///   know none yet still be reachable.
    /// - After a mass failure, dead relays look like packet loss and hold up the verdicts. A missed
    ///   ping puts the relay under suspicion, so it is not asked again.
    pub(super) fn ping_silent_relay(
        &self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        prober: &mut Prober,
        probe: &Probe,
    ) {
        let Purpose::Relayed { relay, .. } = probe.purpose else {
            return;
        };

        let member = probe.target.member;
        // A verdict is held up once most relays are silent. An isolated node pings the relay in any case.
        let is_held_up =
            |suspicion: &Suspicion| suspicion.silent_share(&self.conditions(cx, member)) > 0.5;
        let priority = match self.suspicions.get(&member) {
            _ if self.isolated => Priority::Confirmation,
            Some(suspicion) if is_held_up(suspicion) && !self.suspicions.contains_key(&relay) => {
                Priority::Detection
            }
            _ => return,
        };

        situation::note_if("isolated-node-pings-a-relay", || self.isolated);
        prober.ping_at_priority(cx, piggyback, relay, Purpose::Scheduled, priority);
    }

    /// The time since which `member` has had the status shown to readers.
    pub fn shown_since(&self, member: NameHash, entry: &Entry<ArrivalWindow>) -> Instant {
        match self.isolated_verdicts.get(&member) {
            Some(&at) if entry.isolated_verdict => at,
            _ => entry.since,
        }
    }
}
