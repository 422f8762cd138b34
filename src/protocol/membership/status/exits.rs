//! Verifies that a watched member's process has exited.
//!
//! A *watch* is an idle TCP connection to a member, which its kernel closes when the process exits. A closed watch
//! opens an ordinary suspicion without waiting for a missed probe. Socket events add nothing to *phi*, the level of
//! evidence, because firewalls and proxies produce them too. Only failed pings do, sent directly or through other
//! members, the *relays*. If the suspicion reaches the status suspect and the member's port refuses connections, the
//! verdict is marked as an exit. Any ack closes the suspicion, and a death needs the same evidence as always.
//!
//! If a proxy dies while the member is paused, the watchers wrongly report an exit. Once the member has refuted it,
//! a closed watch on that member does not count as an exit for ten minutes.
//!
//! The watchers miss an exit if they both exit too, if the member is behind a TCP proxy or in maintenance, or if a
//! forked child holds its sockets. The slower probes then detect it.

use std::time::Duration;

use super::suspicion::Phase;
use crate::member::{NameHash, Status};
use crate::protocol::context::{self, Context};
use crate::protocol::gossip::Piggyback;
use crate::protocol::interface::effects::Evidence;
use crate::protocol::membership::Membership;
use crate::protocol::probe::{Priority, Prober};
use crate::protocol::table::Change;
use crate::time::Instant;
use crate::util::situation;
use crate::util::sorted::SortedMap;

/// The time for which closed watches are distrusted after a member has refuted an exit.
const DISTRUST: Duration = Duration::from_secs(600);
/// The bounds on the relays asked in addition to a suspicion's first round. The lower is the number of witnesses that
/// the status suspect needs, and the upper limits the burst on a lossy network.
const EXTRA_RELAYS_MIN: usize = 2;
const EXTRA_RELAYS_MAX: usize = 6;

/// The exits being verified, and those that proved false.
#[derive(Clone, Debug, Default)]
pub struct Exits {
    signals: SortedMap<NameHash, Signal>,
    distrusted_until: SortedMap<NameHash, Instant>,
    /// The time since which every member that this node watches has closed its watch.
    watches_closed_at: Option<Instant>,
}

/// A closed watch. It counts only while the same suspicion stays open.
#[derive(Clone, Copy, Debug)]
struct Signal {
    suspicion_began: Instant,
    /// Whether the member's port has refused a new connection since.
    refused: bool,
}

impl Membership {
    /// Starts probing `member` after its host closed a watch.
    pub fn verify_exit(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        prober: &mut Prober,
        member: NameHash,
    ) {
        // A refuted exit shows that something else, such as a proxy, can close this member's watches. A member in
        // maintenance is expected to stop. In both cases, the closed watch only brings the next probe forward.
        let distrusted = self.exits.distrusted_until.get(&member) > Some(&cx.now);
        if distrusted || cx.in_maintenance(member) {
            return self.probe_early(cx, piggyback, prober, member);
        }

        if !self.suspicions.contains_key(&member) && self.open_suspicion(cx, member, cx.now) {
            self.escalate(cx, piggyback, prober, member);

            // Ask enough relays to reach `phi_suspect` in one round. Each failure that they report adds `miss_phi`.
            let nacks = cx.config.phi_suspect / context::miss_phi(cx.loss.share());
            let relays = (nacks as usize).clamp(EXTRA_RELAYS_MIN, EXTRA_RELAYS_MAX);
            let priority = Priority::Confirmation;
            self.ask_relays(cx, piggyback, prober, member, relays, priority);
        }

        let Some(suspicion) = self.suspicions.get_mut(&member) else {
            return;
        };
        // The closed watch alone shortens the allowance, the time for which a stall could explain the silence. This
        // cannot wait for a refused connection, because none follows if a proxy accepts the next one.
        suspicion.is_reported = true;
        let signal = Signal {
            suspicion_began: suspicion.began,
            refused: false,
        };
        let signals = &mut self.exits.signals;
        signals.retain(|other, _| self.suspicions.contains_key(other));
        signals.insert(member, signal);

        self.announce_when_due(cx, piggyback, prober, member);
    }

    /// Handles a refused connection that follows [`Self::verify_exit`].
    pub fn on_connection_refused(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        prober: &mut Prober,
        member: NameHash,
    ) {
        if let Some(signal) = self.exits.signals.get_mut(&member) {
            signal.refused = true;
            self.waive_allowance(cx, piggyback, prober, member);
        }

        // Usually the probes finish later, and their verdict finds the signal.
        if self.is_exit_verified(cx, member) {
            let evidence = self.evidence(cx, Evidence::EXITED, member);
            let gossip = &mut piggyback.gossip;
            self.declare_status(cx, gossip, prober, member, Status::Suspect, evidence);
        }
    }

    /// Whether the watch closed, the port refused a connection and probes confirmed the silence. An isolated node
    /// reports no exit, and none is reported of a member in maintenance.
    pub(in crate::protocol::membership) fn is_exit_verified(
        &self,
        cx: &Context,
        member: NameHash,
    ) -> bool {
        let signal = self.exits.signals.get(&member);
        let Some((signal, suspicion)) = signal.zip(self.suspicions.get(&member)) else {
            return false;
        };
        signal.refused
            && signal.suspicion_began == suspicion.began
            && suspicion.phase != Phase::Open
            && !self.isolated
            && !cx.in_maintenance(member)
    }

    /// Records since when all watches have been closed by their members, if they are.
    pub fn note_watches_closed(&mut self, at: Option<Instant>) {
        self.exits.watches_closed_at = at;
    }

    /// Whether the host of `member` refuses connections because the process is gone. A firewall
    /// refuses them too, but closes no idle watch. This node watches only two members, so their exits
    /// vouch for the others that fell silent at about that time.
    pub fn is_refused_after_exit(&self, cx: &Context, member: NameHash) -> bool {
        let Some(suspicion) = self.suspicions.get(&member) else {
            return false;
        };
        if !suspicion.is_refused {
            return false;
        }

        // Suppose that the two watched members exit, and `member` follows a moment later. A watch moves on only after
        // a verdict, so `member` had none to close. The two closed watches vouch for its exit, provided that this
        // node's last reply from anybody came at most two pause tolerances after they closed.
        let is_recent = |at| self.contact_at.since(at) <= 2 * cx.config.pause_tolerance;
        let signal = self.exits.signals.get(&member);
        let is_exit = signal.is_some_and(|signal| signal.suspicion_began == suspicion.began)
            || cx.has_exited(member)
            || self.exits.watches_closed_at.is_some_and(is_recent);
        situation::note_if("refusal-without-an-exit", || !is_exit);
        is_exit
    }

    /// Drops the *origin* of a verdict that `change` outdates: the record of how that verdict came about. If it was an
    /// exit and the same process is alive, the exit was false, so the member's closed watches are distrusted.
    pub(super) fn review_origin(&mut self, cx: &mut Context, member: NameHash, change: &Change) {
        let outdated = cx.take_outdated_origin(member, change.after);
        let distrusted = &mut self.exits.distrusted_until;
        if change.is_new_process() {
            distrusted.remove(&member);
        } else if change.after.status == Status::Alive
            && outdated.is_some_and(|origin| origin.exited())
        {
            distrusted.retain(|_, until| *until > cx.now);
            distrusted.insert(member, cx.now + DISTRUST);
        }
    }
}
