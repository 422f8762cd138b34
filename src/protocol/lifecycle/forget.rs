//! Removes a stopped member from the whole cluster.
//!
//! A dead or left member is forgotten at once. An active member is probed first, and so is a [stored peer](super),
//! which is known only from an earlier run. Either is removed only if it stays silent. Its record is replaced by a
//! *tombstone*, which outranks every incarnation of its generation. A later generation is a new member, or a forgotten
//! one that was still running.
//!
//! A record is *listed* until its retention ends. After that, the table keeps it only to reject older records.
//! The tombstone is sent to every *awaited* member: each active one that is not switched off for maintenance. Their
//! acks are its [`confirmation`].
//!
//! A forgotten member that returns causes `member-up`, or `member-restarted` where it was still listed.

mod confirmation;

use std::time::Duration;

use rand::seq::IndexedRandom;

use super::cluster_view::ClusterView;
use super::rejoin::Rejoin;
use super::seeds::Seeds;
use crate::member::{Generation, NameHash, NodeName, StatusClaim};
use crate::protocol::context::{Context, Punctuality, Timer};
use crate::protocol::gossip::Piggyback;
use crate::protocol::membership::Membership;
use crate::protocol::probe::{Priority, Prober, Purpose};
use crate::protocol::stats::Queue;
use crate::time::Instant;
use crate::util::sorted::SortedMap;
use confirmation::{Confirmations, Unconfirmed};

/// The maximum number of removals tracked at once. It is a generous bound on memory.
pub const REMOVALS_MAX: usize = 4096;
/// The maximum number of those whose member is being probed. This bounds the traffic, because those probes bypass the
/// probe budget.
pub const LIVENESS_CHECKS_MAX: usize = 64;
/// The time that the member gets to answer, in addition to the pause tolerance, for which it may be merely stalled.
const ANSWER_MARGIN: Duration = Duration::from_secs(1);
/// The interval between liveness probes. A check thus makes about a dozen attempts, so that packet loss does not remove
/// a running member.
const PROBE_INTERVAL: Duration = Duration::from_millis(500);
/// The number of relays for each liveness probe: members that ping the target on this node's behalf.
const PROBE_RELAYS: usize = 3;
/// The time for which an answer blocks another liveness check.
const ANSWER_VALID_FOR: Duration = Duration::from_secs(60);
/// The time after which this node stops collecting acks for a tombstone. It is generous, and gossip still spreads the
/// tombstone afterwards.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(600);
/// Stands in for the generation of a member that left before this run, of which only the name was saved.
const UNKNOWN_GENERATION: Generation = Generation(0);

/// The stage of one removal.
#[derive(Clone, Debug)]
enum Stage {
    /// The member is being probed.
    Probing {
        generation: Generation,
        since: Instant,
        until: Instant,
    },
    /// The member answered. It stays, or after a forced removal comes back with a new generation.
    Answered { generation: Generation, at: Instant },
    /// The tombstone is sent to each member until it acknowledges.
    Confirming {
        generation: Generation,
        /// The tombstone's number in the order of this node's removals, by which members acknowledge it.
        serial: u64,
        since: Instant,
    },
    /// All alive members have acknowledged.
    Confirmed {
        generation: Generation,
        since: Instant,
        at: Instant,
    },
}

impl Stage {
    fn finished_at(&self) -> Option<Instant> {
        match *self {
            Stage::Answered { at, .. } | Stage::Confirmed { at, .. } => Some(at),
            Stage::Probing { .. } | Stage::Confirming { .. } => None,
        }
    }
}

/// The progress of forgetting a member, as seen by the node that was asked.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Forgetting {
    /// There is no such member.
    Unknown,
    /// The member is this node, which should leave instead.
    Itself,
    /// This node is not part of the cluster.
    NotReady,
    /// This node is isolated and cannot determine whether the member is running.
    Isolated,
    /// Too many members are being forgotten.
    Busy,
    /// The member may be running and is being probed.
    Asking {
        /// The time that it has left to answer.
        left: Duration,
    },
    /// The member answered. It stays, or after a forced removal comes back with a new generation.
    Refused {
        /// The time since its answer.
        ago: Duration,
    },
    /// The member is forgotten.
    Spreading {
        /// The number of alive members known to have the tombstone, including this node.
        known: usize,
        /// The number of alive members, including this node.
        alive: usize,
    },
}

