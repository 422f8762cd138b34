//! The relays of a loss test, which tell a lossy host from a lossy link between sites.
//!
//! A [loss test](super::member_loss) asks other members, the *relays*, to ping its subject. Each replies with an ack,
//! or with a *nack* if it got no answer. The test either *clears* the subject or evicts it.
//!
//! A lossy host fails from everywhere, so one relay that reaches it reliably clears it. If the fault is a link between
//! sites, such a relay is on the subject's side of it, so its reports are often lost and arrive last. An eviction
//! therefore waits for every relay that has been successful or silent.
//!
//! The subject's *neighbours* are the members that tags put into its zone, or else its region. They are asked first,
//! and the nacks of other relays cannot replace theirs.
//!
//! A panel has at most [`RELAYS`] members. In a larger cluster without tags, it may have none from a small site.

use rand::seq::IndexedRandom;

use crate::member::{Distance, NameHash};
use crate::protocol::context::Context;
use crate::protocol::membership::status::deferred::{Absence, DeferredVerdicts, RETURN_MEMORY};
use crate::protocol::probe;

/// The maximum number of other members in a panel.
pub const RELAYS: usize = 32;
/// The nacks of neighbours that an eviction needs. Only they can show that the member is lossy within its own site too.
const NEIGHBOUR_NACKS: u32 = 6;
/// A relay's score rises by one with an ack, and falls by this much with a nack. The score therefore rises only if more
/// than three quarters of the pings succeed.
const NACK_PENALTY: i32 = 3;
/// The score that clears the member. A relay that gets 40 % of its acks reaches it once in about 10^4.
const RELIABLE_SCORE: i32 = 10;
/// Maximum unanswered requests before a relay is skipped.
const UNANSWERED_MAX: u32 = 32;
/// The requests per round to each relay that the test waits for. Those relays are few, so asking each several times
/// ends the test sooner.
const REPEATS: usize = 4;

/// The relays of one test, and their results.
#[derive(Clone, Debug, Default)]
pub struct Panel {
    relays: Vec<Relay>,
    /// The number of nacks from neighbours that an eviction still needs.
    missing_neighbour_nacks: u32,
}

#[derive(Clone, Copy, Debug)]
struct Relay {
    member: NameHash,
    is_neighbour: bool,
    requests: u32,
    /// `None` until its first report.
    score: Option<i32>,
}

impl Relay {
    /// Whether the relay may still clear the member: its score is positive, or its first report is still awaited.
    fn may_be_reliable(&self) -> bool {
        self.score
            .map_or(self.requests < UNANSWERED_MAX, |score| score > 0)
    }
}

impl Panel {
    /// Chooses the relays for `subject`. Returns `None` if it has [`neighbours`] but none can be asked, as
    /// when this node has lost contact with its site.
    pub fn choose(cx: &mut Context, subject: NameHash, neighbours: &[NameHash]) -> Option<Self> {
        let others = cx
            .table
            .active()
            .iter()
            .copied()
            .filter(|&member| member != subject);
        let (near, far): (Vec<_>, Vec<_>) =
            others.partition(|member| neighbours.binary_search(member).is_ok());
        if near.is_empty() && !neighbours.is_empty() {
            return None;
        }

        // The members that regularly probe the subject come first, as for other indirect probes.
        let observers = probe::observers(subject, cx.table.active());
        let mut draw = |members: Vec<NameHash>, count| {
            let (mut chosen, rest): (Vec<_>, Vec<_>) = members
                .into_iter()
                .partition(|member| observers.contains(member));
            chosen.extend(rest.sample(&mut cx.rngs.relays, count).copied());
            chosen.truncate(count);
            chosen
        };

        let near = draw(near, RELAYS);
        let mut far = draw(far, RELAYS - near.len());
        // This node may be the only one on the member's side of a bad link.
        far.push(cx.local.hash);
        Some(Panel::new(&near, &far))
    }

    fn new(neighbours: &[NameHash], others: &[NameHash]) -> Self {
        let relay = |&member| Relay {
            member,
            is_neighbour: neighbours.contains(&member),
            requests: 0,
            score: None,
        };
        Panel {
            relays: neighbours.iter().chain(others).map(relay).collect(),
            missing_neighbour_nacks: if neighbours.is_empty() {
                0
            } else {
                NEIGHBOUR_NACKS
            },
        }
    }

    /// The relays for the next round, most needed first. Once the member `seems_lossy`, only those matter
    /// that may still clear it.
    pub fn round(&self, seems_lossy: bool) -> Vec<NameHash> {
        let mut relays = self.relays.clone();
        relays.sort_by_key(|relay| (!relay.may_be_reliable(), relay.requests));

        let awaits_neighbours = self.missing_neighbour_nacks > 0;
        if awaits_neighbours {
            relays.retain(|relay| relay.is_neighbour);
        } else if seems_lossy {
            relays.retain(Relay::may_be_reliable);
        }

        let repeats = if awaits_neighbours || seems_lossy {
            REPEATS
        } else {
            1
        };
        Vec::from_iter(relays.iter().map(|relay| relay.member)).repeat(repeats)
    }