/// The members that this node was asked to forget.
#[derive(Clone, Debug, Default)]
pub struct Removals {
    stages: SortedMap<NameHash, Stage>,
    confirmations: Confirmations,
}

impl Removals {
    /// Abandons all removals.
    pub(super) fn reset(&mut self) {
        self.stages.clear();
        self.confirmations.reset();
    }

    /// The progress of forgetting `name`, after a call of [`forget`](Remover::forget) or
    /// [`force_forget`](Remover::force_forget).
    pub(super) fn progress(
        &self,
        cx: &Context,
        rejoin: &Rejoin,
        view: ClusterView,
        name: &NodeName,
    ) -> Forgetting {
        let member = name.hash();
        if view == ClusterView::Outsider {
            return Forgetting::NotReady;
        }
        if member == cx.local.hash {
            return Forgetting::Itself;
        }

        let entry = cx.table.get(member);
        let is_forgotten = entry.is_some_and(|entry| entry.is_forgotten());
        let is_listed = entry.is_some_and(|entry| entry.listed);
        if !is_forgotten && !is_listed && rejoin.stored_record(cx, member).is_none() {
            return self.progress_without_record(cx, rejoin, view, member);
        }

        let alive = 1 + cx.awaited_members().count();
        match self.stages.get(&member) {
            Some(Stage::Confirmed { .. }) => Forgetting::Spreading {
                known: alive,
                alive,
            },
            Some(Stage::Confirming { serial, .. }) => {
                let known = 1 + self.confirmations.count(cx, *serial);
                Forgetting::Spreading { known, alive }
            }
            Some(Stage::Answered { at, .. }) => Forgetting::Refused {
                ago: cx.now.since(*at),
            },
            // The tombstone exists, but this node has collected no acks for it.
            _ if is_forgotten => Forgetting::Spreading { known: 1, alive },
            // The member's silence proves nothing to a node that is cut off.
            Some(Stage::Probing { .. }) | None if is_cut_off(cx, view) => Forgetting::Isolated,
            Some(Stage::Probing { until, .. }) => Forgetting::Asking {
                left: until.since(cx.now),
            },
            // The only other reason for which a request starts no removal is a lack of room.
            None => Forgetting::Busy,
        }
    }

    /// The progress of forgetting a member for which there is no record, and so no tombstone to spread. Only a forced
    /// removal applies, on a node without peers whose previous run saw the member leave.
    fn progress_without_record(
        &self,
        cx: &Context,
        rejoin: &Rejoin,
        view: ClusterView,
        member: NameHash,
    ) -> Forgetting {
        if !is_former_peer_of_lone_node(cx, rejoin, member) {
            return Forgetting::Unknown;
        }

        if self.stages.contains_key(&member) {
            // The removal was forced, and there is nobody to tell.
            Forgetting::Spreading { known: 1, alive: 1 }
        } else if is_cut_off(cx, view) {
            // This answer tells the operator to force the removal.
            Forgetting::Isolated
        } else {
            Forgetting::Unknown
        }
    }

    /// Whether this generation is being probed or has answered recently. The answer expires sooner if the member is
    /// in maintenance or already forgotten, because nobody would report its failure if it stopped after answering.
    fn has_liveness_check(&self, cx: &Context, member: NameHash, generation: Generation) -> bool {
        match self.stages.get(&member) {
            Some(Stage::Probing {
                generation: probed, ..
            }) => *probed == generation,
            Some(Stage::Answered {
                generation: probed,
                at,
            }) => {
                let is_unmonitored = cx.in_maintenance(member) || !cx.table.is_active(member);
                let valid_for = if is_unmonitored {
                    cx.config.pause_tolerance
                } else {
                    ANSWER_VALID_FOR
                };
                *probed == generation && cx.now.since(*at) < valid_for
            }
            Some(Stage::Confirming { .. } | Stage::Confirmed { .. }) | None => false,
        }
    }

    /// Makes room to track `member` by dropping the oldest finished removal, because a client may not
    /// have read the newer results yet. Returns whether there is room.
    fn make_room_for(&mut self, member: NameHash) -> bool {
        if self.stages.len() < REMOVALS_MAX || self.stages.contains_key(&member) {
            return true;
        }

        let oldest = self
            .stages
            .iter()
            .filter_map(|(&member, stage)| Some((stage.finished_at()?, member)))
            .min();
        let Some((_, oldest)) = oldest else {
            return false;
        };
        self.stages.remove(&oldest);
        true
    }

    /// Ends the removal of `member`, which answered a probe sent at `asked_at`. A forced removal does not wait for the
    /// answer, so its tombstone may be spreading already.
    pub fn on_alive(&mut self, cx: &mut Context, member: NameHash, asked_at: Instant) {
        let Some(
            &(Stage::Probing {
                generation, since, ..
            }
            | Stage::Confirming {
                generation, since, ..
            }
            | Stage::Confirmed {
                generation, since, ..
            }),
        ) = self.stages.get(&member)
        else {
            return;
        };
        // The answer to an earlier probe does not show that the member is still running. It may have left since.
        if asked_at < since {
            return;
        }

        let at = cx.now;
        self.stages
            .insert(member, Stage::Answered { generation, at });
        cx.timers.cancel(Timer::Forget(member));
    }

    /// Starts collecting acks for the tombstone, unless that is running or complete.
    fn start_confirming(&mut self, cx: &mut Context, member: NameHash) {
        let Some(entry) = cx.table.get(member) else {
            return;
        };
        let generation = entry.record.claim.generation;

        // Acks for an earlier generation's tombstone do not count.
        let is_tracked = matches!(
            self.stages.get(&member),
            Some(
                Stage::Confirming { generation: tracked, .. }
                | Stage::Confirmed { generation: tracked, .. }
            ) if *tracked == generation
        );
        if is_tracked || !self.make_room_for(member) {
            return;
        }

        let stage = Stage::Confirming {
            generation,
            serial: self.confirmations.add(cx),
            since: cx.now,
        };
        self.stages.insert(member, stage);
    }

    /// Ends the removals that need no more acks, and sends the tombstones of the others.
    pub fn on_tombstones_timer(&mut self, cx: &mut Context, prober: &mut Prober) {
        let complete_through = self.confirmations.complete_through(cx);
        let mut tombstones = Vec::new();
        self.stages.retain(|&member, stage| {
            let Stage::Confirming {
                generation,
                serial,
                since,
            } = *stage
            else {
                return true;
            };
            if serial <= complete_through {
                *stage = Stage::Confirmed {
                    generation,
                    since,
                    at: cx.now,
                };
                return true;
            }

            // If the member has returned, its new record has replaced the tombstone.
            let entry = cx.table.get(member);
            let is_forgotten = entry.is_some_and(|entry| entry.is_forgotten());
            let continues = is_forgotten && cx.now.since(since) < CONFIRM_TIMEOUT;
            if continues {
                tombstones.push(Unconfirmed { serial, member });
            }
            continues
        });

        tombstones.sort_unstable();
        self.confirmations.run_round(cx, prober, &tombstones);
    }

    /// Records that `peer` has the tombstones up to `serial`.
    pub fn on_tombstone_ack(&mut self, peer: NameHash, serial: u64) {
        self.confirmations.on_ack(peer, serial);
    }
}

/// Borrows the [`Removals`] for one step, along with what is needed to probe a member and to create its tombstone.
pub struct Remover<'a> {
    pub(super) removals: &'a mut Removals,
    pub(super) rejoin: &'a mut Rejoin,
    pub(super) seeds: &'a Seeds,
    pub(super) view: ClusterView,
    pub(super) piggyback: &'a mut Piggyback,
    pub(super) prober: &'a mut Prober,
    pub(super) membership: &'a mut Membership,
}