    pub fn on_request(&mut self, relay: NameHash) {
        if let Some(relay) = self.relay(relay) {
            relay.requests += 1;
        }
    }

    /// Records an ack. A `late` one follows the relay's nack for the same ping, and takes that back: the score becomes
    /// positive, so that an eviction waits for this relay again.
    pub fn on_ack(&mut self, relay: NameHash, late: bool) {
        if let Some(relay) = self.relay(relay) {
            let score = relay.score.unwrap_or(0);
            relay.score = Some(if late { score.max(1) } else { score + 1 });
            if late && relay.is_neighbour {
                self.missing_neighbour_nacks =
                    NEIGHBOUR_NACKS.min(self.missing_neighbour_nacks + 1);
            }
        }
    }

    /// Records a nack. A negative score falls no further, so that it recovers soon after a pause of the member.
    pub fn on_nack(&mut self, relay: NameHash) {
        if let Some(relay) = self.relay(relay) {
            relay.score = Some(relay.score.unwrap_or(0).max(0) - NACK_PENALTY);
            let counted = relay.is_neighbour.into();
            self.missing_neighbour_nacks = self.missing_neighbour_nacks.saturating_sub(counted);
        }
    }

    /// Whether some relay reaches the member reliably.
    pub fn clears(&self) -> bool {
        self.relays
            .iter()
            .any(|relay| relay.score >= Some(RELIABLE_SCORE))
    }

    /// Whether no relay can be expected to clear the member any more.
    pub fn is_unanimous(&self) -> bool {
        self.missing_neighbour_nacks == 0 && !self.relays.iter().any(Relay::may_be_reliable)
    }

    pub fn has_neighbours(&self) -> bool {
        self.relays.iter().any(|relay| relay.is_neighbour)
    }

    fn relay(&mut self, member: NameHash) -> Option<&mut Relay> {
        self.relays.iter_mut().find(|relay| relay.member == member)
    }
}

/// The other members in the zone of `subject`, or else in its region, sorted.
///
/// A member that has died or left may only be restarting, so it still counts for [`RETURN_MEMORY`]. If the subject has
/// returned from a partition within that time, all such members count, because they may still be cut off.
pub fn neighbours(cx: &Context, deferred: &DeferredVerdicts, subject: NameHash) -> Vec<NameHash> {
    let was_cut_off = deferred.remembers_return(subject, Absence::Long);
    let site = cx.site_of(subject);
    let others = cx.table.iter().filter(|&(member, entry)| {
        let may_return = was_cut_off || cx.now.since(entry.since) < RETURN_MEMORY;
        member != subject && entry.is_shown() && (entry.shown_status().is_active() || may_return)
    });

    let distances = others.map(|(member, _)| (site.distance(cx.site_of(member)), member));
    let mut near = Vec::from_iter(distances.filter(|&(distance, _)| distance < Distance::Remote));

    // Only the nearest group remains: the zone if it has members, and otherwise the region.
    near.sort_unstable();
    near.iter()
        .take_while(|&&(distance, _)| distance == near[0].0)
        .map(|&(_, member)| member)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::context::testing::member;

    #[test]
    fn a_lucky_relay_delays_an_eviction_and_a_reliable_one_prevents_it() {
        let mut panel = Panel::new(&[], &[member(1), member(2)]);
        panel.on_nack(member(1));
        panel.on_ack(member(2), false);
        assert!(!panel.is_unanimous() && !panel.clears());
        assert_eq!(panel.round(true), [member(2); REPEATS]);
        let mut lucky = panel.clone();
        lucky.on_nack(member(2));
        assert!(lucky.is_unanimous());
        (1..RELIABLE_SCORE).for_each(|_| panel.on_ack(member(2), false));
        assert!(panel.clears());
    }

    #[test]
    fn a_late_ack_takes_back_the_nack_of_a_neighbour() {
        let mut panel = Panel::new(&[member(1)], &[]);
        for _ in 0..NEIGHBOUR_NACKS {
            panel.on_nack(member(1));
            panel.on_ack(member(1), true);
        }
        (1..NEIGHBOUR_NACKS).for_each(|_| panel.on_nack(member(1)));
        assert!(!panel.is_unanimous());
        panel.on_nack(member(1));
        assert!(panel.is_unanimous());
    }

    #[test]
    fn a_silent_relay_is_skipped_in_the_end_unless_it_is_the_only_neighbour() {
        let relays = [member(1), member(2)];
        for neighbours in [0, 1] {
            let mut panel = Panel::new(&relays[..neighbours], &relays[neighbours..]);
            for _ in 0..UNANSWERED_MAX {
                assert!(!panel.is_unanimous());
                panel.on_request(member(1));
                panel.on_nack(member(2));
            }
            assert_eq!(panel.is_unanimous(), neighbours == 0);
        }
    }
}