impl Remover<'_> {
    /// Starts forgetting `name`. Repeating the request while it runs has no effect.
    pub fn forget(&mut self, cx: &mut Context, name: &NodeName) {
        let member = name.hash();
        if self.view == ClusterView::Outsider || member == cx.local.hash {
            return;
        }
        let Some(claim) = self.presumed_claim(cx, member) else {
            return;
        };

        let is_listed = cx.table.get(member).is_some_and(|entry| entry.listed);
        if claim.forgotten {
            // The tombstone exists, so only its delivery is left to confirm. If the member has answered after
            // a forced removal, that result must stay for the client to read.
            if !self
                .removals
                .has_liveness_check(cx, member, claim.generation)
            {
                self.removals.start_confirming(cx, member);
            }
        } else if !claim.status.is_active() && is_listed {
            // The member is already known to be dead or to have left, so it needs no probe.
            self.spread_forgotten(cx, member);
        } else if claim.status.is_active()
            && !self
                .removals
                .has_liveness_check(cx, member, claim.generation)
            && !is_cut_off(cx, self.view)
        {
            // The member may be running. Its silence will count, because this node is not cut off.
            self.start_liveness_check(cx, member, claim.generation);
        }
    }

    /// Forgets `name` at once. It is probed all the same, because a member that answers will come back.
    pub fn force_forget(&mut self, cx: &mut Context, name: &NodeName) {
        let member = name.hash();
        if self.view == ClusterView::Outsider {
            return;
        }

        let stored = self.rejoin.stored_record(cx, member);
        if cx.table.is_active(member) || stored.is_some() {
            // The member may be running. Discard any earlier check, and do not wait for the answer.
            self.probe_liveness(cx, member, PROBE_INTERVAL);
            self.removals.stages.remove(&member);
            self.membership.declare_forgotten(
                cx,
                &mut self.piggyback.gossip,
                self.prober,
                member,
                stored,
            );
        } else if is_former_peer_of_lone_node(cx, self.rejoin, member) {
            self.forget_without_record(cx, member);
        }

        // The ordinary path confirms the new tombstone, or creates one for a member that is dead or has left.
        self.forget(cx, name);
    }

    /// Completes a forced removal that has no tombstone to spread. The operator has thereby declared the former
    /// cluster gone, so this node stops waiting for its seeds to lead back there.
    fn forget_without_record(&mut self, cx: &Context, member: NameHash) {
        let has_room = self.removals.make_room_for(member);
        if has_room {
            let stage = Stage::Confirmed {
                generation: UNKNOWN_GENERATION,
                since: cx.now,
                at: cx.now,
            };
            self.removals.stages.insert(member, stage);
            self.rejoin.search.stop_waiting_for_seeds();
        }
    }

    /// The status claim about `member`. A stored peer is presumed to be alive, although readers see it as dead.
    fn presumed_claim(&self, cx: &Context, member: NameHash) -> Option<StatusClaim> {
        let stored = self
            .rejoin
            .stored_record(cx, member)
            .map(|record| record.claim);
        stored.or_else(|| Some(cx.table.get(member)?.record.claim))
    }

    fn start_liveness_check(&mut self, cx: &mut Context, member: NameHash, generation: Generation) {
        // An earlier result must not pass for the answer to this request.
        self.removals.stages.remove(&member);

        let stages = self.removals.stages.values();
        let checks = stages.filter(|stage| matches!(stage, Stage::Probing { .. }));
        if checks.count() >= LIVENESS_CHECKS_MAX || !self.removals.make_room_for(member) {
            cx.drop_for_limit(Queue::Forgettings);
            return;
        }

        let since = cx.now;
        let timeout = cx.config.pause_tolerance + ANSWER_MARGIN;
        let until = since + timeout;
        self.removals.stages.insert(
            member,
            Stage::Probing {
                generation,
                since,
                until,
            },
        );

        // The check pings once over TCP, and repeatedly over UDP. `Exempt` probes bypass the probe budget.
        self.prober
            .ping_over_tcp(cx, self.piggyback, member, Priority::Exempt);
        self.probe_liveness(cx, member, timeout);
    }

    /// Probes `member` once, and schedules the next step within the `remaining` time of the check.
    fn probe_liveness(&mut self, cx: &mut Context, member: NameHash, remaining: Duration) {
        if cx.table.is_active(member) {
            probe_directly_and_indirectly(cx, self.piggyback, self.prober, member);
        } else {
            // A stored peer is not in the table, so only the cache has its address.
            self.rejoin.cache.ping(cx, self.prober, self.seeds, member);
        }

        let pause = remaining.min(PROBE_INTERVAL);
        cx.timers.set(Timer::Forget(member), cx.now, pause);
    }

    /// Forgets `member` if it has stopped or has no time left to answer, and otherwise probes it again.
    pub fn on_timer(&mut self, cx: &mut Context, member: NameHash, punctuality: Punctuality) {
        let now = cx.now;
        let Some(Stage::Probing {
            generation,
            since,
            until,
        }) = self.removals.stages.get_mut(&member)
        else {
            return;
        };

        // The timer is late, so this node has stalled. The member's answer may be waiting in its input queue.
        if punctuality == Punctuality::Late {
            *until = (*until).max(now + ANSWER_MARGIN);
        }
        // This node has heard from nobody since the check began, so it may be the one that is cut off. If it has
        // more than one peer, it waits until any of them answers. With only one, there is nobody else to hear from.
        if self.membership.last_contact() < *since && cx.table.active().len() > 1 {
            *until = (*until).max(now + ANSWER_MARGIN);
        }

        let generation = *generation;
        let remaining = until.since(now);
        let Some(claim) = self.presumed_claim(cx, member) else {
            self.removals.stages.remove(&member);
            return;
        };

        if claim.generation != generation {
            // A new generation shows that the member is running.
            let answered = Stage::Answered {
                generation: claim.generation,
                at: cx.now,
            };
            self.removals.stages.insert(member, answered);
        } else if !claim.status.is_active() || remaining == Duration::ZERO {
            self.spread_forgotten(cx, member);
        } else {
            self.probe_liveness(cx, member, remaining);
        }
    }

    /// Creates the tombstone and starts confirming its delivery.
    fn spread_forgotten(&mut self, cx: &mut Context, member: NameHash) {
        let stored = self.rejoin.stored_record(cx, member);
        // The member may only be across a partition. Its address is then kept, so that the two sides can meet again.
        self.rejoin.cache.before_forgetting(cx, member);
        self.membership.declare_forgotten(
            cx,
            &mut self.piggyback.gossip,
            self.prober,
            member,
            stored,
        );
        self.removals.start_confirming(cx, member);
    }
}

/// Whether `member` left before this run, and this node has no peer that could list it.
fn is_former_peer_of_lone_node(cx: &Context, rejoin: &Rejoin, member: NameHash) -> bool {
    cx.table.active().is_empty() && rejoin.history.has_left_earlier(member)
}

/// Whether this node may be the one that is unreachable, so that a member's silence proves nothing.
/// The silence of an only peer does count, as in failure detection.
fn is_cut_off(cx: &Context, view: ClusterView) -> bool {
    // A node without active members counts as cut off for as long as it is searching for its cluster or is isolated.
    match cx.table.active().len() {
        0 => view != ClusterView::Whole,
        1 => false,
        _ => view == ClusterView::Alone,
    }
}

fn probe_directly_and_indirectly(
    cx: &mut Context,
    piggyback: &mut Piggyback,
    prober: &mut Prober,
    member: NameHash,
) {
    prober.ping_at_priority(cx, piggyback, member, Purpose::Contact, Priority::Exempt);

    let others = cx.table.active().iter().filter(|&&other| other != member);
    let others: Vec<NameHash> = others.copied().collect();
    let relays = others.sample(&mut cx.rngs.relays, PROBE_RELAYS);
    let relays: Vec<NameHash> = relays.copied().collect();
    for relay in relays {
        prober.ping_through(cx, piggyback, relay, member, Priority::Exempt);
    }
}
